//! The packet filter of the configuration on its way to the kernel, and changes of single parts of it.

use super::commit::Compiled;
use super::store::demanded;
use super::stored;
use super::{Amendment, ConfigStore};
use crate::audit::Who;
use crate::caller::Meta;
use api::ApiError;
use api::types::FieldError;
use api::types::firewall::{ById, FirewallConfig};
use gateway::kernel::geoip;
use gateway::peer::NodeContext;
use gateway::settings;
use gateway::settings::RUNNING;
use gateway::settings::cluster_access;
use imbl::ordmap::DiffItem;
use model::firewall::Firewall;
use raft_store::State;
use serde::Serialize;
use std::sync::{Mutex, PoisonError};

/// What the kernel of this node would refuse; nothing on a witness.
pub(super) async fn refused_by_kernel(
    local: &NodeContext,
    state: &State,
    compiled: &Compiled,
) -> Vec<FieldError> {
    let Some(plane) = &local.dataplane else { return Vec::new() };
    // The kernel has taken them before.
    let (wanted, running) = (&compiled.config.firewall, settings::running(state));
    if *wanted == running.config.firewall {
        return Vec::new();
    }
    let is_same_file = wanted.countries_file == running.config.firewall.countries_file;
    let new = if is_same_file { &compiled.new_firewall } else { wanted };
    // What is wrong with the words was told before, and rules are taken or refused one by one.
    let Some(firewall) = new.plan().ok().filter(|firewall| !firewall.is_empty()) else {
        return Vec::new();
    };
    let checked = async {
        known_countries(&firewall, wanted.countries_file()).await?;
        plane.check_firewall(&firewall, &cluster_access(state)).await.map_err(|e| e.to_string())
    };
    checked.await.err().map(|why| FieldError::new("firewall", why)).into_iter().collect()
}

/// Refuses rules about a country of which this node knows no address.
async fn known_countries(firewall: &Firewall, file: &str) -> Result<(), String> {
    for country in firewall.countries() {
        if !geoip::open(file).await?.knows(country) {
            return Err(format!(
                "{file} has no address in {country}: is that its code in ISO 3166?"
            ));
        }
    }
    Ok(())
}

/// The places where two packet filters differ.
fn amendments(before: &FirewallConfig, after: &FirewallConfig) -> Result<Vec<Amendment>, ApiError> {
    let mut all = Vec::new();
    if before.block_logging != after.block_logging {
        all.push(Amendment::put(&["firewall", "block_logging"], &after.block_logging)?);
    }
    if before.max_states != after.max_states {
        let keys = ["firewall", "max_states"];
        let put = |most| Amendment::put(&keys, &most);
        all.push(after.max_states.map_or_else(|| Ok(Amendment::remove(&keys)), put)?);
    }
    items("rules", &before.rules, &after.rules, &mut all)?;
    items("nat", &before.nat, &after.nat, &mut all)?;
    items("aliases", &before.aliases, &after.aliases, &mut all)?;
    items("schedules", &before.schedules, &after.schedules, &mut all)?;
    Ok(all)
}

fn items<T: PartialEq + Serialize>(
    kind: &str,
    before: &ById<T>,
    after: &ById<T>,
    all: &mut Vec<Amendment>,
) -> Result<(), ApiError> {
    for item in before.diff(after) {
        all.push(match item {
            DiffItem::Remove(id, _) => Amendment::remove(&["firewall", kind, id]),
            DiffItem::Add(id, item) | DiffItem::Update { new: (id, item), .. } => {
                Amendment::put(&["firewall", kind, id], item)?
            }
        });
    }
    Ok(())
}

impl ConfigStore {
    /// Changes the packet filter that runs; what changes nothing makes no version.
    ///
    /// # Errors
    /// As [`ConfigStore::amend`], and what `edit` refuses.
    pub async fn change_firewall<T: Send>(
        &self,
        what: &str,
        who: &Who,
        edit: impl Fn(&mut FirewallConfig) -> Result<T, ApiError> + Send + Sync,
    ) -> Result<(T, Meta), ApiError> {
        let answer = Mutex::new(None);
        let plan = |state: &State| {
            let running = settings::running(state);
            let before = &running.config.firewall;
            let mut after = before.clone();
            let told = edit(&mut after)?;
            *answer.lock().unwrap_or_else(PoisonError::into_inner) = Some(told);
            amendments(before, &after)
        };
        let state = self.fresh().await?;
        let planned = plan(&state)?;
        let meta = if planned.is_empty() {
            demanded(&state, RUNNING, who)?;
            stored::unchanged(&state)
        } else {
            self.amend_on(state, Some(planned), what, who, &plan).await?.1
        };
        let answer = answer.into_inner().unwrap_or_else(PoisonError::into_inner);
        answer
            .map(|answer| (answer, meta))
            .ok_or_else(|| settings::unreadable("no change was planned"))
    }
}
