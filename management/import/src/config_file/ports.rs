//! The destination ports of a firewall rule.

use std::ops::RangeInclusive;

pub(super) const HTTP_PORT: u16 = 80;
const HTTPS_PORT: u16 = 443;
const DNS_PORT: u16 = 53;

/// A set of ports. The default has all of them.
#[derive(Default)]
pub(super) enum Ports {
    #[default]
    All,
    Only(Vec<RangeInclusive<u16>>),
    Except(Vec<RangeInclusive<u16>>),
}

fn range(text: &str) -> Option<RangeInclusive<u16>> {
    // VyOS also takes the names of /etc/services.
    match text {
        "http" | "www" => Some(HTTP_PORT..=HTTP_PORT),
        "https" => Some(HTTPS_PORT..=HTTPS_PORT),
        "domain" => Some(DNS_PORT..=DNS_PORT),
        _ => {
            let (first, last) = text.split_once('-').unwrap_or((text, text));
            Some(first.parse().ok()?..=last.parse().ok()?)
        }
    }
}

impl Ports {
    /// Parses a list such as `80,8000-8080` or `!53`.
    pub(super) fn parse(text: &str) -> Self {
        let ranges = text.trim_start_matches('!').split(',').filter_map(range).collect();
        if text.starts_with('!') { Self::Except(ranges) } else { Self::Only(ranges) }
    }

    fn has(&self, port: u16) -> bool {
        match self {
            Self::All => true,
            Self::Only(ranges) => ranges.iter().any(|range| range.contains(&port)),
            Self::Except(ranges) => !ranges.iter().any(|range| range.contains(&port)),
        }
    }

    /// Whether these are nearly all ports. The high ports alone are not, since the usual services have low ones.
    pub(super) fn has_most(&self) -> bool {
        match self {
            Self::All | Self::Except(_) => true,
            Self::Only(ranges) => {
                let count: usize = ranges.iter().map(ExactSizeIterator::len).sum();
                count > usize::from(u16::MAX / 2) && self.has_https()
            }
        }
    }

    pub(super) fn has_http(&self) -> bool {
        self.has(HTTP_PORT)
    }

    pub(super) fn has_https(&self) -> bool {
        self.has(HTTPS_PORT)
    }

    pub(super) fn is_only_dns(&self) -> bool {
        matches!(self, Self::Only(ranges) if ranges.len() == 1 && ranges[0] == (DNS_PORT..=DNS_PORT))
    }
}
