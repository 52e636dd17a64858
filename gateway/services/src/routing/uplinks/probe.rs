//! Gateway health probes (ICMP, DNS, TCP, HTTP). The socket's fwmark forces a probe through its gateway regardless of
//! the host's routes.

use super::health::Outcome;
use config::{ProbeKind, UplinkGatewayConfig};
use context::clock;
use socket2::{Domain, Protocol, Socket, Type};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream, UdpSocket};

/// Maximum number of response bytes read.
const RESPONSE_BYTES_MAX: usize = 4096;

/// The parameters of a probe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Probe {
    pub(super) config: UplinkGatewayConfig,
    pub(super) next_hop: IpAddr,
    /// The Linux interface name.
    pub(super) interface: String,
    pub(super) mark: u32,
}

/// Builds an echo request with `number` as identifier and sequence number. The kernel computes the ICMPv6 checksum. RFC
/// 792, RFC 4443 §4.1.
fn echo(is_v6: bool, number: [u8; 4]) -> [u8; 8] {
    let [a, b, c, d] = number;
    let kind = if is_v6 { 128 } else { 8 };
    let sum: u32 =
        [[kind, 0], [a, b], [c, d]].map(|word| u32::from(u16::from_be_bytes(word))).iter().sum();
    let sum = (sum & 0xffff) + (sum >> 16);
    let [.., high, low] = (!(sum + (sum >> 16))).to_be_bytes();
    [kind, 0, high, low, a, b, c, d]
}

/// Returns whether `packet` is the matching echo reply. IPv4 packets include the IP header.
fn is_echo_reply(is_v6: bool, number: [u8; 4], packet: &[u8]) -> bool {
    let header =
        if is_v6 { 0 } else { packet.first().map_or(0, |first| usize::from(first & 15) * 4) };
    let icmp = packet.get(header..).unwrap_or_default();
    let echo_reply: u8 = if is_v6 { 129 } else { 0 };
    icmp.first() == Some(&echo_reply) && icmp.get(4..8) == Some(&number)
}

/// Returns whether the start of an HTTP response passes the check.
fn is_expected_response(response: &str, expected: Option<&str>) -> bool {
    let status = response
        .strip_prefix("HTTP/")
        .and_then(|rest| rest.split(' ').nth(1)?.get(..3)?.parse::<u16>().ok());
    let Some(expected) = expected else { return status.is_some_and(|status| status < 400) };
    // A number is the expected status code, and anything else is text that the response must contain.
    match expected.parse::<u16>() {
        Ok(wanted) => status == Some(wanted),
        Err(_) => response.contains(expected),
    }
}

impl Probe {
    pub(super) async fn send(&self) -> Outcome {
        let begin = clock::now();
        let timeout = Duration::from_millis(self.config.timeout_ms.into());
        match tokio::time::timeout(timeout, self.perform()).await {
            Ok(Ok(())) => Ok(clock::now().since(begin)),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err(format!("no answer within {} ms", self.config.timeout_ms)),
        }
    }

    fn target(&self, port: u16) -> SocketAddr {
        let address = self.config.monitor_target.unwrap_or(self.next_hop);
        SocketAddr::new(address, self.config.monitor_port.unwrap_or(port))
    }

    fn socket(&self, kind: Type, protocol: Option<Protocol>) -> io::Result<Socket> {
        let socket = Socket::new(Domain::for_address(self.target(0)), kind, protocol)?;
        socket.set_nonblocking(true)?;
        socket.set_mark(self.mark)?;
        socket.bind_device(Some(self.interface.as_bytes()))?;
        let class = u32::from(self.config.dscp_tag.unwrap_or(0)) << 2;
        if self.next_hop.is_ipv6() {
            socket.set_tclass_v6(class)?;
        } else {
            socket.set_tos_v4(class)?;
        }
        Ok(socket)
    }

    async fn connect(&self, port: u16) -> io::Result<TcpStream> {
        TcpSocket::from_std_stream(self.socket(Type::STREAM, None)?.into())
            .connect(self.target(port))
            .await
    }

    async fn perform(&self) -> io::Result<()> {
        let number = rand::random::<[u8; 4]>();
        let is_v6 = self.next_hop.is_ipv6();
        match self.config.monitor_kind {
            ProbeKind::Icmp => {
                let protocol = if is_v6 { Protocol::ICMPV6 } else { Protocol::ICMPV4 };
                let socket = self.socket(Type::RAW, Some(protocol))?;
                let to = SocketAddr::new(self.target(0).ip(), 0);
                exchange(socket, to, &echo(is_v6, number), |packet| {
                    is_echo_reply(is_v6, number, packet)
                })
                .await
            }
            ProbeKind::Dns => {
                // Query the root NS records; any response proves reachability. RFC 1035 §4.1.
                let query = [number[0], number[1], 1, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 2, 0, 1];
                let socket = self.socket(Type::DGRAM, None)?;
                exchange(socket, self.target(53), &query, |packet| packet.starts_with(&number[..2]))
                    .await
            }
            ProbeKind::Tcp => self.connect(443).await.map(drop),
            ProbeKind::Http => self.get().await,
        }
    }

    async fn get(&self) -> io::Result<()> {
        let mut stream = self.connect(80).await?;
        let request =
            format!("GET / HTTP/1.1\r\nHost: {}\r\nConnection: close\r\n\r\n", self.target(80));
        stream.write_all(request.as_bytes()).await?;
        let mut response = Vec::new();
        let mut stream = stream.take(RESPONSE_BYTES_MAX as u64);
        while stream.read_buf(&mut response).await? > 0 {
            if is_expected_response(
                &String::from_utf8_lossy(&response),
                self.config.monitor_expect.as_deref(),
            ) {
                return Ok(());
            }
        }
        Err(io::Error::other("unexpected HTTP response"))
    }
}

/// Sends `query`, and waits for a packet that `is_response` accepts.
async fn exchange(
    socket: Socket,
    to: SocketAddr,
    query: &[u8],
    is_response: impl Fn(&[u8]) -> bool,
) -> io::Result<()> {
    socket.connect(&to.into())?;
    let socket = UdpSocket::from_std(socket.into())?;
    socket.send(query).await?;
    let mut packet = vec![0; RESPONSE_BYTES_MAX];
    loop {
        let len = socket.recv(&mut packet).await?;
        if is_response(&packet[..len]) {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_matching_echo_reply_counts() {
        let number = [0xff, 0xff, 0xf8, 0x00];
        assert_eq!(echo(false, number), [8, 0, 0xff, 0xfe, 0xff, 0xff, 0xf8, 0]);
        let reply = [&[0x45; 20][..], &[0; 4], &number].concat();
        assert!(is_echo_reply(false, number, &reply) && !is_echo_reply(false, [0; 4], &reply));
        assert!((0..reply.len()).all(|cut| !is_echo_reply(false, number, &reply[..cut])));
        assert!(!is_echo_reply(true, number, &echo(true, number)), "the request itself");
    }

    #[test]
    fn http_check_uses_status_or_expected_text() {
        for (response, expected, want) in [
            ("HTTP/1.1 204 No Content\r\n", None, true),
            ("HTTP/1.1 503\r\n", None, false),
            ("HTTP/1.1 2", None, false),
            ("SSH-2.0 200", None, false),
            ("HTTP/1.1 200 OK\r\n\r\nlog in first", Some("Success"), false),
            ("HTTP/1.1 404 Not Found\r\n", Some("404"), true),
            ("HTTP/1.1 503 Busy\r\nContent-Length: 200\r\n", Some("200"), false),
        ] {
            assert_eq!(is_expected_response(response, expected), want, "{response}");
        }
    }
}
