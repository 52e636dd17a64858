//! A way from the machine's own loopback into the lab, for a browser: one address for all nodes, as a common name would be.

use crate::lab::topology::mgmt;
use anyhow::{Context as _, Result, anyhow};
use nix::sched::{CloneFlags, setns};
use std::fs::File;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};

const API_PORT: u16 = 8443;
/// How long a node may take before the next one is asked.
const PATIENCE: Duration = Duration::from_secs(1);

/// Listens where the program that started the lab is: at the port of the API if that is free.
fn listen() -> Result<std::net::TcpListener> {
    let outside = File::open(format!("/proc/{}/ns/net", nix::unistd::getppid()))?;
    let bound = std::thread::spawn(move || {
        setns(outside, CloneFlags::CLONE_NEWNET)?;
        let at = |port| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        std::net::TcpListener::bind(&[at(API_PORT), at(0)][..])
    });
    let listener = bound.join().map_err(|_| anyhow!("the thread that listens has panicked"))??;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

/// Passes each connection on to the first of so many nodes that takes it, for as long as this process runs.
pub(super) fn open(nodes: usize) -> Result<SocketAddr> {
    let listener = TcpListener::from_std(listen().context("no address for browsers")?)?;
    let address = listener.local_addr()?;
    tokio::spawn(async move {
        while let Ok((browser, _)) = listener.accept().await {
            tokio::spawn(pass_on(browser, nodes));
        }
    });
    Ok(address)
}

async fn pass_on(mut browser: TcpStream, nodes: usize) {
    for node in 0..nodes {
        let connected = tokio::time::timeout(PATIENCE, TcpStream::connect((mgmt(node), API_PORT)));
        if let Ok(Ok(mut node)) = connected.await {
            // However it ends, the browser connects anew.
            let _ = tokio::io::copy_bidirectional(&mut browser, &mut node).await;
            return;
        }
    }
}
