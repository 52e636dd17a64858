//! Client side of the connections. One thread runs them all, since a socket stays in the namespace where it was
//! created.

use super::server::address;
use super::{Kind, MESSAGE_BYTES, POLL, Shared};
use crate::lab::netns::enter;
use crate::lab::topology::TARGET;
use anyhow::Result;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream, UdpSocket};
use tokio::task::LocalSet;

/// Opens all connections, spread over the namespaces, and runs until stopped.
pub(super) async fn run(shared: Arc<Shared>, namespaces: Vec<String>) -> Result<()> {
    LocalSet::new()
        .run_until(async move {
            for at in 0..shared.rows.len() {
                // Each host has connections of all kinds.
                let host = at / super::KINDS.len() % namespaces.len();
                enter(&namespaces[host])?;
                if Shared::kind(at) == Kind::Udp {
                    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await?;
                    tokio::task::spawn_local(datagrams(shared.clone(), at, socket));
                } else {
                    let socket = TcpSocket::new_v4()?;
                    tokio::task::spawn_local(connect(shared.clone(), at, socket));
                }
            }
            while !shared.is_stopped() {
                tokio::time::sleep(POLL).await;
            }
            Ok(())
        })
        .await
}

async fn datagrams(shared: Arc<Shared>, at: usize, socket: UdpSocket) {
    let mut message = [0; MESSAGE_BYTES];
    message[..4].copy_from_slice(&encode_index(at));
    let mut turn = shared.turns();
    let mut buf = [0; MESSAGE_BYTES];
    loop {
        tokio::select! {
            // An ICMP error is a lost datagram.
            _ = turn.tick() => drop(socket.try_send_to(&message, address(TARGET))),
            got = socket.recv_from(&mut buf) => {
                if got.is_ok() {
                    shared.rows[at].heard();
                }
            }
        }
    }
}

fn encode_index(at: usize) -> [u8; 4] {
    u32::try_from(at).unwrap_or(u32::MAX).to_be_bytes()
}

async fn connect(shared: Arc<Shared>, at: usize, socket: TcpSocket) {
    let outcome = async {
        let mut stream = socket.connect(address(TARGET)).await?;
        // Skip TIME_WAIT, so that the next run can reuse the port.
        stream.set_zero_linger()?;
        stream.write_all(&encode_index(at)).await?;
        run_stream(&shared, at, stream).await
    };
    if outcome.await.is_err() {
        shared.rows[at].ended.store(true, Ordering::Release);
    }
}

/// Runs the client side until the connection ends.
async fn run_stream(shared: &Shared, at: usize, mut stream: TcpStream) -> std::io::Result<()> {
    let mut buf = [0; 4096];
    match Shared::kind(at) {
        Kind::Download => loop {
            if stream.read(&mut buf).await? == 0 {
                return Err(std::io::ErrorKind::UnexpectedEof.into());
            }
            shared.rows[at].heard();
        },
        Kind::Upload => {
            let mut turn = shared.turns();
            loop {
                turn.tick().await;
                stream.write_all(&[0; MESSAGE_BYTES]).await?;
            }
        }
        Kind::Idle => {
            let mut wake_idle = shared.wake_idle.subscribe();
            loop {
                stream.write_all(&[0]).await?;
                stream.read_exact(&mut buf[..1]).await?;
                shared.rows[at].heard();
                wake_idle.changed().await.map_err(std::io::Error::other)?;
            }
        }
        Kind::Udp => Ok(()),
    }
}
