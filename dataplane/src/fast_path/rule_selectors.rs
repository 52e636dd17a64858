//! Classifies policy routing rules by their selectors, which limit what the fast path can cache.

use crate::error::DataplaneError;
use crate::sys::rtnl::failed;
use futures::TryStreamExt as _;
use netlink_packet_route::rule::{RuleAttribute, RuleMessage};
use rtnetlink::{Handle, IpVersion};

/// What the kernel's rules for the choice of a routing table look at besides interface and destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Choice {
    Nothing,
    Source,
    /// What only the stack can follow.
    Ports,
}

impl Choice {
    fn of(rule: &RuleMessage) -> Self {
        let looks_at_ports = |attribute: &RuleAttribute| {
            matches!(
                attribute,
                RuleAttribute::IpProtocol(_)
                    | RuleAttribute::SourcePortRange(_)
                    | RuleAttribute::DestinationPortRange(_)
            )
        };
        let has = |attribute| rule.attributes.contains(&attribute);
        // Among several uplinks the kernel chooses by the source, too.
        let is_uplinks = has(RuleAttribute::Protocol(crate::routing::uplinks::PROTOCOL));
        if has(RuleAttribute::Iifname("lo".to_owned())) {
            // It is about the machine's own packets.
            Self::Nothing
        } else if rule.attributes.iter().any(looks_at_ports) {
            Self::Ports
        } else if rule.header.src_len > 0 || rule.header.tos > 0 || is_uplinks {
            Self::Source
        } else {
            Self::Nothing
        }
    }

    pub(crate) async fn of_all(handle: &Handle) -> Result<Self, DataplaneError> {
        let mut choice = Self::Nothing;
        for family in [IpVersion::V4, IpVersion::V6] {
            let mut rules = handle.rule().get(family).execute();
            let failed = |e| failed("list the rules for routing tables".to_owned(), &e);
            while let Some(rule) = rules.try_next().await.map_err(failed)? {
                choice = choice.max(Self::of(&rule));
            }
        }
        Ok(choice)
    }
}
