//! Requests that are out to break something, to a real node over HTTPS.
//!
//! They are made from the OpenAPI document, so a new endpoint is tried without a word here. Of whatever is sent:
//! nothing is answered with a fault of the node, and what is refused has changed nothing.

mod generate;
mod http;

use crate::support::ports::free;
use crate::support::standing::Standing;
use gateway::clock;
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

/// How long sequences are tried, and how long a shorter one is looked for after a failure.
const LASTS: Duration = Duration::from_secs(15);
/// Requests of one sequence; each begins with a node of its own.
const REQUESTS: std::ops::Range<usize> = 100..400;
/// Place of an administrator's credential.
const GOOD: usize = 2;
/// Requests that are shown after a failure.
const SHOWN: usize = 20;
/// Numbers of a failed sequence, to play it again.
const REPLAY: &str = "HOSTILE_SEQUENCE";

struct Site {
    node: Arc<Daemon>,
    http: Http,
    /// Values of `Authorization`: good ones of several roles, and others.
    credentials: Vec<String>,
    _data: tempfile::TempDir,
}

impl Site {
    async fn start() -> Self {
        let _ = rustls::crypto::ring::default_provider().install_default();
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
        let key = site.post("api-keys", &admin, &json!({ "name": "k" })).await;
        let key = format!("ApiKey {}", key["data"]["key"].as_str().unwrap());
        // Most requests may do what they want to do.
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
        let credential = self.credentials[GOOD].clone();
        let headers = vec![("authorization", credential)];
        let (method, target) = ("GET".into(), target.to_owned());
        let request = Request { method, target, headers, ..Request::default() };
        self.http.ask(&request).await.unwrap()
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
        let reply = self.http.ask(&request).await.unwrap();
        assert!(reply.status < 300, "{request}: {reply:?}");
        serde_json::from_str(&reply.body).unwrap()
    }

    async fn login(&mut self, username: &str, password: &str) -> String {
        let body = json!({ "username": username, "password": password });
        let answer = self.post("login", "", &body).await;
        format!("Bearer {}", answer["access_token"].as_str().unwrap())
    }
}

/// Whether the answer is one that a node may give to anything.
fn judge(reply: &Reply) -> Result<(), String> {
    let fine = match reply.status {
        // Declined parts of dialects, and no leader for a moment on a busy machine.
        501 => true,
        503 => reply.body.contains("\"no_leader\""),
        status => status < 500,
    };
    if fine { Ok(()) } else { Err(format!("{}: {}", reply.status, reply.body)) }
}

/// Plays a sequence on a new node; returns the operations that accepted something.
async fn play(sequence: &[u64]) -> Result<BTreeSet<String>, String> {
    let mut site = Site::start().await;
    let mut generator = Generator::new();
    for target in generator.readable() {
        let reply = site.read(&target).await;
        if let Ok(body) = serde_json::from_str(&reply.body) {
            generator.learn(&target, &body);
        }
    }
    let (mut told, mut accepted) = (Vec::new(), BTreeSet::new());
    for &number in sequence {
        let mut rng = Pcg64::seed_from_u64(number);
        let mut request = generator.request(&mut rng);
        let credential = site.credentials.choose(&mut rng).cloned().unwrap_or_default();
        if !credential.is_empty() {
            request.headers.push(("authorization", credential));
        }
        told.push(request.to_string());
        let before = Standing::of(&site.node);
        let fail = |why: String| {
            let last = &told[told.len().saturating_sub(SHOWN)..];
            format!(
                "request {} of the sequence, the last ones being\n{}\n=> {why}",
                told.len(),
                last.join("\n")
            )
        };
        let reply = site.http.ask(&request).await.map_err(|e| fail(format!("no answer: {e}")))?;
        judge(&reply).map_err(&fail)?;
        let later = Standing::of(&site.node);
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

fn play_alone(sequence: &[u64]) -> Result<BTreeSet<String>, String> {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let outcome = runtime.block_on(play(sequence));
    runtime.shutdown_timeout(Duration::from_secs(5));
    outcome
}

#[test]
fn no_sequence_of_requests_makes_a_node_fail_or_changes_what_it_refuses() {
    if let Ok(numbers) = std::env::var(REPLAY) {
        let sequence: Vec<u64> = numbers.split(',').map(|n| n.trim().parse().unwrap()).collect();
        play_alone(&sequence).unwrap();
        return;
    }
    let end = Cell::new(clock::now() + LASTS);
    let failed = Cell::new(false);
    let accepted = RefCell::new(BTreeSet::new());
    let config = ProptestConfig { cases: 1000, failure_persistence: None, ..Default::default() };
    let sequences = proptest::collection::vec(any::<u64>(), REQUESTS);
    let outcome = TestRunner::new(config).run(&sequences, |sequence| {
        if clock::now() >= end.get() {
            return Ok(());
        }
        let played = play_alone(&sequence).map_err(|why| {
            if !failed.replace(true) {
                end.set(clock::now() + LASTS);
            }
            TestCaseError::fail(why)
        });
        accepted.borrow_mut().extend(played?);
        Ok(())
    });
    match outcome {
        Ok(()) => {
            let accepted = accepted.into_inner();
            println!("nothing was accepted by {:#?}", Generator::new().beyond(&accepted));
            let writes = accepted.iter().filter(|operation| !operation.starts_with("GET ")).count();
            assert!(writes > 0, "no write was accepted, so no state was tried");
        }
        Err(TestError::Fail(why, sequence)) => {
            let numbers: Vec<_> = sequence.iter().map(u64::to_string).collect();
            panic!("{why}\nto play it again: {REPLAY}={}", numbers.join(","));
        }
        Err(TestError::Abort(why)) => panic!("{why}"),
    }
}
