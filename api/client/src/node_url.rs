//! Parses the URL of a node.

use super::ClientError;
use reqwest::Url;

/// Default port of the API.
const DEFAULT_PORT: u16 = 8443;

/// Parses a URL. The scheme defaults to HTTPS, and the port of HTTPS to [`DEFAULT_PORT`].
pub(super) fn parse(text: &str) -> Result<Url, ClientError> {
    let bad = |reason: &str| ClientError::Url { url: text.to_owned(), reason: reason.to_owned() };
    let full = if text.contains("://") { text.to_owned() } else { format!("https://{text}") };
    let mut url: Url = full.parse().map_err(|_| bad("it cannot be parsed"))?;
    let host = url.host_str().ok_or_else(|| bad("it has no host"))?;
    let bare = host.trim_matches(['[', ']']);
    let loopback =
        bare == "localhost" || bare.parse::<std::net::IpAddr>().is_ok_and(|a| a.is_loopback());
    match url.scheme() {
        "https" => {}
        "http" if loopback => {}
        "http" => return Err(bad("plain HTTP would expose the token; use https")),
        _ => return Err(bad("the scheme must be https")),
    }
    // The parser drops the default port of a scheme, so only the text shows whether 443 was given.
    let has_port = url.port().is_some() || authority(&full).ends_with(":443");
    if url.scheme() == "https" && !has_port {
        url.set_port(Some(DEFAULT_PORT)).map_err(|()| bad("it cannot have a port"))?;
    }
    let has_credentials = !url.username().is_empty() || url.password().is_some();
    if url.query().is_some() || url.fragment().is_some() || has_credentials {
        return Err(bad("only scheme, host, port and path are allowed"));
    }
    Ok(url)
}

/// Returns the part of a URL between the scheme and the path.
fn authority(url: &str) -> &str {
    url.split('/').nth(2).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_gets_defaults_or_is_rejected() {
        let rows: &[(&str, Option<&str>)] = &[
            ("https://192.0.2.1:8443", Some("https://192.0.2.1:8443/")),
            ("192.0.2.1", Some("https://192.0.2.1:8443/")),
            ("bng1.example.net", Some("https://bng1.example.net:8443/")),
            ("[2001:db8::1]:9000", Some("https://[2001:db8::1]:9000/")),
            ("https://host:443", Some("https://host/")),
            ("https://host:443/", Some("https://host/")),
            ("host:443/tandem", Some("https://host/tandem")),
            ("http://127.0.0.1:80", Some("http://127.0.0.1/")),
            ("http://[::1]:8080/", Some("http://[::1]:8080/")),
            ("http://192.0.2.1:8443", None),
            ("ftp://192.0.2.1", None),
            ("https://", None),
            ("https://u:p@192.0.2.1", None),
            ("https://:p@192.0.2.1", None),
            ("https://192.0.2.1/?x=1", None),
        ];
        for (text, want) in rows {
            let got = parse(text).ok();
            assert_eq!(got.as_ref().map(Url::as_str), *want, "{text}");
        }
    }
}
