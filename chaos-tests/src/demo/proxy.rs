//! TCP proxy from the host's loopback into the lab, so that a browser reaches all nodes at one address.

use crate::lab::topology::mgmt;
use anyhow::{Context as _, Result, anyhow};
use nix::sched::{CloneFlags, setns};
use std::fs::File;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};

const API_PORT: u16 = 8443;
/// Connect timeout before the next node is tried.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Listens in the parent process's network namespace, on the API port if it is free.
fn listen() -> Result<std::net::TcpListener> {
    let outside = File::open(format!("/proc/{}/ns/net", nix::unistd::getppid()))?;
    // `setns` moves the calling thread, so a short-lived thread binds the socket. The socket stays in that namespace.
    let bound = std::thread::spawn(move || {
        setns(outside, CloneFlags::CLONE_NEWNET)?;
        let addresses = [API_PORT, 0].map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
        std::net::TcpListener::bind(&addresses[..])
    });
    let listener = bound.join().map_err(|_| anyhow!("the listener thread panicked"))??;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

/// Starts the proxy, which forwards each connection to the first node that accepts it. Returns its address.
pub(super) fn open(nodes: usize) -> Result<SocketAddr> {
    let listener =
        TcpListener::from_std(listen().context("cannot listen for browser connections")?)?;
    let address = listener.local_addr()?;
    tokio::spawn(async move {
        while let Ok((browser, _)) = listener.accept().await {
            tokio::spawn(forward(browser, nodes));
        }
    });
    Ok(address)
}

async fn forward(mut browser: TcpStream, nodes: usize) {
    for node in 0..nodes {
        let connected =
            tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect((mgmt(node), API_PORT)));
        if let Ok(Ok(mut node)) = connected.await {
            // Errors are ignored: the browser reconnects.
            let _ = tokio::io::copy_bidirectional(&mut browser, &mut node).await;
            return;
        }
    }
}
