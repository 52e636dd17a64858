//! A minimal HTTP/1.1 client that sends requests unvalidated, and optionally slowly.

use raft_store::{Identity, node_name};
use rustls::pki_types::ServerName;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufStream};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// Response timeout.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Pause between the parts of a slow request.
const PART_EVERY: Duration = Duration::from_millis(15);

/// One request, not necessarily a valid one.
#[derive(Clone, Debug, Default)]
pub(crate) struct Request {
    /// The OpenAPI operation that it targets.
    pub(crate) operation: String,
    pub(crate) method: String,
    pub(crate) target: String,
    pub(crate) headers: Vec<(&'static str, String)>,
    pub(crate) body: Vec<u8>,
    /// Whether to send it in several parts.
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

/// An HTTPS connection that reconnects if the last response left it unusable.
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

    /// Sends a request and reads the response; for a stream, only the headers.
    pub(crate) async fn call(&mut self, request: &Request) -> std::io::Result<Reply> {
        if let Some(connection) = self.connection.take()
            && let Ok(reply) = self.call_on(connection, request).await
        {
            return Ok(reply);
        }
        // The node closes a connection whose last request it did not read completely, so retry on a new one.
        let socket = TcpStream::connect(self.address).await?;
        socket.set_nodelay(true)?;
        let connection = BufStream::new(self.tls.connect(self.name.clone(), socket).await?);
        self.call_on(connection, request).await
    }

    async fn call_on(
        &mut self,
        mut connection: BufStream<TlsStream<TcpStream>>,
        request: &Request,
    ) -> std::io::Result<Reply> {
        let exchange = async {
            // The node may respond and close before it has read the whole request.
            let sent = send(&mut connection, request).await;
            let (reply, reusable) = receive(&mut connection, request.method == "HEAD").await?;
            Ok::<_, std::io::Error>((reply, reusable && sent.is_ok()))
        };
        let (reply, reusable) = tokio::time::timeout(TIMEOUT, exchange).await??;
        if reusable {
            self.connection = Some(connection);
        }
        Ok(reply)
    }
}

async fn send(to: &mut BufStream<TlsStream<TcpStream>>, request: &Request) -> std::io::Result<()> {
    let mut bytes = request.head().into_bytes();
    bytes.extend(&request.body);
    if request.slow {
        let part = bytes.len().div_ceil(4).max(1);
        for part in bytes.chunks(part) {
            to.write_all(part).await?;
            to.flush().await?;
            tokio::time::sleep(PART_EVERY).await;
        }
        return Ok(());
    }
    to.write_all(&bytes).await?;
    to.flush().await
}

fn protocol_error(what: impl Into<String>) -> std::io::Error {
    std::io::Error::other(what.into())
}

/// Reads the response, and returns whether the connection is reusable.
async fn receive(
    from: &mut BufStream<TlsStream<TcpStream>>,
    head_only: bool,
) -> std::io::Result<(Reply, bool)> {
    let mut line = String::new();
    from.read_line(&mut line).await?;
    let status = line.split(' ').nth(1).and_then(|status| status.parse().ok());
    let status = status.ok_or_else(|| protocol_error(format!("bad status line {line:?}")))?;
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
        // An event stream, or a chunked documentation page.
        None => Ok((reply, false)),
    }
}
