//! Errors in values of the firewall configuration.

use super::INVALID_COUNTRY;
use model::firewall::DAYS;

/// An invalid value in a rule, alias or schedule.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ValueError {
    #[error("{0:?} {INVALID_COUNTRY}")]
    Country(String),
    #[error("alias {0} contains ports, not addresses")]
    PortAlias(String),
    #[error("alias {0} contains addresses, not ports")]
    AddressAlias(String),
    #[error("there is no alias {0}")]
    UnknownAlias(String),
    #[error(
        "url_table is not supported: the gateway does not download rules from the web; \
         put the entries into an alias of type network"
    )]
    UrlTable,
    #[error("{0:?} is not an IP address")]
    Address(String),
    #[error("{0:?} is not access, core, port1 or the name of an interface")]
    Interface(String),
    #[error("{0:?} is not an address or a network with zero host bits, such as 192.0.2.0/24")]
    Network(String),
    #[error("{0:?} is not a port or a range such as 8000-8100")]
    PortRange(String),
    #[error("cannot be out for traffic to the node itself")]
    OutToNode,
    #[error("{name:?} is not one of {}", DAYS.join(", "))]
    Day { name: String },
    #[error("{0:?} is not a time range such as 08:00-17:00")]
    TimeRange(String),
}
