//! The `[api]` section. `enabled` and `port` exist so that AthenaBNG's settings can be carried over.

use model::api_listen::{self, ListenError};
use serde::Deserialize;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use toml::Spanned;

/// The offset, key and description of an invalid value.
type Problem = (usize, &'static str, String);

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawApi {
    enabled: Option<Spanned<bool>>,
    listen: Option<Spanned<String>>,
    port: Option<Spanned<u16>>,
    tls_cert: Option<Spanned<PathBuf>>,
    tls_key: Option<Spanned<PathBuf>>,
}

fn problem<T>(value: &Spanned<T>, key: &'static str, text: &str) -> Problem {
    (value.span().start, key, text.to_owned())
}

impl RawApi {
    /// Returns the address to listen on.
    pub(super) fn address(&self, cluster_address: IpAddr) -> Result<SocketAddr, Problem> {
        if let Some(enabled) = self.enabled.as_ref().filter(|enabled| !enabled.get_ref()) {
            let text =
                "must be true, because nodes join through the API; restrict it with api.listen";
            return Err(problem(enabled, "api.enabled", text));
        }
        let listen = self.listen.as_ref().map(|listen| listen.get_ref().as_str());
        let port = self.port.as_ref().map(|port| *port.get_ref());
        api_listen::parse(listen, port, cluster_address).map_err(|error| {
            let (span, key) = match error {
                ListenError::NotAnAddress => {
                    (self.listen.as_ref().map(Spanned::span), "api.listen")
                }
                ListenError::TwoPorts => (self.port.as_ref().map(Spanned::span), "api.port"),
            };
            (span.map_or(0, |span| span.start), key, error.to_string())
        })
    }

    /// Returns the files of the certificate and its key, if they are set.
    pub(super) fn tls(self) -> Result<Option<(PathBuf, PathBuf)>, Problem> {
        match (self.tls_cert, self.tls_key) {
            (Some(cert), Some(key)) => Ok(Some((cert.into_inner(), key.into_inner()))),
            (None, None) => Ok(None),
            (Some(cert), None) => Err(problem(&cert, "api.tls_cert", "also needs api.tls_key")),
            (None, Some(key)) => Err(problem(&key, "api.tls_key", "also needs api.tls_cert")),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::node_config::Config;
    use crate::node_config::tests::GOOD;

    #[test]
    fn the_port_is_in_listen_or_in_its_own_key() {
        for (keys, want) in [
            ("enabled = true\nlisten = \"0.0.0.0\"\nport = 9443", "0.0.0.0:9443"),
            ("port = 443", "10.255.0.1:443"),
            ("listen = \"::\"", "[::]:8443"),
            ("listen = \"10.255.0.1:1\"\nport = 1", "10.255.0.1:1"),
            ("listen = \"10.255.0.1:1\"\nport = 2", "x:14: api.port: differs"),
            ("listen = \"here\"", "x:13: api.listen: is not an address"),
            ("enabled = false", "x:13: api.enabled: must be true"),
        ] {
            let parsed = Config::parse(&format!("{GOOD}[api]\n{keys}"), "x".as_ref());
            let got = parsed.map_or_else(|e| e.to_string(), |config| config.api_listen.to_string());
            assert!(got.starts_with(want), "{keys}: {got}");
        }
    }
}
