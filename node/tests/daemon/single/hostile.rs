//! Robustness test: generated valid and malformed requests to a real node over HTTPS.
//!
//! The requests are derived from the OpenAPI document, so new endpoints are covered automatically. No request may cause
//! a server error, and a refused request must change nothing.

mod generate;
mod http;

use crate::support::ports::free;
use crate::support::snapshot::StateSnapshot;
use context::clock;
use generate::Generator;
use http::{Http, Reply, Request};
use node::daemon::Daemon;
use node::dev::{self, DevArgs};
use proptest::prelude::*;
use proptest::test_runner::{TestError, TestRunner};
use rand::SeedableRng as _;
use rand::seq::IndexedRandom as _;
use rand_pcg::Pcg64;
use serde_json::{Value, json};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Time budget for trying sequences, and again for shrinking after a failure.
const TIME_BUDGET: Duration = Duration::from_secs(15);
/// Number of requests per sequence. Each sequence starts a new node.
const REQUESTS: std::ops::Range<usize> = 100..400;
/// Index of an administrator's credential.
const ADMIN_INDEX: usize = 2;
/// Number of requests printed after a failure.
const SHOWN: usize = 20;
/// Environment variable with the seeds of a failed sequence, to replay it.
const REPLAY: &str = "HOSTILE_SEQUENCE";

struct Site {
    node: Arc<Daemon>,
    http: Http,
    /// `Authorization` values: valid ones for several roles, and invalid ones.
    credentials: Vec<String>,
    _data: tempfile::TempDir,
}

impl Site {
    async fn start() -> Self {
        raft_store::crypto_provider();
        let data = tempfile::tempdir().unwrap();
        let password = "tandem-dev".to_owned();
        let args =
            DevArgs { listen: free(3), data_dir: None, sessions: 8, password: password.clone() };
        let node = dev::start(&args, data.path().join("node")).await.unwrap();
        let http = Http::new(args.listen, &node.member.get().unwrap().identity);
        let mut site = Self { node, http, credentials: vec![], _data: data };
        let admin = site.login("admin", &password).await;
        for (name, role) in [("vic", "viewer"), ("eng", "engineer")] {
            let user = json!({ "username": name, "password": password, "role": role });
            site.post("users", &admin, &user).await;
            let token = site.login(name, &password).await;
            site.credentials.push(token);
        }
        let key = json!({ "name": "k", "permissions": api::PermissionSet::all().names() });
        let key = site.post("api-keys", &admin, &key).await;
        let key = format!("ApiKey {}", key["data"]["key"].as_str().unwrap());
        // Weight the choice so that most requests are authorised.
        site.credentials.extend([admin.clone(), admin.clone()]);
        site.credentials.extend(vec![key; 9]);
        let (head, tail) = admin.split_at(admin.len() - 6);
        let forged = format!("{head}{}", tail.chars().rev().collect::<String>());
        site.credentials.extend([
            forged,
            "Basic YTpi".into(),
            "ApiKey tdm_0".into(),
            String::new(),
        ]);
        site
    }

    async fn read(&mut self, target: &str) -> Reply {
        let credential = self.credentials[ADMIN_INDEX].clone();
        let headers = vec![("authorization", credential)];
        let (method, target) = ("GET".into(), target.to_owned());
        let request = Request { method, target, headers, ..Request::default() };
        self.http.call(&request).await.unwrap()
    }

    async fn post(&mut self, what: &str, credential: &str, body: &Value) -> Value {
        let request = Request {
            method: "POST".into(),
            target: format!("/api/v1/auth/{what}"),
            headers: vec![
                ("authorization", credential.into()),
                ("content-type", "application/json".into()),
            ],
            body: body.to_string().into_bytes(),
            ..Request::default()
        };
        let reply = self.http.call(&request).await.unwrap();
        assert!(reply.status < 300, "{request}: {reply:?}");
        serde_json::from_str(&reply.body).unwrap()
    }

    async fn login(&mut self, username: &str, password: &str) -> String {
        let body = json!({ "username": username, "password": password });
        let answer = self.post("login", "", &body).await;
        format!("Bearer {}", answer["access_token"].as_str().unwrap())
    }
}

