use super::commit::{self, compiled};
use super::compile;
use super::confirm::for_current_members;
use super::stored::running_tree;
use super::tree::Tree;
use api::types::{Configuration, FieldError};
use context::settings::RUNNING;
use model::{
    ApiRole, ApiUser, ClusterId, Collection, Node, NodeId, NodeRole, Revision, Secret, UnixMs,
};
use raft_store::{
    Bootstrap, Command, DocKey, DocumentBatch, DocumentOp, Entry, Expect, Reply, State,
};
use serde_json::{Value, json};
use std::assert_matches;
use std::collections::BTreeMap;

mod affected;
mod archive;
mod delta;
mod levels;
mod limits;
mod missing_rates;
mod mistakes;
mod references;
mod rehearsal;
mod session_warnings;
mod upgrade;

fn node(id: u64) -> Node {
    let addr = format!("10.255.0.{id}:1").parse().unwrap();
    Node {
        id: NodeId(id),
        name: format!("bng{id}"),
        role: NodeRole::Data,
        raft_addr: addr,
        lease_addr: addr,
        api_addr: addr,
    }
}

pub(crate) fn run(state: &mut State, command: Command) -> Reply {
    let revision = Revision(state.applied().0 + 1);
    let entry = Entry { at: UnixMs(1_000), client: None, trace: None, command };
    state.apply(revision, &entry).0
}

pub(crate) fn cluster() -> State {
    cluster_at(raft_store::LEVEL_SUPPORTED)
}

fn cluster_at(level: u32) -> State {
    let mut state = State::default();
    let admin = ApiUser::new("admin", Secret::new("x"), ApiRole::admin());
    let bootstrap = Bootstrap {
        level,
        cluster_id: ClusterId("c".into()),
        nodes: vec![node(1), node(2)],
        groups: vec![],
        pools: vec![],
        subscribers: vec![],
        api_users: vec![admin],
        jwt_secret: Secret::new("s"),
        cookie_key: [0; 32],
    };
    assert_eq!(run(&mut state, Command::Bootstrap(Box::new(bootstrap))), Reply::Done);
    state
}

fn tree() -> Value {
    json!({
        "groups": {
            "north": {"vrid": 52, "core_address": "10.0.0.2/24", "ac_name": "n", "services": ["dhcp"]},
            "south": {
                "vrid": 51, "core_address": "10.0.0.1/24", "ac_name": "s",
                "services": ["pppoe", "dhcp"], "preferred": ["bng2"]
            },
        },
        "pools": {"home": {
            "group": "south", "service": "pppoe", "range": "100.64.0.2-100.64.0.250",
            "prefix_len": 24, "gateway": "100.64.0.1", "rate_down": "100mbit", "lease_s": 3600,
            "nat": {"public": "203.0.113.0-203.0.113.7", "ports_per_block": 1024}
        }},
    })
}

fn dry_run(tree: &Value, state: &State) -> Result<(), Vec<FieldError>> {
    commit::dry_run(&tree.clone().into(), state)
}

fn commands(tree: &Value, state: &State) -> Vec<Command> {
    compiled(&tree.clone().into(), state).unwrap().commands
}

fn running_config(state: &State) -> Configuration {
    Configuration::check(&Value::from(&running_tree(state).unwrap())).unwrap()
}

/// Applies the tree's commands; returns the resulting running configuration.
pub(crate) fn commit(state: &mut State, tree: &Value) -> Configuration {
    let config = Configuration::check(tree).unwrap();
    for command in compile::commands(&config, &BTreeMap::new(), state).unwrap() {
        assert_eq!(run(state, command.clone()), Reply::Done, "{command:?}");
    }
    running_config(state)
}

/// Writes the running document, which holds everything except groups and pools.
pub(crate) fn write(state: &mut State, config: &Value) {
    let op = DocumentOp::Put {
        collection: Collection::Config,
        key: DocKey::Named(RUNNING.to_owned()),
        value: Tree::from(config.clone()).to_stored().embed("config", &json!({})),
        expect: Expect::Any,
    };
    let reply = run(state, Command::Documents(DocumentBatch::from(vec![op])));
    assert_matches!(reply, Reply::Documents { .. });
}

/// Applies a whole tree as a commit does.
fn commit_whole(state: &mut State, tree: &Tree) {
    let commit::Compiled { config, commands, .. } = compiled(tree, state).unwrap();
    let ops = vec![commit::running_op(state, tree, config).unwrap()];
    let reply = run(state, Command::Documents(DocumentBatch { ops, also: commands }));
    assert_matches!(reply, Reply::Documents { .. });
}

/// Starts a session in the group `south`.
fn start_session(state: &mut State, op: raft_store::SessionOp) -> model::SessionId {
    let group = state.group_by_name("south").unwrap().id;
    run(state, Command::Acquire { group, node: NodeId(1), epoch: model::Epoch(1) });
    let raft_store::OpReply::Session(session) = state.try_session_op(group, op) else {
        panic!("the session is refused");
    };
    session.id
}

/// Returns the login of subscriber `n` with these terms from RADIUS.
fn radius_login(n: u8, terms: model::Terms) -> raft_store::SessionOp {
    let authorisation =
        Some(Box::new(model::Authorisation { answer: terms.into(), ..Default::default() }));
    let up = raft_store::PppUp::new(host(n), n.into(), format!("user{n}"));
    raft_store::SessionOp::PppUp(raft_store::PppUp { authorisation, ..up })
}

