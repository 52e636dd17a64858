//! Service plans as they apply now.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A plan and its use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PlanInfo {
    /// Name.
    pub name: String,
    /// Download rate in effect, in bits per second; 0 is unlimited, null is the pool's.
    pub rate_down: Option<u64>,
    /// Upload rate in effect.
    pub rate_up: Option<u64>,
    /// Number of sessions that have it.
    pub sessions: usize,
    /// Number of those that have used up their quota.
    pub over_quota: usize,
    /// Number of those in the walled garden.
    pub restricted: usize,
}

/// All plans, sorted by name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PlanList {
    /// The plans.
    pub plans: Vec<PlanInfo>,
    /// Number of entries.
    pub count: usize,
}