/// Fails if the response is a server error.
fn check_status(reply: &Reply) -> Result<(), String> {
    let fine = match reply.status {
        // Allow operations that are not provided, a brief loss of the leader on a busy machine, and a missing add-on.
        501 => true,
        503 => ["\"no_leader\"", "\"not_installed\""].iter().any(|code| reply.body.contains(code)),
        status => status < 500,
    };
    if fine { Ok(()) } else { Err(format!("{}: {}", reply.status, reply.body)) }
}

/// Plays a sequence on a new node and returns the operations that accepted a request.
async fn play(sequence: &[u64]) -> Result<BTreeSet<String>, String> {
    let mut site = Site::start().await;
    let mut generator = Generator::new();
    for target in generator.readable() {
        let reply = site.read(&target).await;
        if let Ok(body) = serde_json::from_str(&reply.body) {
            generator.learn(&target, &body);
        }
    }
    let (mut sent, mut accepted) = (Vec::new(), BTreeSet::new());
    for &number in sequence {
        let mut rng = Pcg64::seed_from_u64(number);
        let mut request = generator.request(&mut rng);
        let credential = site.credentials.choose(&mut rng).cloned().unwrap_or_default();
        if !credential.is_empty() {
            request.headers.push(("authorization", credential));
        }
        sent.push(request.to_string());
        let before = StateSnapshot::of(&site.node);
        let fail = |why: String| {
            let last = &sent[sent.len().saturating_sub(SHOWN)..];
            format!(
                "request {} of the sequence, the last ones being\n{}\n=> {why}",
                sent.len(),
                last.join("\n")
            )
        };
        let reply =
            site.http.call(&request).await.map_err(|e| fail(format!("no response: {e}")))?;
        check_status(&reply).map_err(&fail)?;
        let later = StateSnapshot::of(&site.node);
        if reply.status >= 400 && before != later {
            let what = before.difference(&later);
            return Err(fail(format!("refused with {}, but changed {what}", reply.status)));
        }
        if reply.status < 400 {
            accepted.insert(request.operation);
            if let Ok(body) = serde_json::from_str(&reply.body) {
                generator.learn(&request.target, &body);
            }
        }
    }
    Ok(accepted)
}

fn play_in_new_runtime(sequence: &[u64]) -> Result<BTreeSet<String>, String> {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let outcome = runtime.block_on(play(sequence));
    runtime.shutdown_timeout(Duration::from_secs(5));
    outcome
}

#[test]
fn no_request_sequence_causes_a_server_error_or_changes_state_when_refused() {
    if let Ok(numbers) = std::env::var(REPLAY) {
        let sequence: Vec<u64> = numbers.split(',').map(|n| n.trim().parse().unwrap()).collect();
        play_in_new_runtime(&sequence).unwrap();
        return;
    }
    let end = Cell::new(clock::now() + TIME_BUDGET);
    let failed = Cell::new(false);
    let accepted = RefCell::new(BTreeSet::new());
    let config = ProptestConfig { cases: 1000, failure_persistence: None, ..Default::default() };
    let sequences = proptest::collection::vec(any::<u64>(), REQUESTS);
    let outcome = TestRunner::new(config).run(&sequences, |sequence| {
        if clock::now() >= end.get() {
            return Ok(());
        }
        let played = play_in_new_runtime(&sequence).map_err(|why| {
            if !failed.replace(true) {
                end.set(clock::now() + TIME_BUDGET);
            }
            TestCaseError::fail(why)
        });
        accepted.borrow_mut().extend(played?);
        Ok(())
    });
    match outcome {
        Ok(()) => {
            let accepted = accepted.into_inner();
            println!("nothing was accepted by {:#?}", Generator::new().never_accepted(&accepted));
            let writes = accepted.iter().filter(|operation| !operation.starts_with("GET ")).count();
            assert!(writes > 0, "no write was accepted, so no state was tried");
        }
        Err(TestError::Fail(why, sequence)) => {
            let numbers: Vec<_> = sequence.iter().map(u64::to_string).collect();
            panic!("{why}\nto replay it: {REPLAY}={}", numbers.join(","));
        }
        Err(TestError::Abort(why)) => panic!("{why}"),
    }
}
