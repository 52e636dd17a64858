use super::super::traps::tests::takeover;
use super::*;
use crate::monitoring::samples::QuorumSample;
use api::types::problem::HealthCheck;
use api::types::radius::RadiusServerStatus;
use dataplane::PortCounters;
use model::{Epoch, GroupId, Ipv6Use};
use raft_store::{Ipv6Usage, NatUsage, PoolUsage};
use std::collections::BTreeMap;

const MIB: &str = include_str!("../../../../../deploy/snmp/TANDEM-MIB.txt");
const TEMPLATES: [&str; 2] = [
    include_str!("../../../../../deploy/snmp/zabbix.yaml"),
    include_str!("../../../../../deploy/snmp/librenms/os_discovery/tandem.yaml"),
];

/// An assignment in the MIB file.
struct Definition {
    name: &'static str,
    /// The words between its name and `::=`.
    words: Vec<&'static str>,
}

impl Definition {
    fn after(&self, keyword: &str) -> impl Iterator<Item = &'static str> {
        self.words.iter().copied().skip_while(move |word| *word != keyword).skip(1)
    }
}

fn mib() -> Mib {
    Mib(services::snmpd::mib_root(&api::types::config::SnmpConfig::default()))
}

fn definitions() -> BTreeMap<Oid, Definition> {
    let mut oids = BTreeMap::from([("enterprises", Oid::new(&[1, 3, 6, 1, 4, 1]))]);
    let mut all = BTreeMap::new();
    let mut blocks =
        Vec::from_iter(MIB.split("\n\n").filter_map(|block| block.split_once("::= {")));
    // The module's identity must come first in the file, and so precedes its parent.
    blocks.swap(0, 1);
    for (head, place) in blocks {
        let (mut words, mut place) = (head.split_whitespace(), place.split_whitespace());
        let parent = &oids[place.next().unwrap()];
        let oid = parent.join(&Vec::from_iter(place.map_while(|arc| arc.parse().ok())));
        let name = words.next().unwrap();
        oids.insert(name, oid.clone());
        all.insert(oid, Definition { name, words: words.collect() });
    }
    all
}

/// Returns a variable's name in the MIB file and its value, after checking its type against the file.
fn describe(all: &BTreeMap<Oid, Definition>, oid: &Oid, value: &Value) -> (&'static str, String) {
    let definition = &all[&Oid::new(oid.arcs().split_last().unwrap().1)];
    let text = match (definition.after("SYNTAX").next().unwrap(), value) {
        ("Gauge32", Value::Gauge32(number)) => number.to_string(),
        ("TruthValue", Value::Integer(number @ (1 | 2))) => (*number == 1).to_string(),
        ("SnmpAdminString", Value::OctetString(text)) => String::from_utf8(text.clone()).unwrap(),
        ("INTEGER", Value::Integer(number)) => {
            let number = format!("({number})");
            definition.after("{").find_map(|word| word.split_once(&number)).unwrap().0.to_owned()
        }
        other => panic!("{}: {other:?}", definition.name),
    };
    (definition.name, text)
}

fn samples() -> Samples {
    let group = |name: &str, is_active, node: &str| GroupSample {
        id: GroupId(1),
        name: name.to_owned(),
        epoch: Epoch(9),
        is_active,
        active_node: Some(node.to_owned()),
        sessions: SessionCounts { pppoe: 1, l2tp: 20, dhcp: 300, statics: 4000 },
    };
    let (purpose, address) = ("accounting".to_owned(), "192.0.2.10:1813".to_owned());
    Samples {
        node: "bng1".to_owned(),
        quorum: QuorumSample {
            term: 5,
            is_leader: false,
            has_leader: true,
            is_forwarding_without: false,
        },
        groups: vec![
            group("a", true, "bng1"),
            group("b", false, "bng2"),
            group("c", false, "bng1"),
        ],
        pools: vec![PoolSample {
            name: "home".to_owned(),
            addresses: PoolUsage { total: 250, free: 50, sessions: 190 },
            port_blocks: Some(NatUsage { blocks: 63, used: 60 }),
            prefixes: vec![Ipv6Usage {
                purpose: Ipv6Use::Address,
                total: 1 << 62,
                free: (1 << 62) - 3,
            }],
        }],
        radius: vec![RadiusServerStatus { purpose, address, up: false, untested: false }],
        problems: vec![HealthCheck::Pools.warning("It is full", "Add one.").critical_if(true)],
        ports: vec![PortCounters {
            interface: "acc".to_owned(),
            ifindex: 7,
            bytes_in: (1 << 32) + 1,
            packets_in: 2,
            bytes_out: 3,
            packets_out: 4,
        }],
    }
}

