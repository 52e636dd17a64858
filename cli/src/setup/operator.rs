//! The connections that setting up must not cut: the operator's, and all others of this machine.

use super::service::tool;
use std::net::{IpAddr, SocketAddr};

/// Bounds the search through the parent processes.
const ANCESTORS_MAX: usize = 64;

/// A TCP connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Connection {
    /// This machine's end.
    pub(super) local: IpAddr,
    pub(super) remote: IpAddr,
}

/// Parses an address. An IPv6 socket shows its IPv4 peers as mapped addresses, and a link-local one has a zone.
fn address(text: &str) -> Option<IpAddr> {
    let address: IpAddr = text.split('%').next()?.parse().ok()?;
    Some(address.to_canonical())
}

/// Parses the value of `SSH_CONNECTION`: the client's address and port, then the server's.
fn parse_ssh(value: &str) -> Option<Connection> {
    let mut fields = value.split(' ');
    let remote = address(fields.next()?)?;
    let local = address(fields.nth(1)?)?;
    Some(Connection { local, remote })
}

fn ssh_of(process: &str) -> Option<Connection> {
    let environment = std::fs::read(format!("/proc/{process}/environ")).ok()?;
    let environment = String::from_utf8_lossy(&environment);
    parse_ssh(environment.split('\0').find_map(|entry| entry.strip_prefix("SSH_CONNECTION="))?)
}

fn parent_of(process: &str) -> Option<String> {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    Some(status.lines().find_map(|line| line.strip_prefix("PPid:"))?.trim().to_owned())
}

/// Returns the SSH connection through which this command was typed.
///
/// `sudo` and `su -` clear the environment, but the shell that started them still has it.
pub(super) fn ssh_connection() -> Option<Connection> {
    ssh_connection_of("self")
}

/// Returns the SSH connection of a process, or of its nearest ancestor that has one.
fn ssh_connection_of(process: &str) -> Option<Connection> {
    let mut process = process.to_owned();
    for _ in 0..ANCESTORS_MAX {
        if let Some(connection) = ssh_of(&process) {
            return Some(connection);
        }
        process = parent_of(&process)?;
    }
    None
}

/// Parses an endpoint as `ss` prints it, such as `192.0.2.1%eth0:22` or `[2001:db8::1]:22`.
fn endpoint(text: &str) -> Option<IpAddr> {
    if let Ok(endpoint) = text.parse::<SocketAddr>() {
        return Some(endpoint.ip().to_canonical());
    }
    let (host, _port) = text.rsplit_once(':')?;
    address(&host.replace(['[', ']'], ""))
}

/// Parses a line of `ss`: two queue lengths, the local endpoint and the remote one.
fn parse_established(line: &str) -> Option<Connection> {
    let mut fields = line.split_whitespace();
    let local = endpoint(fields.nth(2)?)?;
    let remote = endpoint(fields.next()?)?;
    Some(Connection { local, remote })
}

/// Returns all established connections, such as those of other operators and of monitoring.
pub(super) fn established() -> Vec<Connection> {
    let listed = tool("ss", &["--no-header", "--tcp", "--numeric", "state", "established"]);
    listed.unwrap_or_default().lines().filter_map(parse_established).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_is_read_from_sshd_and_from_ss() {
        let want = Connection { local: [192, 0, 2, 11].into(), remote: [100, 64, 3, 5].into() };
        assert_eq!(parse_ssh("100.64.3.5 50000 192.0.2.11 22"), Some(want));
        for line in [
            "0      0      192.0.2.11:22   100.64.3.5:50000",
            "0 52 192.0.2.11%eth0:22 100.64.3.5:50000",
            "0 0 [::ffff:192.0.2.11]:22 [::ffff:100.64.3.5]:50000",
        ] {
            assert_eq!(parse_established(line), Some(want), "{line}");
        }
    }

    #[test]
    fn a_shell_keeps_the_connection_that_sudo_hides() {
        use std::io::{BufRead as _, BufReader};
        use std::process::{Command, Stdio};
        // The inner shell has lost the variable, as under sudo. It prints its ID, and ends with its input.
        let mut shell = Command::new("sh")
            .args(["-c", "env -u SSH_CONNECTION sh -c 'echo $$; read x'; true"])
            .env("SSH_CONNECTION", "100.64.3.5 50000 192.0.2.11 22")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut inner = String::new();
        BufReader::new(shell.stdout.take().unwrap()).read_line(&mut inner).unwrap();
        assert_eq!(ssh_of(inner.trim()), None);
        assert_eq!(ssh_connection_of(inner.trim()).unwrap().remote, IpAddr::from([100, 64, 3, 5]));
        shell.wait().unwrap();
    }
}
