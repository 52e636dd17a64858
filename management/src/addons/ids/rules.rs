//! Searches the operator's own rules and this node's downloaded ones.

use super::{alerts, paged};
use crate::scan;
use api::types::ids::{IdsRule, IdsRuleList, RuleHeader, RuleQuery};
use context::NodeContext;
use context::settings::running;
use raft_store::State;
use services::rules_file;
use std::io::{BufRead as _, BufReader};

/// Returns a page of the rules that match, each with the number of its stored alerts.
fn find(state: &State, node: &str, query: &RuleQuery) -> IdsRuleList {
    let settings = running(state);
    let config = &settings.config.ids;
    let needle = query.q.as_ref().map(|text| text.to_lowercase());

    let sets = config
        .rulesets
        .iter()
        .filter(|(name, _)| query.ruleset_id.as_ref().is_none_or(|wanted| wanted == *name));
    let lines = sets.flat_map(|(name, set)| {
        // A set without a URL has only the operator's own rules, even if an earlier download is still on disk.
        let file = if set.source_url.is_empty() {
            None
        } else {
            std::fs::File::open(rules_file(node, name)).ok()
        };
        let downloaded =
            file.into_iter().flat_map(|file| BufReader::new(file).lines().map_while(Result::ok));
        set.rules.iter().cloned().chain(downloaded).map(move |line| (name, set.enabled, line))
    });

    let matching = lines.filter_map(|(name, is_loaded, line)| {
        let header = RuleHeader::parse(&line)?;
        if query.sid.is_some_and(|sid| sid != header.sid) {
            return None;
        }
        let change = config.override_of(header.sid);
        let enabled = is_loaded && change.enabled;
        if query.enabled == Some(true) && !enabled {
            return None;
        }
        if let Some(text) = &needle
            && !line.to_lowercase().contains(text)
        {
            return None;
        }
        let sid = header.sid;
        let msg = header.msg.to_owned();
        Some(IdsRule {
            sid,
            ruleset_id: name.clone(),
            msg,
            rule_text: line,
            enabled,
            action_override: change.action,
            ..IdsRule::default()
        })
    });
    let (total, mut rules) = paged(matching, query.offset, query.limit);

    for alert in alerts(state) {
        for rule in rules.iter_mut().filter(|rule| rule.sid == alert.signature_id) {
            rule.hit_count += 1;
            rule.last_hit = rule.last_hit.max(Some(alert.at));
        }
    }
    IdsRuleList { total, rules }
}

/// Returns a page of the rules that match.
///
/// # Errors
/// The node is stopping.
pub async fn search(context: &NodeContext, query: RuleQuery) -> Result<IdsRuleList, String> {
    let (state, node) = (context.store.state(), context.config.name.clone());
    scan(move || find(&state, &node, &query)).await.map_err(|error| error.to_string())
}
