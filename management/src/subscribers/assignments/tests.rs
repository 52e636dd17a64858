use super::record::{Kind, Line, Record, Resource};
use super::retention::{self, Limits, Retention};
use super::search::search_files;
use super::tail::Tail;
use super::writer::Writer;
use super::{archive, copy, files, parts, syslog};
use api::types::address::NatHolders;
use context::peer::request::Assignments;
use model::{
    Attachment, DhcpSession, DownReason, GroupId, NatBlock, Revision, Session, SessionId,
    SessionIpv6, SessionKind, UnixMs,
};
use raft_store::{Change, ChangeBatch, State};
use std::io::Write as _;
use std::net::Ipv4Addr;
use std::sync::Arc;
use tempfile::TempDir;

mod history;
mod keeping;
mod periods;

const LIMITS: Limits = Limits { days: 400, size_mb: 4096 };
const DAY_S: u64 = 86_400;
/// A midnight.
const START_S: u64 = 20_000 * DAY_S;

/// Returns session `id` of subscriber `n`, with an address, a port block and a delegated prefix.
fn session(id: u64, n: u16, name: &str) -> Arc<Session> {
    let lease = DhcpSession {
        client_id: vec![],
        hostname: String::new(),
        relay_info: b"\x01\x03olt".to_vec(),
        expires_at: UnixMs(0),
        router: None,
        disallowed: false,
    };
    let first_port = 1024 * (n % 60 + 1);
    let ipv6 = SessionIpv6 {
        delegated: format!("2001:db8:{n:x}::/56").parse().ok(),
        ..SessionIpv6::new("pool")
    };
    Arc::new(Session {
        id: SessionId(id),
        group: GroupId(1),
        attachment: Attachment::UNKNOWN,
        kind: SessionKind::Dhcp(lease),
        username: name.to_owned(),
        address: Ipv4Addr::from_bits(0x6440_0000 + u32::from(n)),
        pool: "pool".to_owned(),
        nat: Some(NatBlock {
            public: Ipv4Addr::from_bits(0xcb00_7100 + u32::from(n / 60)),
            first_port,
            last_port: first_port + 1023,
        }),
        extra_blocks: Vec::new(),
        nat_since: None,
        authorisation: None,
        ipv6: Some(Box::new(ipv6)),
        started_at: UnixMs(0),
        created: Revision(0),
        modified: Revision(0),
        overrides: Default::default(),
        marks: Default::default(),
        effective: Default::default(),
    })
}

fn down(session: Arc<Session>) -> Change {
    Change::SessionDown { session, reason: DownReason::UserRequest }
}

struct Log {
    dir: TempDir,
    writer: Writer,
}

impl Log {
    fn new() -> Self {
        let dir = TempDir::new().unwrap();
        let mut log = Self { writer: Writer::open(dir.path()).unwrap(), dir };
        log.write(0, []);
        log
    }

    /// Logs an entry at `s` seconds after the start.
    fn write(&mut self, s: u64, changes: impl Into<Vec<Change>>) {
        let revision = Revision(self.writer.ledger.revision.0 + 1);
        self.writer.ledger.follow(&ChangeBatch {
            revision,
            at: UnixMs((START_S + s) * 1000),
            trace: None,
            changes: changes.into(),
        });
        self.writer.write(&State::new()).unwrap();
    }

    /// Skips to a state without sessions, as a node does that has joined or was down for long.
    fn skip_to(&mut self, revision: u64, s: u64) {
        let (mut state, at) = (State::new(), UnixMs((START_S + s) * 1000));
        let command = raft_store::Command::Expire;
        state.apply(
            Revision(revision),
            &raft_store::Entry { at, client: None, trace: None, command },
        );
        self.writer.ledger.skip_to(&state, at);
        self.writer.write(&state).unwrap();
    }

