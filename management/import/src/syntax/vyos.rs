//! The syntax of a VyOS configuration, as `set` commands or as a tree.

use super::{invalid_line, words};
use crate::table::ROWS_MAX;
use api::ApiError;

const SERVERS: [&str; 2] = ["pppoe-server", "ipoe-server"];
/// The path of the L2TP server. If that is an LNS, its statements have this as their first word.
pub(crate) const LNS: &str = "vpn l2tp remote-access";
/// Maximum length of the path to a node of the tree.
const PATH_BYTES_MAX: usize = 512;
/// Maximum number of words in that path.
const PATH_WORDS_MAX: usize = 32;

/// A leaf or an empty node of the tree, which is what a `set` command has.
pub(crate) struct Statement {
    pub(crate) line: u64,
    /// The keys and the value, without a leading `service`. Empty for a line that sets nothing, such as `commit`.
    pub(crate) path: Vec<String>,
}

/// Returns whether the text has an L2TP server without IPsec. With IPsec it is a VPN, whose users are not customers.
fn has_lns(text: &str) -> bool {
    let lines = || text.lines().map(str::trim).filter(|line| !line.starts_with(['#', '/']));
    let is_server =
        |line: &str| line == "l2tp {" || line.starts_with("set vpn l2tp remote-access ");
    lines().any(is_server) && !lines().any(|line| line.contains("ipsec-settings"))
}

/// Returns whether the text configures a PPPoE or IPoE server, or an LNS.
pub(crate) fn has_server(text: &str) -> bool {
    let has_access_server = text.lines().map(str::trim).any(|line| {
        let server = line.strip_prefix("set service ").or_else(|| line.strip_suffix(" {"));
        server.is_some_and(|server| SERVERS.iter().any(|name| server.starts_with(name)))
    });
    has_access_server || has_lns(text)
}

/// Returns the name of a local user or host and the rest of the path, if the path is that of one.
pub(crate) fn user<'a, 'b>(path: &'b [&'a str]) -> Option<(&'a str, &'b [&'a str])> {
    match path {
        ["pppoe-server" | LNS, "authentication", "local-users", "username", name, rest @ ..]
        | [
            "ipoe-server",
            "authentication",
            "interface",
            _,
            "mac" | "mac-address",
            name,
            rest @ ..,
        ] => Some((*name, rest)),
        _ => None,
    }
}

#[derive(Default)]
struct Reader {
    /// The words of each open node.
    open: Vec<Vec<String>>,
    /// The line of the innermost node, while it has no member.
    empty_since: Option<u64>,
    count: usize,
    has_lns: bool,
}

impl Reader {
    fn statement(&self, line: u64, own: Vec<String>) -> Statement {
        let mut path = Vec::from_iter(self.open.iter().flatten().cloned().chain(own));
        if path.first().is_some_and(|key| key == "service") {
            path.remove(0);
        }
        if self.has_lns && path.iter().take(3).map(String::as_str).eq(LNS.split(' ')) {
            path.drain(..2);
            LNS.clone_into(&mut path[0]);
        }
        Statement { line, path }
    }

    /// Whether a node with these words would exceed the limits of a path.
    fn is_too_deep(&self, own: &[String]) -> bool {
        let path = self.open.iter().flatten().chain(own);
        let words = path.clone().count().max(self.open.len());
        let bytes: usize = path.map(String::len).sum();
        words > PATH_WORDS_MAX || bytes > PATH_BYTES_MAX
    }

    /// Reads a line, and returns the statement that it completes, if any.
    fn read(&mut self, line: u64, text: &str) -> Result<Option<Statement>, ApiError> {
        if text.is_empty() || text.starts_with(['#', '/']) {
            return Ok(None);
        }
        let is_of_lns = self.has_lns && text.contains(LNS);
        if text.starts_with("delete ") && (is_of_lns || text.contains("-server authentication ")) {
            return Err(invalid_line(
                line,
                "changes an earlier line: import the output of `show configuration commands`",
            ));
        }
        let empty_since = self.empty_since.take();
        if text == "}" {
            let empty = empty_since.map(|line| self.statement(line, Vec::new()));
            self.open.pop();
            return Ok(empty);
        }
        let node = text.strip_suffix(" {");
        let own = match (text.strip_prefix("set "), self.open.is_empty()) {
            // In a command's single quotes, a backslash is an ordinary character.
            (Some(command), true) => words(&command.replace('\\', "\\\\")),
            // Any other command, such as `commit`, sets nothing.
            (None, true) if node.is_none() => Some(Vec::new()),
            _ => words(node.unwrap_or(text)),
        };
        let is_in_server = is_of_lns
            || self
                .open
                .iter()
                .flatten()
                .any(|key| SERVERS.contains(&&**key) || (self.has_lns && key == "l2tp"));
        let own = match own {
            Some(own) => own,
            None if is_in_server || SERVERS.iter().any(|name| text.contains(name)) => {
                return Err(invalid_line(line, "has an open quote"));
            }
            // Banners and certificates span several lines.
            None => {
                let keys = text.trim_start_matches("set ").split_whitespace();
                keys.take(2).map(str::to_owned).collect()
            }
        };
        self.count += 1;
        if self.count > ROWS_MAX || (node.is_some() && self.is_too_deep(&own)) {
            return Err(invalid_line(line, "is beyond the limits of a configuration: split it"));
        }
        if node.is_none() {
            return Ok(Some(self.statement(line, own)));
        }
        self.open.push(own);
        self.empty_since = Some(line);
        Ok(None)
    }
}

/// Returns the statements, one by one.
pub(crate) fn statements(text: &str) -> impl Iterator<Item = Result<Statement, ApiError>> {
    let mut reader = Reader { has_lns: has_lns(text), ..Reader::default() };
    let lines = (1..).zip(text.lines());
    lines.filter_map(move |(line, text)| reader.read(line, text.trim()).transpose())
}
