//! Checks that no other firewall on the host drops subscribers' packets, or those for the node's own services.
//!
//! Probes decide whether there is a problem. The host's rules are read only after a probe was dropped, to name the cause.

mod advice;
mod paths;

use context::NodeContext;
use dataplane::host::firewall::ForeignChains;
use dataplane::{Dataplane, DataplaneError, FirewallProbe, ProbeOutcome};
use paths::{Function, Path};
use status::problem::CheckResult;

/// The results for forwarding, and those for the node's own services.
pub(super) struct Results {
    pub(super) forwarding: Vec<CheckResult>,
    pub(super) services: Vec<CheckResult>,
}

pub(super) async fn check(context: &NodeContext, dataplane: &Dataplane) -> Results {
    let why = match test(context, dataplane).await {
        Ok(Some(results)) => return results,
        Ok(None) => "the node is still starting".to_owned(),
        Err(error) => error.to_string(),
    };
    let unknown = CheckResult::Unknown(format!("the host's firewall is not tested: {why}"));
    Results { forwarding: vec![unknown], services: Vec::new() }
}

/// Returns `None` while Tandem's rules are those of the previous process, which may drop the probes.
async fn test(
    context: &NodeContext,
    dataplane: &Dataplane,
) -> Result<Option<Results>, DataplaneError> {
    let Some(services) = dataplane.services() else { return Ok(None) };
    let mut paths = paths::all(context, &services).await?;
    let outcomes = probe(dataplane, &paths).await?;
    let is_forwarding_tested = paths.iter().zip(&outcomes).any(|(path, outcome)| {
        path.function == Function::Forwarding && *outcome != ProbeOutcome::Inconclusive
    });
    let all = paths.clone();

    keep_dropped(&mut paths, &outcomes);
    let mut chains = ForeignChains::default();
    if !paths.is_empty() {
        chains = ForeignChains::read().await?;
        // An operator may open a service to a few hosts only, which is no fault.
        if paths.iter().any(|path| path.function.has_unknown_clients()) {
            let networks = chains.named_networks().await?;
            for path in paths.iter_mut().filter(|path| path.function.has_unknown_clients()) {
                path.add_sources(&networks);
            }
        }
        // A probe may also have met a rate limit, or a firewall that was being reloaded.
        let outcomes = probe(dataplane, &paths).await?;
        keep_dropped(&mut paths, &outcomes);
    }

    let mut forwarding = advice::forwarding(context, &all, &paths, &chains);
    if forwarding.is_empty() && is_forwarding_tested {
        let note = "subscribers' packets pass the host's firewall";
        forwarding.push(CheckResult::Good(note.to_owned()));
    } else if forwarding.is_empty() && all.iter().any(|path| path.pool.is_some()) {
        let why = "forwarding is not tested, since its probes have no route or no link";
        forwarding.push(CheckResult::Unknown(why.to_owned()));
    }
    Ok(Some(Results { forwarding, services: advice::services(context, &paths, &chains) }))
}

/// Returns the outcome of each path. A path is open if any of its probes passes.
async fn probe(dataplane: &Dataplane, paths: &[Path]) -> Result<Vec<ProbeOutcome>, DataplaneError> {
    let probes: Vec<FirewallProbe> = paths.iter().flat_map(|path| path.probes.clone()).collect();
    let mut of_probes = dataplane.probe_firewalls(&probes).await?.into_iter();
    let mut of_paths = Vec::new();
    for path in paths {
        let outcomes: Vec<ProbeOutcome> = of_probes.by_ref().take(path.probes.len()).collect();
        of_paths.push(if outcomes.contains(&ProbeOutcome::Passed) {
            ProbeOutcome::Passed
        } else if outcomes.contains(&ProbeOutcome::Dropped) {
            ProbeOutcome::Dropped
        } else {
            ProbeOutcome::Inconclusive
        });
    }
    Ok(of_paths)
}

fn keep_dropped(paths: &mut Vec<Path>, outcomes: &[ProbeOutcome]) {
    let mut outcomes = outcomes.iter();
    paths.retain(|_| outcomes.next() == Some(&ProbeOutcome::Dropped));
}