    fn search(&self, address: &str, port: Option<u16>, s: u64) -> NatHolders {
        let query = Assignments {
            address: address.parse().unwrap(),
            port,
            at: Some(START_S + s),
            last: None,
        };
        search_files(self.dir.path(), query, UnixMs(u64::MAX)).unwrap().0
    }

    fn names(&self, address: &str, port: Option<u16>, s: u64) -> Vec<String> {
        self.search(address, port, s).holders.into_iter().map(|holder| holder.username).collect()
    }
}

#[test]
fn a_session_with_a_random_accounting_id_is_found_after_its_end() {
    let (mut log, mut ann) = (Log::new(), session(1, 7, "ann"));
    Arc::make_mut(&mut ann).marks.early_id = Some(model::EarlyId(77));
    log.write(10, [Change::SessionUp(ann.clone())]);
    log.write(20, [down(ann)]);
    assert_eq!(log.names("203.0.113.0", Some(8200), 15), ["ann"]);
}

#[test]
fn any_address_port_and_time_gives_its_holder_across_files() {
    let mut log = Log::new();
    log.write(10, [Change::SessionUp(session(1, 7, "ann"))]);
    log.write(DAY_S + 5, []);
    log.write(2 * DAY_S + 5, []);
    log.write(
        2 * DAY_S + 50,
        [down(session(1, 7, "ann")), Change::SessionUp(session(2, 7, "bob"))],
    );
    log.write(3 * DAY_S, []);
    assert_eq!(files::list(log.dir.path()).unwrap().len(), 4);
    for (address, port) in
        [("100.64.0.7", None), ("203.0.113.0", Some(8200)), ("2001:db8:7:ff::1", Some(1))]
    {
        let rows = [
            (9, None),
            (10, Some("ann")),
            (DAY_S + 5, Some("ann")),
            (2 * DAY_S + 49, Some("ann")),
            (2 * DAY_S + 50, Some("bob")),
        ];
        for (s, want) in rows {
            assert_eq!(log.names(address, port, s), Vec::from_iter(want), "{address} at {s}");
        }
    }
    assert_eq!(log.names("203.0.113.0", Some(8191), 20), [""; 0]);
    let found = log.search("100.64.0.7", None, DAY_S + 60);
    let holder = &found.holders[0];
    assert_eq!(
        (found.complete, holder.from, holder.lasted_longer, &*holder.circuit_id),
        (true, START_S + 10, true, "olt")
    );
}

#[test]
fn a_crash_in_a_write_loses_and_repeats_nothing() {
    let mut log = Log::new();
    log.write(10, [Change::SessionUp(session(1, 7, "ann"))]);
    let unmarked = Line::Record(Record::assign(
        &session(2, 8, "bob"),
        Resource::all_of(&session(2, 8, "bob")),
        UnixMs(0),
        Revision(3),
    ));
    let path = &files::list(log.dir.path()).unwrap()[0].path;
    write!(std::fs::File::options().append(true).open(path).unwrap(), "{unmarked}\nrelease\t17")
        .unwrap();
    log.writer = Writer::open(log.dir.path()).unwrap();
    assert_eq!(log.writer.ledger.revision, Revision(2));
    log.write(
        20,
        [Change::SessionUp(session(2, 8, "bob")), Change::SessionChanged(session(1, 7, "ann"))],
    );
    log.write(DAY_S, [down(session(1, 7, "ann"))]);
    log.write(DAY_S + 9, [down(session(2, 8, "bob"))]);
    for (after, skipped) in [(1, 0), (2, 1), (4, 3)] {
        let mut tail = Tail::new(log.dir.path().to_owned(), Revision(after));
        assert_eq!(tail.read().unwrap(), None);
        let read: Vec<_> =
            tail.ready.iter().map(|record| (record.kind, &*record.username)).collect();
        let all = [
            (Kind::Assign, "ann"),
            (Kind::Assign, "bob"),
            (Kind::Release, "ann"),
            (Kind::Release, "bob"),
        ];
        assert_eq!((&read[..], tail.revision), (&all[skipped..], Revision(5)));
    }
}

