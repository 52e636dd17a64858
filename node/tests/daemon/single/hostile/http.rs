//! A client that sends what it is told, at the pace that it is told.

use raft_store::{Identity, node_name};
use rustls::pki_types::ServerName;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufStream};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// An answer that takes longer is no answer.
const PATIENCE: Duration = Duration::from_secs(60);
/// Pause of a slow client between two parts of a request.
const PART_EVERY: Duration = Duration::from_millis(15);

/// One request, not necessarily a valid one.
#[derive(Clone, Debug, Default)]
pub(crate) struct Request {
    /// Which operation of the document it is meant for.
    pub(crate) operation: String,
    pub(crate) method: String,
    pub(crate) target: String,
    pub(crate) headers: Vec<(&'static str, String)>,
    pub(crate) body: Vec<u8>,
    /// Sent in parts.
    pub(crate) slow: bool,
}

impl Request {
    fn head(&self) -> String {
        let mut head = format!("{} {} HTTP/1.1\r\nhost: node\r\n", self.method, self.target);
        for (name, value) in &self.headers {
            head.push_str(&format!("{name}: {value}\r\n"));
        }
        head + &format!("content-length: {}\r\n\r\n", self.body.len())
    }
}

impl std::fmt::Display for Request {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let body = String::from_utf8_lossy(&self.body);
        write!(f, "{} {}", self.method, self.target)?;
        for (name, value) in self.headers.iter().filter(|(name, _)| *name != "authorization") {
            write!(f, " [{name}: {value:.60}]")?;
        }
        write!(f, "{} {body:.300}", if self.slow { " slowly" } else { "" })
    }
}

#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) status: u16,
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) body: String,
}

impl Reply {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(n, _)| n == name).map(|(_, value)| value.as_str())
    }
}

/// A connection that is made anew when the last answer did not leave it usable.
pub(crate) struct Http {
    address: SocketAddr,
    name: ServerName<'static>,
    tls: TlsConnector,
    connection: Option<BufStream<TlsStream<TcpStream>>>,
}

impl Http {
    pub(crate) fn new(address: SocketAddr, identity: &Identity) -> Self {
        let name = node_name(&identity.cluster_id, identity.node);
        Self {
            address,
            name: ServerName::try_from(name).unwrap(),
            tls: TlsConnector::from(identity.rustls_client().unwrap()),
            connection: None,
        }
    }

    /// Sends a request and reads its answer; of a stream only the head.
    pub(crate) async fn ask(&mut self, request: &Request) -> std::io::Result<Reply> {
        if let Some(connection) = self.connection.take()
            && let Ok(reply) = self.ask_on(connection, request).await
        {
            return Ok(reply);
        }
        // A node closes a connection whose last request it did not read to the end: then there is no answer.
        let socket = TcpStream::connect(self.address).await?;
        socket.set_nodelay(true)?;
        let connection = BufStream::new(self.tls.connect(self.name.clone(), socket).await?);
        self.ask_on(connection, request).await
    }

    async fn ask_on(
        &mut self,
        mut connection: BufStream<TlsStream<TcpStream>>,
        request: &Request,
    ) -> std::io::Result<Reply> {
        let talk = async {
            // A node may answer before it has read everything, and then close.
            let sent = send(&mut connection, request).await;
            let (reply, reusable) = receive(&mut connection, request.method == "HEAD").await?;
            Ok::<_, std::io::Error>((reply, reusable && sent.is_ok()))
        };
        let (reply, reusable) = tokio::time::timeout(PATIENCE, talk).await??;
        if reusable {
            self.connection = Some(connection);
        }
        Ok(reply)
    }
}

async fn send(to: &mut BufStream<TlsStream<TcpStream>>, request: &Request) -> std::io::Result<()> {
    let mut octets = request.head().into_bytes();
    octets.extend(&request.body);
    if request.slow {
        let part = octets.len().div_ceil(4).max(1);
        for part in octets.chunks(part) {
            to.write_all(part).await?;
            to.flush().await?;
            tokio::time::sleep(PART_EVERY).await;
        }
        return Ok(());
    }
    to.write_all(&octets).await?;
    to.flush().await
}

fn wrong(what: impl Into<String>) -> std::io::Error {
    std::io::Error::other(what.into())
}

/// The answer, and whether the connection can be used again.
async fn receive(
    from: &mut BufStream<TlsStream<TcpStream>>,
    head_only: bool,
) -> std::io::Result<(Reply, bool)> {
    let mut line = String::new();
    from.read_line(&mut line).await?;
    let status = line.split(' ').nth(1).and_then(|status| status.parse().ok());
    let status = status.ok_or_else(|| wrong(format!("no answer but {line:?}")))?;
    let mut headers = Vec::new();
    loop {
        line.clear();
        from.read_line(&mut line).await?;
        let Some((name, value)) = line.trim_end().split_once(':') else { break };
        headers.push((name.to_ascii_lowercase(), value.trim().to_owned()));
    }
    let mut reply = Reply { status, headers, body: String::new() };
    let length = reply.header("content-length").and_then(|length| length.parse().ok());
    let closes = reply.header("connection") == Some("close");
    match length {
        _ if head_only => Ok((reply, !closes)),
        Some(length) => {
            let mut body = vec![0; length];
            from.read_exact(&mut body).await?;
            reply.body = String::from_utf8_lossy(&body).into_owned();
            Ok((reply, !closes))
        }
        // A stream, or a page of the documentation in chunks.
        None => Ok((reply, false)),
    }
}
