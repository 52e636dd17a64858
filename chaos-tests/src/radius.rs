//! FreeRADIUS backend test: a real FreeRADIUS keeps its users and accounting in the cluster while nodes crash and hang.

mod server;

use crate::lab::cluster::{
    Cluster, NodeName, PASSWORD, Profile, Settings, eventually, mgmt_urls, user_name,
};
use crate::lab::faults::Fault;
use crate::lab::freeradius::{FreeRadius, missing, radclient};
use crate::lab::outcome::end_check;
use crate::lab::topology::Topology;
use crate::scenario::{DATA_NODES, judge, spinner};
use anyhow::{Context as _, Result, ensure};
use api::types::config::{CommitRequest, SetRequest};
use api::types::radius::{AccountingRecord, RadiusBatch, RadiusUserUpdate};
use dataplane::boottime_now;
use serde_json::json;
use server::SECRET;
use std::time::Duration;

/// API token of the FreeRADIUS dialect.
const TOKEN: &str = "165f9a790787fc38e5cc12c1640db230";
/// Timeout for the cluster to recover.
const RECOVER: Duration = Duration::from_secs(20);

/// Command-line options of the RADIUS run.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct RadiusArgs {
    /// Print only a final line of JSON.
    #[arg(long)]
    pub json: bool,
}

/// Whether the test must be skipped on this host; prints the reason.
#[must_use]
pub fn skip(json: bool) -> bool {
    let Some(package) = missing() else { return false };
    let reason = format!("the package {package} is missing");
    if json {
        println!("{}", json!({ "skipped": reason }));
    } else {
        println!("SKIPPED: {reason}");
    }
    true
}

/// The reply that an Access-Request must get.
#[derive(Clone, Copy)]
enum Reply {
    Accept,
    Reject,
}

/// Returns a password as the attribute that makes `radclient` use PAP.
fn pap(password: &str) -> String {
    format!("User-Password = \"{password}\"")
}

/// Returns a password as the attribute that makes `radclient` use CHAP.
fn chap(password: &str) -> String {
    format!("CHAP-Password = \"{password}\"")
}

/// The lab of a RADIUS run.
struct Run {
    server: FreeRadius,
    cluster: Cluster,
    http: reqwest::Client,
    /// Name and password of a batch-created user.
    batch_user: (String, String),
    /// The name of each check, and its error if it failed.
    checks: Vec<(String, Option<String>)>,
    quiet: bool,
}

/// Runs every check on the lab network.
///
/// # Errors
/// Fails if a check does not pass or the lab cannot start.
pub async fn run(args: RadiusArgs) -> Result<()> {
    let started = boottime_now();
    let mut run = Run::start(args.json).await?;
    run.check_logins("all nodes up");
    run.check_accounting("all nodes up", None).await;
    run.check_disable().await;

    // FreeRADIUS tries the first node first.
    let first = NodeName(0);
    for (when, fault) in [("first node killed", Fault::Kill), ("first node hangs", Fault::Pause)] {
        run.check_accounting(when, Some((fault, first))).await;
        run.check_logins(when);
        fault.heal(&mut run.cluster, first)?;
        run.cluster
            .wait("the cluster is healthy again", RECOVER, |s| run.cluster.is_ready(s))
            .await?;
    }

    let failed = run.checks.iter().filter(|(_, error)| error.is_some()).count();
    if args.json {
        let rows: Vec<_> =
            run.checks.iter().map(|(what, error)| json!({"check": what, "error": error})).collect();
        let took_ms = u64::try_from(boottime_now().since(started).as_millis())?;
        println!("{}", json!({"checks": rows, "failed": failed, "took_ms": took_ms}));
    }
    judge(&run.checks)
}

