//! Classifies policy routing rules by their selectors, which limit what the fast path can cache.

use crate::error::DataplaneError;
use crate::sys::rtnl::{dump, failed};
use netlink_packet_route::AddressFamily;
use netlink_packet_route::rule::{RuleAttribute, RuleMessage};
use rtnetlink::Handle;

/// The most demanding selector in the policy routing rules, apart from interface and destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RuleSelector {
    Nothing,
    Source,
    /// Protocol or ports. Routes are then looked up for each flow.
    Ports,
}

impl RuleSelector {
    fn of(rule: &RuleMessage) -> Self {
        let selects_ports = rule.attributes.iter().any(|attribute| {
            matches!(
                attribute,
                RuleAttribute::IpProtocol(_)
                    | RuleAttribute::SourcePortRange(_)
                    | RuleAttribute::DestinationPortRange(_)
            )
        });
        // Multi-WAN load balancing also hashes on the source address.
        let is_multi_wan =
            rule.attributes.contains(&RuleAttribute::Protocol(crate::routing::uplinks::PROTOCOL));
        if rule.attributes.contains(&RuleAttribute::IifName("lo".to_owned())) {
            // The rule matches only locally generated packets.
            Self::Nothing
        } else if selects_ports {
            Self::Ports
        } else if rule.header.src_len > 0 || rule.header.tos > 0 || is_multi_wan {
            Self::Source
        } else {
            Self::Nothing
        }
    }
}

/// Whether a rule rejects some of the routes that its table has. The kernel reports an unset limit as -1.
fn suppresses(rule: &RuleMessage) -> bool {
    rule.attributes.iter().any(|attribute| {
        matches!(attribute, RuleAttribute::SuppressPrefixLen(n) | RuleAttribute::SuppressIfGroup(n) if *n != u32::MAX)
    })
}

/// The properties of the policy routing rules that limit the fast path.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RoutingRules {
    pub(crate) selector: RuleSelector,
    /// Whether an IPv6 rule suppresses routes. `bpf_fib_lookup` ignores that (`fib6_rule_suppress`).
    pub(crate) suppresses_ipv6: bool,
}

impl RoutingRules {
    pub(crate) async fn read(handle: &Handle) -> Result<Self, DataplaneError> {
        let mut all = Self { selector: RuleSelector::Nothing, suppresses_ipv6: false };
        for family in [AddressFamily::Inet, AddressFamily::Inet6] {
            let rules = dump(|| handle.rule().dump().match_family(family).execute()).await;
            for rule in rules.map_err(|e| failed("list policy routing rules".to_owned(), &e))? {
                all.selector = all.selector.max(RuleSelector::of(&rule));
                all.suppresses_ipv6 |= family == AddressFamily::Inet6 && suppresses(&rule);
            }
        }
        Ok(all)
    }
}
