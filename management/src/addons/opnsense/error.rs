//! Errors of an OPNsense or pfSense import.

use super::OBJECTS_MAX;
use super::aliases::{ENTRIES_MAX, WORK_MAX};
use super::rules::VARIANTS_MAX;
use super::xml::XmlError;
use api::types::FieldError;
use api::types::firewall::FirewallConfig;
use ipnet::IpNet;

/// An error that fails the whole import. Messages follow the name of the field `xml`.
#[derive(Debug, thiserror::Error)]
pub(super) enum FileError {
    #[error(transparent)]
    Xml(#[from] XmlError),
    #[error("is not the config.xml of OPNsense or pfSense: its root element is {0}")]
    RootElement(String),
    #[error("has more than {OBJECTS_MAX} entries in {0}")]
    TooManyObjects(String),
    #[error(
        "gives {count} entries for firewall.{key}, which takes {} in all",
        FirewallConfig::ITEMS_MAX
    )]
    TooManyRules { key: String, count: usize },
    #[error("has no interface {0}")]
    UnknownInterface(String),
    #[error(
        "has more than {WORK_MAX} entries in its aliases, once ranges and nested aliases are expanded"
    )]
    TooManyAliasEntries,
    #[error("has more than {} aliases", FirewallConfig::ITEMS_MAX)]
    TooManyAliases,
}

/// The reason why one rule, alias or route is skipped.
#[derive(Debug, thiserror::Error)]
pub(super) enum ObjectError {
    #[error("its interface {0} is not mapped")]
    UnmappedInterface(String),
    #[error("the interface {0} has no static address of this IP version")]
    NoInterfaceAddress(String),
    #[error("{0} is no address, and no alias that is taken")]
    Address(String),
    #[error("{0} is no port, and no alias that is taken")]
    Port(String),
    #[error("{0} is not a network")]
    Network(String),
    #[error("its gateway {0} has no static address of this IP version")]
    NoGatewayAddress(String),
    #[error("it is inside a pool's network")]
    RouteInsidePool,
    #[error("there is another route to {0} already")]
    DuplicateRoute(IpNet),
    #[error("{}", .0.message)]
    Invalid(FieldError),
    #[error("the type {0} is not supported")]
    AliasType(String),
    #[error("{0} is no address or port; host names and exclusions are not supported")]
    AliasEntry(String),
    #[error("it has more than {ENTRIES_MAX} entries")]
    AliasTooLarge,
    #[error("its option {0} is not supported")]
    UnsupportedOption(&'static str),
    #[error("inverted matches are not supported")]
    InvertedMatch,
    #[error("ICMP needs a rule for each IP version")]
    DualStackIcmp,
    #[error("its protocol {0} is not supported")]
    Protocol(String),
    #[error(
        "it has more than {VARIANTS_MAX} combinations of interfaces and addresses; use an alias"
    )]
    TooManyCombinations,
    #[error("its action {0} is not supported")]
    Action(String),
    #[error("its target {0} is not one address")]
    NatTarget(String),
    #[error("exceptions from NAT are not supported")]
    NatException,
    #[error("shifting a range of ports is not supported")]
    PortRangeShift,
    #[error("its type nat is not supported")]
    OneToOneType,
    #[error("it is not in use in this outbound NAT mode")]
    OutboundNatMode,
    #[error("it has no interface")]
    NoInterface,
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    /// The file reached a limit while this object was converted.
    #[error(transparent)]
    File(#[from] FileError),
}