impl Run {
    /// Starts the cluster and a FreeRADIUS that uses it, and creates the users.
    async fn start(quiet: bool) -> Result<Self> {
        let step = spinner(quiet, "cluster: starting 2 data nodes and a witness");
        let settings = Settings { profile: Profile::Wan, ..Settings::plain(1, 3600, "policer")? };
        let cluster = Cluster::start(Topology { nodes: DATA_NODES + 1 }, settings).await?;
        step.finish_with_message("cluster: 2 data nodes and a witness are up");

        let set = SetRequest { path: "api.freeradius.token".into(), value: json!(TOKEN) };
        cluster.request(async |c| c.config_set(&set).await).await?;
        cluster.request(async |c| c.config_commit(&CommitRequest::default()).await).await?;

        let ca_path = cluster.data(NodeName(0)).join("identity/ca.pem");
        let ca_pem =
            std::fs::read_to_string(&ca_path).with_context(|| ca_path.display().to_string())?;
        let http = reqwest::Client::builder()
            .tls_certs_only([reqwest::Certificate::from_pem(ca_pem.as_bytes())?])
            .timeout(RECOVER)
            .build()?;
        let server = server::start(TOKEN, &ca_pem)?;
        eventually("freeradius is ready", RECOVER, || async { server.ready() }).await?;

        let batch_user = (String::new(), String::new());
        let mut run = Self { server, cluster, http, batch_user, checks: Vec::new(), quiet };
        run.batch_user = run.make_users().await?;
        Ok(run)
    }

    /// Records the result of a check.
    fn note(&mut self, what: &str, when: &str, outcome: Result<()>) {
        let error = end_check(outcome).err().map(|error| format!("{error:#}"));
        let what = format!("{what}, {when}");
        if !self.quiet {
            println!("{what:<60} {}", error.as_deref().unwrap_or("ok"));
        }
        self.checks.push((what, error));
    }

    /// Creates a batch of users through the second node and returns one user's credentials.
    async fn make_users(&self) -> Result<(String, String)> {
        let url = format!("{}/api/v1/batch/", mgmt_urls(DATA_NODES)[1]);
        let body = json!({
            "name": "wifi", "strategy": "prefix", "prefix": "wifi", "number_of_users": 300,
            "expiration_date": "2099-12-31"
        });
        let answer = self.http.post(url).bearer_auth(TOKEN).json(&body).send().await?;
        ensure!(answer.status() == 201, "{}: {}", answer.status(), answer.text().await?);
        let mut batch: RadiusBatch = answer.json().await?;
        ensure!(batch.users.len() == 300, "{} users", batch.users.len());
        batch.user_credentials.pop().context("the batch returned no credentials")
    }

    /// Sends a request to FreeRADIUS and returns the output of `radclient`.
    fn send(&mut self, port: &str, kind: &str, attributes: &str) -> Result<String> {
        self.server.check()?;
        let answer = radclient(&format!("127.0.0.1:{port}"), kind, SECRET, attributes);
        answer.with_context(|| format!("the end of its log: {}", self.server.log()))
    }

    /// Sends an Access-Request and checks the reply.
    fn login(&mut self, username: &str, credential: &str, expected: Reply) -> Result<()> {
        let attributes = format!("User-Name = \"{username}\", {credential}\n");
        let text = self.send("1812", "auth", &attributes)?;
        let want = match expected {
            Reply::Accept => "Received Access-Accept",
            Reply::Reject => "Received Access-Reject",
        };
        ensure!(text.contains(want), "not {want}: {text}");
        Ok(())
    }

    /// Checks that correct passwords are accepted and wrong ones rejected.
    fn check_logins(&mut self, when: &str) {
        let subscriber = user_name(0);
        let (batch_user, password) = self.batch_user.clone();
        let name_with_quote = "x\\\"y".to_owned();
        for (what, username, credential, expected) in [
            ("PAP accepted", &subscriber, pap(PASSWORD), Reply::Accept),
            ("CHAP accepted", &subscriber, chap(PASSWORD), Reply::Accept),
            ("user of a batch accepted", &batch_user, pap(&password), Reply::Accept),
            ("wrong password rejected", &batch_user, pap("wrong"), Reply::Reject),
            ("wrong CHAP rejected", &batch_user, chap("wrong"), Reply::Reject),
            ("quoted name rejected", &name_with_quote, pap("x"), Reply::Reject),
        ] {
            let outcome = self.login(username, &credential, expected);
            self.note(what, when, outcome);
        }
    }

