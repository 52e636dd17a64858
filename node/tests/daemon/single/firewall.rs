//! Direct firewall rule changes: interaction with the candidate, and retries.

use crate::single::config::Node;
use crate::support::call::{admin_caller, linearizable};
use api::ApiError;
use api::types::firewall::{Rule, RuleAction, RuleRequest};
use management::auth::caller::Caller;
use serde_json::json;
use server::http::extract::{Body, NoQuery, PathArg};
use server::operations::firewall::{create_rule, delete_rule, list_rules, show_system_rules};

fn block(dst_port: &str) -> RuleRequest {
    let (action, protocol) = (json!("block"), json!("tcp"));
    serde_json::from_value(json!({ "action": action, "protocol": protocol, "dst_port": dst_port }))
        .unwrap()
}

async fn add(node: &Node, request: RuleRequest, caller: Caller) -> Result<Rule, ApiError> {
    create_rule(caller, node.site.api(), Body(request)).await.map(|(_, created)| created.0)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_direct_change_takes_effect_without_committing_the_candidate() {
    let node = Node::start().await;
    node.set("firewall.rules.later", json!({ "action": "pass" })).await;
    let rule = add(&node, block("25"), admin_caller()).await.unwrap();
    let running = node.running().await;
    assert_eq!(running["firewall"]["rules"][&rule.id]["dst_port"], "25");
    assert_eq!(running["firewall"]["rules"].get("later"), None, "the candidate is not committed");
    let compare = node.compare().await;
    assert_eq!(compare.text, "+ firewall.rules.later.action \"pass\"\n", "and does not undo it");
    node.commit(None).await.unwrap();
    let rules = list_rules(node.site.api(), linearizable(NoQuery {})).await.unwrap().0.rules;
    assert!(["later", &rule.id].iter().all(|id| rules.iter().any(|rule| rule.id == *id)));

    // A direct change overrides the candidate's change to the same object.
    node.set("firewall.rules.later.log", json!(true)).await;
    delete_rule(admin_caller(), node.site.api(), PathArg("later".into())).await.unwrap();
    assert_eq!(node.running().await["firewall"]["rules"].get("later"), None);
    assert_eq!(node.compare().await.count, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_request_is_done_once_and_a_refused_one_not_at_all() {
    let node = Node::start().await;
    let caller = Caller { idempotency_key: Some("k1".into()), ..admin_caller() };
    let first = add(&node, block("25"), caller.clone()).await.unwrap();
    let before = node.history().await.count;
    assert_eq!(add(&node, block("25"), caller).await.unwrap(), first);
    assert_eq!(node.history().await.count, before, "a retry creates no version");
    let refused =
        add(&node, RuleRequest { action: Some(RuleAction::Pass), ..block("smtp") }, admin_caller());
    let Err(ApiError::Invalid { errors }) = refused.await else { panic!("there is no such alias") };
    assert!(errors[0].path.ends_with(".dst_port"), "{errors:?}");
    assert_eq!(node.history().await.count, before);
    let lines = show_system_rules(node.site.api(), linearizable(NoQuery {})).await.unwrap().0.lines;
    assert!(lines.iter().any(|line| line.contains("ct state established,related accept")));
}