fn host(n: u8) -> model::Attachment {
    let mac = model::MacAddr([2, 0, 0, 0, 0, n]);
    model::Attachment { port: model::PortId(1), vlans: model::Vlans::NONE, mac }
}

#[test]
fn groups_and_pools_round_trip_through_the_state() {
    let mut state = cluster();
    let want = Configuration::check(&tree()).unwrap();
    assert_eq!(commit(&mut state, &tree()), want);
    assert_eq!(commands(&tree(), &state), [], "an unchanged tree needs no commands");
}

#[test]
fn one_commit_moves_a_pool_and_removes_its_old_group() {
    let mut state = cluster();
    commit(&mut state, &tree());
    let numbers: Vec<_> = state.groups().map(|g| (g.name.clone(), g.id)).collect();
    let mut next = tree();
    next["groups"]["north"]["services"] = json!(["pppoe"]);
    next["pools"]["home"]["group"] = json!("north");
    next["groups"].as_object_mut().unwrap().remove("south");
    let running_config = commit(&mut state, &next);
    assert_eq!(running_config, Configuration::check(&next).unwrap());
    let north = state.group_by_name("north").unwrap().id;
    assert!(numbers.contains(&("north".into(), north)), "a group keeps its number");
}

#[test]
fn a_dry_run_reports_unknown_members() {
    let mut state = cluster();
    commit(&mut state, &tree());
    assert_eq!(dry_run(&tree(), &state), Ok(()));
    let mut unknown = tree();
    unknown["groups"]["south"]["preferred"] = json!(["bng1", "bng9"]);
    let errors = dry_run(&unknown, &state).unwrap_err();
    assert_eq!(errors[0].path, "groups.south.preferred[1]");
}

#[test]
fn no_node_is_given_the_address_of_another_member() {
    let state = cluster();
    let with = |address: &str| {
        let eth3 = json!({"addresses": ["192.0.2.5/24", address]});
        json!({"nodes": {"bng1": {"interfaces": {"eth3": eth3}}}})
    };
    assert_eq!(dry_run(&with("10.255.0.1/24"), &state), Ok(()));
    let errors = dry_run(&with("10.255.0.2/24"), &state).unwrap_err();
    assert_eq!(errors[0].path, "nodes.bng1.interfaces.eth3.addresses[1]");
}

#[test]
fn a_pool_must_not_newly_contain_a_member_address() {
    let mut state = cluster();
    let mut tree = tree();
    let home = &mut tree["pools"]["home"];
    home["range"] = json!("10.255.0.100-10.255.0.200");
    home["gateway"] = json!("10.255.0.254");
    let errors = dry_run(&tree, &state).unwrap_err();
    let want = "its network contains 10.255.0.1, the address of member \"bng1\"";
    assert_eq!((errors[0].path.as_str(), errors[0].message.as_str()), ("pools.home", want));
    assert_eq!(errors.len(), 2, "{errors:?}");
    commit(&mut state, &tree);
    tree["pools"]["home"]["lease_s"] = json!(7200);
    assert_eq!(dry_run(&tree, &state), Ok(()));
}

#[test]
fn a_rollback_drops_the_settings_of_removed_members() {
    let mut state = cluster();
    let mut before = tree();
    let eth3 = |addresses: Value| json!({"interfaces": {"eth3": {"addresses": addresses}}});
    before["nodes"] = json!({
        "bng1": eth3(json!(["192.0.2.5/24", "10.255.0.2/24"])), "bng2": eth3(json!(["192.0.2.6/24"])),
    });
    let mut want = tree();
    want["nodes"] = json!({
        "bng1": eth3(json!(["192.0.2.5/24"])), "bng2": eth3(json!(["192.0.2.6/24"])),
    });
    let before = Tree::from(before);
    let adapted = Value::from(&for_current_members(&before, &state).unwrap());
    assert_eq!(Configuration::check(&adapted), Configuration::check(&want));

    assert_eq!(run(&mut state, Command::RemoveNode(NodeId(2))), Reply::Done);
    let adapted = Value::from(&for_current_members(&before, &state).unwrap());
    assert_eq!(adapted["nodes"].as_object().unwrap().len(), 1);
    assert_eq!(dry_run(&adapted, &state), Ok(()));
}

#[test]
fn the_running_configuration_joins_document_and_state() {
    let mut state = cluster();
    commit(&mut state, &tree());
    assert_eq!(running_config(&state).pppoe.lcp_echo_interval, 30, "defaults before any commit");
    write(&mut state, &json!({"pppoe": {"lcp_echo_interval": 10}}));
    let running = running_config(&state);
    assert_eq!((running.pppoe.lcp_echo_interval, running.pools.len()), (10, 1));
}

#[test]
fn a_restored_pool_has_its_former_position_and_a_new_one_the_last() {
    let mut state = cluster();
    commit(&mut state, &tree());
    let home = state.pool("home").unwrap().clone();
    let other = model::Pool { name: "another".into(), ..home.clone() };
    assert_eq!(super::pool_order::of(&other, &state), 1);
    let remove = Command::RemovePool("home".into());
    let ops = Vec::from_iter(super::pool_order::remember(std::slice::from_ref(&remove), &state));
    run(&mut state, Command::Documents(DocumentBatch { ops, also: vec![remove] }));
    assert!(state.pool("home").is_none());
    assert_eq!([&home, &other].map(|pool| super::pool_order::of(pool, &state)), [0, 1]);
}
