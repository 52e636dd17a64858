//! Masks the parts of a URL that may be a credential.
//!
//! Many services put a token in the path, the query or the user information. Only the scheme, the host and the port
//! are safe to show.

/// Placeholder for a secret in every response.
pub const MASK: &str = "********";

/// Characters that belong to the sentence if a URL ends with them.
const PUNCTUATION: [char; 6] = ['.', ',', ':', ';', ')', '\''];

/// Whether a character ends a URL in running text, JSON or HTML.
fn ends_url(c: char) -> bool {
    c.is_whitespace() || matches!(c, '"' | '<' | '>' | '\\' | '`')
}

fn is_scheme(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '+')
}

/// Splits a URL before its authority. Returns `None` if the text does not begin like a URL.
fn split_scheme(text: &str) -> Option<(&str, &str)> {
    let (scheme, after_colon) = text.trim_start().split_once(':')?;
    // HTTP clients accept any number of slashes after these two schemes (WHATWG URL, "special authority slashes").
    let is_web = scheme.eq_ignore_ascii_case("http") || scheme.eq_ignore_ascii_case("https");
    let rest = if is_web {
        after_colon.trim_start_matches(['/', '\\'])
    } else if is_scheme(scheme) {
        after_colon.strip_prefix("//")?
    } else {
        return None;
    };
    Some(text.split_at(text.len() - rest.len()))
}

/// Returns a URL with [`MASK`] in place of its user information, and of everything after its host and port.
///
/// A value that is not a URL, or has none of these parts, is returned as it is.
#[must_use]
pub fn mask_url(value: &str) -> String {
    let Some((scheme, rest)) = split_scheme(value) else {
        return value.to_owned();
    };
    let authority_end = rest.find(['/', '\\', '?', '#']).unwrap_or(rest.len());
    let (authority, tail) = rest.split_at(authority_end);

    let mut masked = scheme.to_owned();
    match authority.rsplit_once('@') {
        Some((_, host)) => {
            masked.push_str(MASK);
            masked.push('@');
            masked.push_str(host);
        }
        None => masked.push_str(authority),
    }
    if tail.is_empty() || tail == "/" {
        masked.push_str(tail);
    } else {
        masked.push('/');
        masked.push_str(MASK);
    }
    masked
}

/// Whether a value is a URL in which something has been masked.
#[must_use]
pub fn is_masked_url(value: &str) -> bool {
    value.contains(MASK) && split_scheme(value).is_some()
}

/// Applies [`mask_url`] to every URL in a text, such as an error message or a log line.
#[must_use]
pub fn mask_urls_in(text: &str) -> String {
    let mut masked = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(separator) = rest.find("://") {
        let start = rest[..separator].trim_end_matches(|c: char| c.is_ascii_alphanumeric()).len();
        let after = separator + "://".len();
        let word = match rest[after..].split_once(ends_url) {
            Some((word, _)) => word,
            None => &rest[after..],
        };
        let end = after + word.trim_end_matches(PUNCTUATION).len();

        masked.push_str(&rest[..start]);
        masked.push_str(&mask_url(&rest[start..end]));
        rest = &rest[end..];
    }
    masked.push_str(rest);
    masked
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_scheme_host_and_port_of_a_url_remain() {
        for (url, want) in [
            ("https://crm.example/hook/T0KEN", "https://crm.example/********"),
            ("https://crm.example:8443?token=T0KEN", "https://crm.example:8443/********"),
            ("https://crm.example#T0KEN", "https://crm.example/********"),
            ("http://[::1]:80/a b/T0KEN", "http://[::1]:80/********"),
            ("https://T0KEN@crm.example", "https://********@crm.example"),
            ("redis://ann:T0@KEN@db.example/0", "redis://********@db.example/********"),
            ("https://crm.example/to/ann@example.net", "https://crm.example/********"),
            (" HTTPS:/crm.example\\T0KEN", " HTTPS:/crm.example/********"),
        ] {
            assert_eq!(mask_url(url), want);
            assert_eq!(mask_url(want), want, "masking twice changes nothing");
            assert!(is_masked_url(want), "{want}");
        }
    }

    #[test]
    fn other_values_stay_as_they_are() {
        for value in ["", MASK, "https://a.example", "https://a.example/", "2001:db8::/32", "a:b/c"]
        {
            assert_eq!(mask_url(value), value);
            assert!(!is_masked_url(value), "{value}");
        }
    }

    #[test]
    fn urls_in_a_text_are_masked_and_the_words_around_them_remain() {
        for (text, want) in [
            ("https://a.example/T0KEN: refused", "https://a.example/********: refused"),
            ("für (http://a/1) and http://b?2.", "für (http://a/********) and http://b/********."),
            (r#"{"url":"https://a/T0KEN","n":1}"#, r#"{"url":"https://a/********","n":1}"#),
            ("url=https://a/?next=https://b/T0KEN", "url=https://a/********"),
            ("ä:// and https://", "ä:// and https://"),
        ] {
            assert_eq!(mask_urls_in(text), want);
        }
    }
}
