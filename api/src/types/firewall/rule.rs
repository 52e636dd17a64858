//! Filter rules as API resources.

use super::resource::{Item, RuleStatus, created_at, flat_or_nested, ports, replace, replace_text};
use super::{ById, FirewallConfig, IpVersion, RuleAction, RuleConfig, RuleDirection, RuleProtocol};
use crate::error::ApiError;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A filter rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Rule {
    /// Unique ID.
    pub id: String,
    /// Evaluation order; lower values come first, then older rules.
    pub priority: u32,
    /// Action for matching packets.
    pub action: RuleAction,
    /// Direction of the packet relative to the interface.
    pub direction: RuleDirection,
    /// `access`, `port1`, `core` or a Linux interface; any if absent.
    pub interface: Option<String>,
    /// IP version.
    pub ip_version: IpVersion,
    /// IP protocol.
    pub protocol: RuleProtocol,
    /// Source and destination.
    pub rule_match: RuleMatch,
    /// State tracking.
    pub state_options: StateOptions,
    /// Whether matching packets are logged.
    pub log: bool,
    /// Whether a match stops evaluation.
    pub quick: bool,
    /// Free-text description.
    pub label: String,
    /// Schedule during which the rule applies.
    pub schedule_id: Option<String>,
    /// Rule status.
    pub status: RuleStatus,
    /// Creation time (Unix seconds); absent if an operator chose the ID.
    pub created_at: Option<u64>,
}

/// Source and destination that a rule matches.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RuleMatch {
    /// Source: `any`, an address, a network or an alias.
    pub src_addr: String,
    /// Source port, range or alias; any if absent.
    pub src_port: Option<String>,
    /// Destination, like `src_addr`, or `self` for the node itself.
    pub dst_addr: String,
    /// Destination port, range or alias; any if absent.
    pub dst_port: Option<String>,
}

/// State tracking options of a rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StateOptions {
    /// `keep_state` for rules that pass, `none` for the others.
    pub tracking: StateTracking,
}

/// State tracking mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum StateTracking {
    /// Replies to an accepted flow are accepted too.
    KeepState,
    /// No state is kept.
    None,
}

/// Creates or updates a filter rule. Absent fields are unchanged or take their defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RuleRequest {
    /// Action for matching packets; required on creation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub action: Option<RuleAction>,
    /// Direction of the packet relative to the interface.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub direction: Option<RuleDirection>,
    /// `access`, `port1`, `core` or a Linux interface; empty for any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub interface: Option<String>,
    /// IP version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ip_version: Option<IpVersion>,
    /// IP protocol.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub protocol: Option<RuleProtocol>,
    /// Source and destination; an alternative to the eight `src_*` and `dst_*` fields.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule_match: Option<RuleMatchRequest>,
    /// Source: `any`, an address, a network or an alias.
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
    /// Destination, like `src_addr`, or `self` for the node itself.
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
    /// Evaluation order; lower values come first. A new rule goes last by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub priority: Option<u32>,
    /// Log matching packets.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log: Option<bool>,
    /// Stop evaluation on a match.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quick: Option<bool>,
    /// Free-text description.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// Accepted for compatibility: pass rules always keep state and block rules never do.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state_tracking: Option<StateTracking>,
    /// Rule status.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<RuleStatus>,
    /// Schedule during which the rule applies; empty for always.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schedule_id: Option<String>,
}

/// Source and destination that a rule matches.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RuleMatchRequest {
    /// Source: `any`, an address, a network or an alias.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub src_addr: Option<String>,
    /// Source port, range or alias; empty for any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub src_port: Option<String>,
    /// Destination, like `src_addr`, or `self` for the node itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dst_addr: Option<String>,
    /// Destination port, range or alias; empty for any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dst_port: Option<String>,
}

impl RuleRequest {
    /// Returns the source and destination from the flat or the nested fields.
    fn endpoints(&self) -> Result<RuleMatchRequest, ApiError> {
        let flat = self.clone();
        let flat = RuleMatchRequest {
            src_addr: flat.src_addr,
            src_port: ports("src_port", flat.src_port, self.src_port_start, self.src_port_end)?,
            dst_addr: flat.dst_addr,
            dst_port: ports("dst_port", flat.dst_port, self.dst_port_start, self.dst_port_end)?,
        };
        flat_or_nested("rule_match", flat, self.rule_match.as_ref())
    }
}

impl Item for RuleConfig {
    type Request = RuleRequest;
    type View = Rule;
    const WHAT: &'static str = "rule";

    fn all(config: &FirewallConfig) -> &ById<Self> {
        &config.rules
    }

    fn all_mut(config: &mut FirewallConfig) -> &mut ById<Self> {
        &mut config.rules
    }

    fn create(request: &RuleRequest) -> Result<Self, ApiError> {
        let action = request.action.ok_or_else(|| ApiError::invalid("action", "is missing"))?;
        Ok(Self::new(action))
    }

    fn apply(&mut self, request: RuleRequest) -> Result<(), ApiError> {
        let endpoints = request.endpoints()?;
        replace(&mut self.action, request.action);
        let passes = self.action == RuleAction::Pass;
        if passes && request.state_tracking == Some(StateTracking::None) {
            let why = "must be keep_state for a pass rule: replies are always accepted";
            return Err(ApiError::invalid("state_tracking", why));
        }
        replace(&mut self.direction, request.direction);
        replace_text(&mut self.interface, request.interface);
        replace(&mut self.ip_version, request.ip_version);
        replace(&mut self.protocol, request.protocol);
        replace(&mut self.src_addr, endpoints.src_addr);
        replace_text(&mut self.src_port, endpoints.src_port);
        replace(&mut self.dst_addr, endpoints.dst_addr);
        replace_text(&mut self.dst_port, endpoints.dst_port);
        replace(&mut self.priority, request.priority);
        replace(&mut self.log, request.log);
        replace(&mut self.quick, request.quick);
        replace(&mut self.label, request.label);
        replace(&mut self.enabled, request.status.map(|status| status == RuleStatus::Active));
        replace_text(&mut self.schedule, request.schedule_id);
        Ok(())
    }

    fn view(&self, id: &str) -> Rule {
        let rule = self.clone();
        let tracking = match rule.action {
            RuleAction::Pass => StateTracking::KeepState,
            RuleAction::Block | RuleAction::BlockDrop | RuleAction::BlockReturn => {
                StateTracking::None
            }
        };
        Rule {
            id: id.to_owned(),
            priority: rule.priority,
            action: rule.action,
            direction: rule.direction,
            interface: rule.interface,
            ip_version: rule.ip_version,
            protocol: rule.protocol,
            rule_match: RuleMatch {
                src_addr: rule.src_addr,
                src_port: rule.src_port,
                dst_addr: rule.dst_addr,
                dst_port: rule.dst_port,
            },
            state_options: StateOptions { tracking },
            log: rule.log,
            quick: rule.quick,
            label: rule.label,
            schedule_id: rule.schedule,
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
