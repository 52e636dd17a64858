//! Client side of the connections. One thread runs them all, since a socket stays in the namespace where it was
//! created.

use super::server::tcp_socket;
use super::{Kind, MESSAGE_BYTES, POLL, Place, Shared};
use anyhow::Result;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use testbed::netns::{enter, thread_in};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream, UdpSocket};
use tokio::task::LocalSet;

/// Starts the clients' thread.
pub(super) fn start(shared: Arc<Shared>, paths: Vec<Place>) -> Result<JoinHandle<Result<()>>> {
    Ok(thread_in("tdm-sub", "clients", move || run(shared, paths))?)
}

/// Opens all connections, each on its path, and runs until stopped.
async fn run(shared: Arc<Shared>, paths: Vec<Place>) -> Result<()> {
    LocalSet::new()
        .run_until(async move {
            for (at, (namespace, server)) in paths.into_iter().enumerate() {
                enter(&namespace)?;
                if Shared::kind(at) == Kind::Udp {
                    let any: IpAddr = if server.is_ipv4() {
                        Ipv4Addr::UNSPECIFIED.into()
                    } else {
                        Ipv6Addr::UNSPECIFIED.into()
                    };
                    let socket = UdpSocket::bind((any, 0)).await?;
                    socket.connect(server).await?;
                    tokio::task::spawn_local(datagrams(shared.clone(), at, socket));
                } else {
                    tokio::task::spawn_local(connect(
                        shared.clone(),
                        at,
                        tcp_socket(server)?,
                        server,
                    ));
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
            _ = turn.tick() => drop(socket.try_send(&message)),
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

async fn connect(shared: Arc<Shared>, at: usize, socket: TcpSocket, server: SocketAddr) {
    let outcome = async {
        let mut stream = socket.connect(server).await?;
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
