//! NAT rules as API resources.

use super::resource::{Item, RuleStatus, created_at, flat_or_nested, ports, replace, replace_text};
use super::{ById, FirewallConfig, NatRuleConfig, NatType, RuleProtocol};
use crate::error::ApiError;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A NAT rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NatItem {
    /// Unique ID.
    pub id: String,
    /// Evaluation order; lower values come first, then older rules.
    pub priority: u32,
    /// Type of translation.
    pub nat_type: NatType,
    /// Ingress or egress interface, depending on the type.
    pub interface: String,
    /// IP protocol.
    pub protocol: RuleProtocol,
    /// Source before translation.
    pub src_addr: String,
    /// Source port, range or alias; any if absent.
    pub src_port: Option<String>,
    /// Destination before translation.
    pub dst_addr: String,
    /// Destination port, range or alias; any if absent.
    pub dst_port: Option<String>,
    /// Translated address and port.
    pub redirect: NatRedirect,
    /// Free-text description.
    pub label: String,
    /// Rule status.
    pub status: RuleStatus,
    /// Creation time (Unix seconds); absent if an operator chose the ID.
    pub created_at: Option<u64>,
}

/// Translated address and port of a NAT rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NatRedirect {
    /// Translated address; absent for `masquerade`.
    pub address: Option<String>,
    /// Translated port, or port range for `snat`; unchanged if absent.
    pub port: Option<String>,
}

/// Requested translated address and port.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct NatRedirectRequest {
    /// Translated address; empty for none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// Translated port, or port range for `snat`; empty to leave ports untranslated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub port: Option<String>,
}

/// Creates or updates a NAT rule. Absent fields are unchanged or take their defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct NatRequest {
    /// Type of translation; required on creation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nat_type: Option<NatType>,
    /// Ingress or egress interface, depending on the type; default `core`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub interface: Option<String>,
    /// IP protocol.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub protocol: Option<RuleProtocol>,
    /// Source before translation: `any`, an address, a network, or an alias.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub src_addr: Option<String>,
    /// Source port, range or alias; empty for any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub src_port: Option<String>,
    /// First source port; an alternative to `src_port`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub src_port_start: Option<u16>,
    /// Last source port of a range.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub src_port_end: Option<u16>,
    /// Destination before translation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dst_addr: Option<String>,
    /// Destination port, range or alias; empty for any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dst_port: Option<String>,
    /// First destination port; an alternative to `dst_port`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dst_port_start: Option<u16>,
    /// Last destination port of a range.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dst_port_end: Option<u16>,
    /// Translated address and port; an alternative to the three `redirect_*` fields.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub redirect: Option<NatRedirectRequest>,
    /// Translated address; empty for none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub redirect_addr: Option<String>,
    /// Translated port; for `snat`, the first of a range.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub redirect_port_start: Option<u16>,
    /// Last translated port of a range.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub redirect_port_end: Option<u16>,
    /// Evaluation order; lower values come first. A new rule goes last by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub priority: Option<u32>,
    /// Free-text description.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// Rule status.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<RuleStatus>,
}

impl NatRequest {
    /// Returns the translated address and port from the flat or the nested fields.
    fn target(&self) -> Result<NatRedirectRequest, ApiError> {
        let flat = NatRedirectRequest {
            address: self.redirect_addr.clone(),
            port: ports("redirect_port", None, self.redirect_port_start, self.redirect_port_end)?,
        };
        flat_or_nested("redirect", flat, self.redirect.as_ref())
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

    fn create(request: &NatRequest) -> Result<Self, ApiError> {
        let kind = request.nat_type.ok_or_else(|| ApiError::invalid("nat_type", "is missing"))?;
        Ok(Self::new(kind))
    }

    fn apply(&mut self, request: NatRequest) -> Result<(), ApiError> {
        let target = request.target()?;
        let source_port =
            ports("src_port", request.src_port, request.src_port_start, request.src_port_end)?;
        let destination_port =
            ports("dst_port", request.dst_port, request.dst_port_start, request.dst_port_end)?;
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
