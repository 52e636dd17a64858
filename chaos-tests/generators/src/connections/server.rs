//! Server side of the connections. A connection's first four bytes are its index, which determines its
//! kind.

use super::{Kind, MAX, MESSAGE_BYTES, POLL, Place, Shared};
use anyhow::Result;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::JoinHandle;
use testbed::netns::{enter, thread_in};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket};
use tokio::sync::oneshot;
use tokio::task::LocalSet;

pub(super) fn tcp_socket(server: SocketAddr) -> std::io::Result<TcpSocket> {
    if server.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }
}

/// Starts the servers' thread, which signals `ready` when they listen.
pub(super) fn start(
    shared: Arc<Shared>,
    servers: Vec<Place>,
    ready: tokio::sync::oneshot::Sender<()>,
) -> Result<JoinHandle<Result<()>>> {
    Ok(thread_in("tdm-core", "server", move || run(shared, servers, ready))?)
}

/// Runs a server in each place until stopped.
async fn run(shared: Arc<Shared>, places: Vec<Place>, ready: oneshot::Sender<()>) -> Result<()> {
    let tasks = LocalSet::new();
    for (namespace, address) in places {
        enter(&namespace)?;
        let listener = tcp_socket(address)?;
        listener.set_reuseaddr(true)?;
        listener.bind(address)?;
        // All clients connect at once. If the backlog overflows, a connection accepted by SYN cookie may lose its first
        // bytes.
        tasks.spawn_local(accept(shared.clone(), listener.listen(u32::try_from(MAX)?)?));
        tasks.spawn_local(datagrams(shared.clone(), UdpSocket::bind(address).await?));
    }
    let _ = ready.send(());
    let running = async {
        while !shared.is_stopped() {
            tokio::time::sleep(POLL).await;
        }
    };
    tasks.run_until(running).await;
    Ok(())
}

async fn accept(shared: Arc<Shared>, listener: TcpListener) {
    while let Ok((stream, _)) = listener.accept().await {
        tokio::task::spawn_local(serve(shared.clone(), stream));
    }
}

/// Echoes each datagram to the first source address of its flow.
async fn datagrams(shared: Arc<Shared>, socket: UdpSocket) {
    let mut sources = BTreeMap::new();
    let mut buf = [0; MESSAGE_BYTES];
    loop {
        // An ICMP error on one flow must not stop the others.
        let Ok((len, from)) = socket.recv_from(&mut buf).await else { continue };
        let Some(at) = read_index(&buf[..len], &shared) else { continue };
        let source = sources.entry(at).or_insert(from);
        let _ = socket.try_send_to(&buf[..len], *source);
    }
}

fn read_index(bytes: &[u8], shared: &Shared) -> Option<usize> {
    let at = usize::try_from(u32::from_be_bytes(*bytes.first_chunk()?)).ok()?;
    (at < shared.rows.len()).then_some(at)
}

async fn serve(shared: Arc<Shared>, mut stream: TcpStream) {
    let mut first = [0; 4];
    if stream.read_exact(&mut first).await.is_err() {
        return;
    }
    let Some(at) = read_index(&first, &shared) else { return };
    let mut buf = [0; 4096];
    match Shared::kind(at) {
        Kind::Download => {
            let mut turn = shared.turns();
            loop {
                turn.tick().await;
                if stream.write_all(&[0; MESSAGE_BYTES]).await.is_err() {
                    return;
                }
            }
        }
        Kind::Upload => {
            while matches!(stream.read(&mut buf).await, Ok(n) if n > 0) {
                shared.rows[at].heard();
            }
        }
        Kind::Idle => {
            while let Ok(n @ 1..) = stream.read(&mut buf).await {
                if stream.write_all(&buf[..n]).await.is_err() {
                    return;
                }
            }
        }
        Kind::Udp => {}
    }
}