#[test]
fn a_gap_and_deleted_files_are_not_passed_off_as_complete() {
    let mut log = Log::new();
    log.write(10, [Change::SessionUp(session(1, 7, "ann"))]);
    log.skip_to(50, 120);
    log.write(200, []);
    assert_eq!(
        [5, 50, 110, 150].map(|s| log.search("100.64.0.7", None, s).complete),
        [true, false, false, true]
    );
    assert_eq!([50, 150].map(|s| log.names("100.64.0.7", None, s).len()), [1, 0]);
    (1..=3).for_each(|day| log.write(day * DAY_S, []));
    retention::delete(log.dir.path(), Limits { days: 2, ..LIMITS }).unwrap();
    let found = log.search("100.64.0.7", None, 5);
    assert_eq!((found.complete, found.logged_since), (false, Some(START_S + DAY_S)));
}

#[test]
fn a_subscribers_text_stays_in_its_field() {
    let hostile = session(1, 7, "a\tb\nmark\t1\t1 \"] user=\"x");
    let record = Record::assign(&hostile, Resource::all_of(&hostile), UnixMs(1500), Revision(1));
    let line = Line::Record(record.clone());
    assert_eq!(Line::parse(&line.to_string()), Some(line));
    let message = String::from_utf8(syslog::messages(&record, "bng 1").remove(0)).unwrap();
    let start = r#"<134>1 1970-01-01T00:00:01.500Z bng1 tandem - assign [assignment@32473 assigned="100.64.0.7" user="a\\tb"#;
    assert!(message.starts_with(start) && message.contains(r#" \"\] user=\"x" "#), "{message}");
}

/// Prints the time of the search, for a release build. It reads one file, so one day stands for any number of them.
/// A debug build has a tenth of the subscribers.
#[test]
#[expect(clippy::print_stdout, reason = "the result of the benchmark")]
fn a_holder_is_found_in_a_day_of_50000_subscribers() {
    let subscribers: u16 = if cfg!(debug_assertions) { 5_000 } else { 50_000 };
    let (mut log, reconnects) = (Log::new(), u64::from(subscribers) * 6 / 5);
    let nth = |id: u64| {
        session(
            id,
            u16::try_from(id % u64::from(subscribers)).unwrap(),
            &format!("customer{id}@isp.example"),
        )
    };
    log.write(1, (0..subscribers.into()).map(|id| Change::SessionUp(nth(id))).collect::<Vec<_>>());
    // 5 % reconnect each hour.
    for id in 0..reconnects {
        log.write(
            DAY_S + id * DAY_S / reconnects,
            [down(nth(id)), Change::SessionUp(nth(id + u64::from(subscribers)))],
        );
    }
    log.write(2 * DAY_S, []);
    let started = context::clock::now();
    assert_eq!(log.names("203.0.113.9", Some(5000), DAY_S + 40_000).len(), 1);
    let (ms, bytes) = (
        context::clock::now().since(started).as_millis(),
        files::list(log.dir.path()).unwrap()[1].bytes(),
    );
    println!("{{\"search_ms\":{ms},\"day_bytes\":{bytes}}}");
}

#[test]
fn the_files_of_release_0_3_give_their_holders() {
    const CONNECTED_S: u64 = 1_798_525_447;
    const RELEASED_S: u64 = 1_798_590_277;
    let dir = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stored/assignments");
    let rows = [
        // The compressed file of the first day.
        ("198.51.100.2", Some(25_600), CONNECTED_S + 5, Some("user0@dev")),
        ("192.0.2.70", None, CONNECTED_S + 5, Some("user0@dev")),
        ("100.65.0.3", None, CONNECTED_S + 5, Some("02:00:00:00:00:03")),
        ("198.51.100.2", Some(60_000), RELEASED_S - 1, Some("user2@dev")),
        ("2001:db8:12f:827::1", None, RELEASED_S - 1, Some("user2@dev")),
        ("198.51.100.2", Some(60_000), RELEASED_S + 1, None),
    ];
    for (address, port, at, want) in rows {
        let query =
            Assignments { address: address.parse().unwrap(), port, at: Some(at), last: None };
        let (found, _) = search_files(&dir, query, UnixMs((RELEASED_S + 1) * 1000)).unwrap();
        let holders = found.holders.iter().map(|holder| (&*holder.username, holder.from));
        let want = Vec::from_iter(want.map(|name| (name, CONNECTED_S)));
        assert_eq!(Vec::from_iter(holders), want, "{address} at {at}");
    }
}

/// Checks a stored file in which `user2@dev` disconnects at `ended_s`, while the other subscribers stay.
fn assert_stored_holders(release: &str, ended_s: u64) {
    let stored = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stored");
    let dir = stored.join(release).join("assignments");
    let rows = [
        ("100.64.0.2", ended_s + 1, Some("user0@dev")),
        ("100.65.0.3", ended_s + 1, Some("02:00:00:00:00:03")),
        ("100.64.0.3", ended_s - 1, Some("user2@dev")),
        ("100.64.0.3", ended_s + 1, None),
    ];
    for (address, at, want) in rows {
        let query =
            Assignments { address: address.parse().unwrap(), port: None, at: Some(at), last: None };
        let (found, _) = search_files(&dir, query, UnixMs((ended_s + 1) * 1000)).unwrap();
        let holders: Vec<_> = found.holders.iter().map(|holder| &*holder.username).collect();
        assert_eq!(holders, want.as_slice(), "{address} at {at}");
    }
}

#[test]
fn the_file_of_release_0_4_gives_its_holders() {
    assert_stored_holders("0.4", 1_798_983_216);
}

#[test]
fn the_file_of_release_0_5_gives_its_holders() {
    assert_stored_holders("0.5", 1_799_428_414);
}

#[test]
fn a_line_that_is_learned_later_is_on_record_from_then() {
    let mut log = Log::new();
    let mut early = Session::clone(&session(1, 7, "ann"));
    if let SessionKind::Dhcp(lease) = &mut early.kind {
        lease.relay_info.clear();
    }
    log.write(10, [Change::SessionUp(Arc::new(early))]);
    log.write(20, [Change::SessionChanged(session(1, 7, "ann"))]);
    log.write(30, []);
    let lines = |s| {
        Vec::from_iter(log.search("100.64.0.7", None, s).holders.into_iter().map(|h| h.circuit_id))
    };
    assert_eq!([lines(15), lines(25)], [[""], ["olt"]]);
}

#[test]
fn a_damaged_file_is_a_gap_fails_its_backup_and_can_be_restored() {
    let mut log = Log::new();
    log.write(10, [Change::SessionUp(session(1, 7, "ann"))]);
    log.write(30, []);
    log.write(DAY_S + 5, []);
    let (directory, key) =
        (log.dir.path(), api::types::operations::BackupRequest::new_key().unwrap());
    files::list(directory).unwrap()[0].compress().unwrap();
    let part = parts::list(directory).unwrap()[0];
    let backup = archive::encrypt(directory, &part, &key).unwrap();
    assert!(!archive::store(directory, &backup, &key).unwrap());
    let content = std::fs::read(parts::path(directory, &part)).unwrap();
    std::fs::write(parts::path(directory, &part), &content[..content.len() / 2]).unwrap();
    assert!(!log.search("100.64.0.7", None, 20).complete);
    let error = archive::encrypt(directory, &part, &key).unwrap_err();
    assert!(format!("{error:?}").contains(".tsv.gz is damaged"), "{error:?}");
    assert!(archive::store(directory, &backup, &key).unwrap());
    assert!(log.search("100.64.0.7", None, 20).complete);
    assert_eq!(log.names("100.64.0.7", None, 20), ["ann"]);
}
