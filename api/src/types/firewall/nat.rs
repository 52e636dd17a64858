use super::resource::{Item, RuleStatus, created_at, one_form, ports, replace, replace_text};
use super::{ById, FirewallConfig, NatRuleConfig, NatType, RuleProtocol};
use crate::error::ApiError;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A rule of address translation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NatItem {
    /// Its id.
    pub id: String,
    /// Rules with a lower one come first, and among equals the older ones.
    pub priority: u32,
    /// What is translated.
    pub nat_type: NatType,
    /// Where a flow enters or leaves.
    pub interface: String,
    /// What the flow carries.
    pub protocol: RuleProtocol,
    /// Source before translation.
    pub src_addr: String,
    /// Source port, range or alias; any when absent.
    pub src_port: Option<String>,
    /// Destination before translation.
    pub dst_addr: String,
    /// Destination port, range or alias; any when absent.
    pub dst_port: Option<String>,
    /// What takes the place of the other.
    pub redirect: NatRedirect,
    /// Words about it.
    pub label: String,
    /// Whether it is in force.
    pub status: RuleStatus,
    /// When it was made, in seconds since 1970; absent for an id that an operator chose.
    pub created_at: Option<u64>,
}

/// What takes the place of an address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NatRedirect {
    /// The address; absent for `masquerade`.
    pub address: Option<String>,
    /// The port, or ports for `snat`; as it was when absent.
    pub port: Option<String>,
}

/// What is to take the place of an address.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct NatRedirectRequest {
    /// The address; empty for none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// The port, or ports for `snat`; empty to keep it as it was.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub port: Option<String>,
}

/// A new rule of address translation, or what is to change of one. What is left off stays, or is the default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct NatRequest {
    /// What is translated; a new rule needs it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nat_type: Option<NatType>,
    /// Where a flow enters or leaves; `core` if nobody says.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub interface: Option<String>,
    /// What the flow carries.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub protocol: Option<RuleProtocol>,
    /// Source before translation: `any`, an address, a network, or an alias.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub src_addr: Option<String>,
    /// Source port, range or alias; empty for any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub src_port: Option<String>,
    /// Instead of `src_port`: the lowest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub src_port_start: Option<u16>,
    /// The highest, if there is more than one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub src_port_end: Option<u16>,
    /// Destination before translation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dst_addr: Option<String>,
    /// Destination port, range or alias; empty for any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dst_port: Option<String>,
    /// As `src_port_start`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dst_port_start: Option<u16>,
    /// As `src_port_end`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dst_port_end: Option<u16>,
    /// What takes the place of the other, instead of the three fields below.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub redirect: Option<NatRedirectRequest>,
    /// The address that takes the place of the other; empty for none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub redirect_addr: Option<String>,
    /// The port that takes the place of the other, the lowest of them for `snat`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub redirect_port_start: Option<u16>,
    /// The highest, if there is more than one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub redirect_port_end: Option<u16>,
    /// Rules with a lower one come first; a new rule comes last.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub priority: Option<u32>,
    /// Words about it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// Whether it is in force.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<RuleStatus>,
}

impl NatRequest {
    /// What takes the place of the other, from whichever form.
    fn target(&self) -> Result<NatRedirectRequest, ApiError> {
        let (start, end) = (self.redirect_port_start, self.redirect_port_end);
        let flat = NatRedirectRequest {
            address: self.redirect_addr.clone(),
            port: ports("redirect_port", None, start, end)?,
        };
        one_form("redirect", flat, self.redirect.as_ref())
    }
}

impl Item for NatRuleConfig {
    type Request = NatRequest;
    type View = NatItem;
    const WHAT: &'static str = "NAT rule";

    fn all(config: &FirewallConfig) -> &ById<Self> {
        &config.nat
    }

    fn all_mut(config: &mut FirewallConfig) -> &mut ById<Self> {
        &mut config.nat
    }

    fn begin(request: &NatRequest) -> Result<Self, ApiError> {
        let kind = request.nat_type.ok_or_else(|| ApiError::invalid("nat_type", "is missing"))?;
        Ok(Self::new(kind))
    }

    fn take(&mut self, request: NatRequest) -> Result<(), ApiError> {
        let target = request.target()?;
        let (start, end) = (request.src_port_start, request.src_port_end);
        let source_port = ports("src_port", request.src_port, start, end)?;
        let (start, end) = (request.dst_port_start, request.dst_port_end);
        let destination_port = ports("dst_port", request.dst_port, start, end)?;
        replace(&mut self.nat_type, request.nat_type);
        replace(&mut self.interface, request.interface);
        replace(&mut self.protocol, request.protocol);
        replace(&mut self.src_addr, request.src_addr);
        replace_text(&mut self.src_port, source_port);
        replace(&mut self.dst_addr, request.dst_addr);
        replace_text(&mut self.dst_port, destination_port);
        replace_text(&mut self.redirect_addr, target.address);
        replace_text(&mut self.redirect_port, target.port);
        replace(&mut self.priority, request.priority);
        replace(&mut self.label, request.label);
        replace(&mut self.enabled, request.status.map(|status| status == RuleStatus::Active));
        Ok(())
    }

    fn view(&self, id: &str) -> NatItem {
        let rule = self.clone();
        NatItem {
            id: id.to_owned(),
            priority: rule.priority,
            nat_type: rule.nat_type,
            interface: rule.interface,
            protocol: rule.protocol,
            src_addr: rule.src_addr,
            src_port: rule.src_port,
            dst_addr: rule.dst_addr,
            dst_port: rule.dst_port,
            redirect: NatRedirect { address: rule.redirect_addr, port: rule.redirect_port },
            label: rule.label,
            status: RuleStatus::of(rule.enabled),
            created_at: created_at(id),
        }
    }

    fn priority(&self) -> u32 {
        self.priority
    }

    fn priority_mut(&mut self) -> Option<&mut u32> {
        Some(&mut self.priority)
    }
}