    /// Sends an Accounting-Request and checks that it is acknowledged.
    fn report(&mut self, session: &str, status: &str, lasted_s: u32) -> Result<()> {
        let attributes = format!(
            "User-Name = \"{}\", Acct-Session-Id = \"{session}\", Acct-Status-Type = {status}, \
             NAS-IP-Address = 192.0.2.1, NAS-Port-Id = \"port1.100\", Framed-IP-Address = 100.64.0.9, \
             Acct-Session-Time = {lasted_s}, Acct-Input-Gigawords = 1, Acct-Input-Octets = {lasted_s}\n",
            user_name(0)
        );
        let text = self.send("1813", "acct", &attributes)?;
        ensure!(text.contains("Received Accounting-Response"), "{text}");
        Ok(())
    }

    /// Sends Start, Interim-Update and Stop with `fault` in between, and checks that a surviving node has exactly one
    /// record.
    async fn check_accounting(&mut self, when: &str, fault: Option<(Fault, NodeName)>) {
        let outcome = self.account_for_session(&when.replace(' ', "-"), fault).await;
        self.note("accounting start, interim, stop", when, outcome);
    }

    /// Runs the steps of [`Self::check_accounting`] for the session `id`.
    async fn account_for_session(
        &mut self,
        id: &str,
        fault: Option<(Fault, NodeName)>,
    ) -> Result<()> {
        self.report(id, "Start", 0).context("start")?;
        if let Some((fault, node)) = fault {
            fault.inject(&mut self.cluster, node).await?;
        }
        self.report(id, "Interim-Update", 60).context("interim")?;
        let open = self.record(id).await?;
        ensure!(open.stop_time.is_none() && open.usage.session_time == Some(60), "{open:?}");
        self.report(id, "Stop", 90).context("stop")?;
        // Reports may arrive late. This one must neither reopen the record nor lower its counters.
        self.report(id, "Interim-Update", 60).context("a late interim")?;
        let over = self.record(id).await?;
        // The Stop has reported one gigaword and 90 octets.
        let octets = Some((1 << 32) + 90);
        ensure!(over.stop_time.is_some() && over.usage.input_octets == octets, "{over:?}");
        Ok(())
    }

    /// Returns the session's only accounting record, read from the second data node.
    async fn record(&self, id: &str) -> Result<AccountingRecord> {
        let url = format!("{}/api/v1/accounting/?page_size=100", mgmt_urls(DATA_NODES)[1]);
        let answer = self.http.get(url).bearer_auth(TOKEN).send().await?;
        ensure!(answer.status() == 200, "{}", answer.status());
        let all: Vec<AccountingRecord> = answer.json().await?;
        let mut found = all.into_iter().filter(|r| r.attributes.session_id.as_deref() == Some(id));
        let record = found.next().with_context(|| format!("no record of {id}"))?;
        ensure!(found.next().is_none(), "more than one record of {id}");
        Ok(record)
    }

    /// Checks that a disabled user is rejected, and accepted again once enabled.
    async fn check_disable(&mut self) {
        let outcome = self.disable_and_enable().await;
        self.note("user disabled and enabled again", "all nodes up", outcome);
    }

    async fn disable_and_enable(&mut self) -> Result<()> {
        let (name, password) = self.batch_user.clone();
        for (is_active, expected) in [(false, Reply::Reject), (true, Reply::Accept)] {
            let request = RadiusUserUpdate { is_active };
            self.cluster.request(async |c| c.update_radius_user(&name, &request).await).await?;
            self.login(&name, &pap(&password), expected)?;
        }
        Ok(())
    }
}