#[test]
fn the_snmp_objects_are_those_of_the_mib_file() {
    let (all, mib) = (definitions(), mib());
    let mut walk = BTreeMap::<_, BTreeSet<_>>::new();
    for (oid, value) in mib.objects(&samples()).iter() {
        if oid.arcs().starts_with(mib.0.arcs()) {
            let (name, text) = describe(&all, oid, value);
            walk.entry(name).or_default().insert(text);
        }
    }
    let readable = all.values().filter(|one| one.after("MAX-ACCESS").next() == Some("read-only"));
    let mut lines = Vec::new();
    for Definition { name, .. } in readable {
        let values = Vec::from_iter(walk.remove(name).expect(name));
        lines.push(format!("{}={}", name.trim_start_matches("tandem"), values.join("|")));
    }
    let want = concat!(
        "NodeName=bng1 NodeVersion=",
        env!("CARGO_PKG_VERSION"),
        " NodeSessions=4321 NodePppoeSessions=1 NodeL2tpSessions=20 NodeDhcpSessions=300 NodeStaticSessions=4000 \
         ClusterHasQuorum=true ClusterIsLeader=false ClusterTerm=5 ClusterForwardsWithoutQuorum=false \
         ClusterCriticalProblems=1 ClusterWarnings=0 \
         GroupName=a|b|c GroupState=active|standby|unserved GroupEpoch=9 GroupActiveNode=bng1|bng2 \
         GroupPppoeSessions=1 GroupL2tpSessions=20 GroupDhcpSessions=300 GroupStaticSessions=4000 \
         PoolName=home PoolAddresses=250 PoolAddressesUsed=200 PoolPortBlocks=63 PoolPortBlocksUsed=60 \
         PrefixName=home address PrefixTotal=4294967295 PrefixUsed=3 \
         RadiusName=accounting 192.0.2.10:1813 RadiusUp=false \
         ProblemCheck=pools ProblemSeverity=critical ProblemCause=It is full ProblemNextStep=Add one."
    );
    assert_eq!((lines.join(" ").as_str(), walk.len()), (want, 0));
}

#[test]
fn the_snmp_objects_of_other_mibs_are_registered_one_by_one() {
    let (mib, samples) = (mib(), samples());
    let (objects, subtrees) = (mib.objects(&samples), mib.subtrees(&samples));
    let others = objects.iter().filter(|(oid, _)| !oid.arcs().starts_with(mib.0.arcs()));
    let others = Vec::from_iter(others.map(|(oid, value)| {
        assert!(subtrees.iter().any(|subtree| oid.arcs().starts_with(subtree.arcs())), "{oid}");
        format!("{oid} {value:?}")
    }));
    let want = [
        ".1.3.6.1.2.1.2.2.1.10.7 Counter32(1)",
        ".1.3.6.1.2.1.2.2.1.11.7 Counter32(2)",
        ".1.3.6.1.2.1.2.2.1.16.7 Counter32(3)",
        ".1.3.6.1.2.1.2.2.1.17.7 Counter32(4)",
        ".1.3.6.1.2.1.31.1.1.1.6.7 Counter64(4294967297)",
        ".1.3.6.1.2.1.31.1.1.1.7.7 Counter64(2)",
        ".1.3.6.1.2.1.31.1.1.1.10.7 Counter64(3)",
        ".1.3.6.1.2.1.31.1.1.1.11.7 Counter64(4)",
        ".1.3.6.1.4.1.9.9.150.1.1.1.0 Gauge32(4321)",
    ];
    assert_eq!((others, subtrees.len()), (want.map(str::to_owned).to_vec(), 1 + want.len()));
}

#[test]
fn the_snmp_traps_have_the_objects_of_the_mib_file() {
    let (all, mib, problem) = (definitions(), mib(), &samples().problems[0]);
    let about_problem = "pools, critical, It is full, Add one.";
    for (trap, name, values) in [
        (
            mib.failover(&takeover(4, 0)),
            "tandemFailover",
            "south, 4, bng1, bng2, owner_lost, false",
        ),
        (mib.problem(ProblemChange::Raised, problem), "tandemProblemRaised", about_problem),
        (mib.problem(ProblemChange::Cleared, problem), "tandemProblemCleared", about_problem),
    ] {
        let definition = &all[&trap.name];
        let listed = definition.after("{").take_while(|word| *word != "}");
        let listed = Vec::from_iter(listed.map(|word| word.trim_end_matches(',')));
        let (names, texts): (Vec<_>, Vec<_>) =
            trap.varbinds.iter().map(|(oid, value)| describe(&all, oid, value)).unzip();
        assert_eq!((definition.name, names, texts.join(", ").as_str()), (name, listed, values));
    }
}

#[test]
fn the_snmp_templates_poll_only_objects_of_the_mib_file() {
    let (all, root) = (definitions(), mib().0);
    for template in TEMPLATES {
        let uses = Vec::from_iter(template.split(&root.to_string()[1..]).skip(1));
        assert!(uses.len() > 10);
        for rest in uses {
            let arcs = rest.split(['.', '\'', ']']).skip(1).map_while(|arc| arc.parse().ok());
            let oid = root.join(&Vec::from_iter(arcs.filter(|arc| *arc != 0)));
            assert_eq!(all[&oid].after("MAX-ACCESS").next(), Some("read-only"), "{oid}");
        }
    }
}

#[test]
fn snmp_rows_with_the_same_name_get_different_indexes() {
    let (mut objects, row) = (Objects::default(), gauge_row("a".to_owned(), &[]));
    mib().table(&mut objects, POOLS, [row.clone(), row].into_iter());
    let indexes = objects.iter().filter_map(|(oid, _)| oid.arcs().last().copied());
    // Pollers keep their history by these numbers, so they must not change.
    assert_eq!(Vec::from_iter(indexes), [2_083_449_997, 2_083_449_998]);
}
