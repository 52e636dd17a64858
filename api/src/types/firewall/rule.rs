use super::resource::{Item, RuleStatus, created_at, one_form, ports, replace, replace_text};
use super::{ById, FirewallConfig, IpVersion, RuleAction, RuleConfig, RuleDirection, RuleProtocol};
use crate::error::ApiError;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A filter rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Rule {
    /// Its id.
    pub id: String,
    /// Rules with a lower one come first, and among equals the older ones.
    pub priority: u32,
    /// What becomes of a packet.
    pub action: RuleAction,
    /// On which side of the interface the packet is seen.
    pub direction: RuleDirection,
    /// `access`, `port1`, `core` or a Linux interface; any when absent.
    pub interface: Option<String>,
    /// IP version.
    pub ip_version: IpVersion,
    /// What the packet carries.
    pub protocol: RuleProtocol,
    /// Where it comes from and where it goes.
    pub rule_match: RuleMatch,
    /// What is remembered of a flow.
    pub state_options: StateOptions,
    /// Whether it logs what it matches.
    pub log: bool,
    /// Whether it decides at once.
    pub quick: bool,
    /// Words about it.
    pub label: String,
    /// The schedule by which it is in force.
    pub schedule_id: Option<String>,
    /// Whether it is in force.
    pub status: RuleStatus,
    /// When it was made, in seconds since 1970; absent for an id that an operator chose.
    pub created_at: Option<u64>,
}

/// Both ends of what a rule matches.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RuleMatch {
    /// `any`, an address, a network, or an alias.
    pub src_addr: String,
    /// A port, a range, or an alias; any when absent.
    pub src_port: Option<String>,
    /// As `src_addr`, or `self` for the node itself.
    pub dst_addr: String,
    /// As `src_port`.
    pub dst_port: Option<String>,
}

/// What a rule remembers of a flow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StateOptions {
    /// `keep_state` for rules that pass, `none` for the others.
    pub tracking: StateTracking,
}

/// Whether answers pass with the flow that they belong to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum StateTracking {
    /// They do.
    KeepState,
    /// There are none.
    None,
}

/// A new filter rule, or what is to change of one. What is left off stays, or is the default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RuleRequest {
    /// What becomes of a packet; a new rule needs it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub action: Option<RuleAction>,
    /// On which side of the interface the packet is seen.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub direction: Option<RuleDirection>,
    /// `access`, `port1`, `core` or a Linux interface; empty for any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub interface: Option<String>,
    /// IP version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ip_version: Option<IpVersion>,
    /// What the packet carries.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub protocol: Option<RuleProtocol>,
    /// Both ends, instead of the eight fields below.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule_match: Option<RuleMatchRequest>,
    /// `any`, an address, a network, or an alias.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub src_addr: Option<String>,
    /// A port, a range, or an alias; empty for any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub src_port: Option<String>,
    /// Instead of `src_port`: the lowest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub src_port_start: Option<u16>,
    /// The highest, if there is more than one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub src_port_end: Option<u16>,
    /// As `src_addr`, or `self` for the node itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dst_addr: Option<String>,
    /// As `src_port`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dst_port: Option<String>,
    /// As `src_port_start`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dst_port_start: Option<u16>,
    /// As `src_port_end`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dst_port_end: Option<u16>,
    /// Rules with a lower one come first; a new rule comes last.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub priority: Option<u32>,
    /// Log what it matches.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log: Option<bool>,
    /// Decide at once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quick: Option<bool>,
    /// Words about it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// Says nothing new: a rule that passes keeps state, and one that blocks has none to keep.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state_tracking: Option<StateTracking>,
    /// Whether it is in force.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<RuleStatus>,
    /// The schedule by which it is in force; empty for always.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schedule_id: Option<String>,
}

/// Both ends of what a rule matches.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RuleMatchRequest {
    /// `any`, an address, a network, or an alias.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub src_addr: Option<String>,
    /// A port, a range, or an alias; empty for any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub src_port: Option<String>,
    /// As `src_addr`, or `self` for the node itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dst_addr: Option<String>,
    /// As `src_port`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dst_port: Option<String>,
}

impl RuleRequest {
    /// Both ends, from whichever form.
    fn ends(&self) -> Result<RuleMatchRequest, ApiError> {
        let flat = self.clone();
        let flat = RuleMatchRequest {
            src_addr: flat.src_addr,
            src_port: ports("src_port", flat.src_port, self.src_port_start, self.src_port_end)?,
            dst_addr: flat.dst_addr,
            dst_port: ports("dst_port", flat.dst_port, self.dst_port_start, self.dst_port_end)?,
        };
        one_form("rule_match", flat, self.rule_match.as_ref())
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

    fn begin(request: &RuleRequest) -> Result<Self, ApiError> {
        let action = request.action.ok_or_else(|| ApiError::invalid("action", "is missing"))?;
        Ok(Self::new(action))
    }

    fn take(&mut self, request: RuleRequest) -> Result<(), ApiError> {
        let ends = request.ends()?;
        replace(&mut self.action, request.action);
        let passes = self.action == RuleAction::Pass;
        if passes && request.state_tracking == Some(StateTracking::None) {
            let why = "is keep_state for a rule that passes: its answers pass too";
            return Err(ApiError::invalid("state_tracking", why));
        }
        replace(&mut self.direction, request.direction);
        replace_text(&mut self.interface, request.interface);
        replace(&mut self.ip_version, request.ip_version);
        replace(&mut self.protocol, request.protocol);
        replace(&mut self.src_addr, ends.src_addr);
        replace_text(&mut self.src_port, ends.src_port);
        replace(&mut self.dst_addr, ends.dst_addr);
        replace_text(&mut self.dst_port, ends.dst_port);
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
