//! The console in a browser, as people use it: the support desk helps a caller, a takeover is watched while the node that served the page
//! dies, a configuration goes back. Then what has to hold for every page.

mod browser;
mod line;
mod pages;

use crate::access::checks::{Checks, until};
use crate::lab::cluster::{ADMIN, DATA_NODES, GROUP, NodeName, Settings, eventually, user_name};
use crate::lab::subscribers::Plan;
use crate::lab::topology::mgmt;
use crate::scenario::Lab;
use anyhow::{Context as _, Result, anyhow, ensure};
use api::ReadLevel;
use api::types::config::{CommitRequest, SetRequest};
use api::types::{InitRequest, SubscriberQuery, SubscriberSummary};
use browser::{Browser, ENTER};
use dataplane::boottime_now;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Subscribers who are up, and the place of one whom the cluster does not know.
const PPPOE: usize = 5;
const STRANGER: usize = PPPOE;
const DHCP: usize = 2;
const DHCP_FIRST: usize = STRANGER + 1;
/// Who calls the support desk.
const CALLER: usize = 3;
/// What strangers put into names: quotes, markup, and two ways to run a script.
const MARKUP: &str = "\"'><img src=x onerror=ran=1><script>ran=1</script>";
/// What all nodes are called together.
const NAME: &str = "console.test";
/// How long the whole run may take.
const WHOLE: Duration = Duration::from_secs(300);
/// How long a change may take until the cluster or a subscriber shows it.
const PATIENCE: Duration = Duration::from_secs(10);
/// How long a node may take to come back.
const RECOVER: Duration = Duration::from_secs(30);

/// Flags of the scenario.
#[derive(Clone, Debug, clap::Args)]
pub struct ConsoleArgs {
    /// The file `axe.min.js` of axe-core; without it nobody checks whether the pages are accessible.
    #[arg(long)]
    pub axe: Option<PathBuf>,
    /// Print nothing but one line of JSON at the end.
    #[arg(long)]
    pub json: bool,
}

/// Runs the scenario on a built network.
///
/// # Errors
/// What failed, or how many checks did.
pub async fn run(args: ConsoleArgs) -> Result<()> {
    let mut checks = Checks::new(args.json);
    let started = boottime_now();
    let outcome = tokio::time::timeout(WHOLE, scenario(&mut checks, &args)).await;
    let outcome = outcome.unwrap_or_else(|_| Err(anyhow!("not within {} s", WHOLE.as_secs())));
    checks.note("run", "the scenario ran to its end", outcome.map(|()| String::new()));
    checks.tell(boottime_now().since(started))
}

async fn scenario(checks: &mut Checks, args: &ConsoleArgs) -> Result<()> {
    let axe = args.axe.as_ref().map(std::fs::read_to_string).transpose()?;
    if axe.is_none() {
        checks.skip("pages", "accessibility", "axe-core is not there");
    }
    let lab = raise(args.json).await?;
    let owner = lab.cluster.owner().await?;
    let browser = Browser::start(&hosts(&lab, owner)).await?;
    let mut site = Site { browser, lab, axe };
    site.log_in().await.context("login")?;
    let found = site.finds_caller().await;
    checks.note("support", "a subscriber is found by half its name", found);
    checks.note("support", "its line has traffic and echoes", site.sees_line().await);
    checks.note("support", "its rate is changed", site.changes_rate().await);
    checks.note("support", "it is disconnected", site.disconnects().await);
    let seen = site.sees_takeover(owner).await;
    checks.note("cluster", "a takeover is seen while the node that served the page dies", seen);
    checks.note(
        "cluster",
        "the node that died has the line's day again",
        site.has_day(owner).await,
    );
    checks.note("engineer", "a configuration goes back", site.rolls_back().await);
    site.tour(checks).await
}

/// A cluster with subscribers, and with strange words wherever people or their machines can write some.
async fn raise(quiet: bool) -> Result<Lab> {
    let plan = Plan { suffix: MARKUP, ..Plan::new(DHCP_FIRST, DHCP) };
    let settings = Settings { adjust, ..Settings::plain(PPPOE, 3600, "policer")? };
    let lab = Lab::start(plan, settings, quiet).await?;
    lab.dial_in(PPPOE, DHCP, quiet).await?;
    // Nobody asks for gaps here, and the browser needs the processors.
    lab.subscribers.probe(false);
    lab.subscribers.dial(STRANGER);
    let rule = json!({"action": "block", "dst_addr": "192.0.2.1", "label": odd("label")});
    let echoes = ("pppoe.lcp_echo_interval", json!(2));
    let good = [("system.name", json!(odd("site"))), ("firewall.rules.first", rule), echoes];
    commit(&lab, "good", good).await?;
    commit(&lab, "bad", [("system.location", json!("nowhere"))]).await?;
    Ok(lab)
}

/// Users are called as the simulated subscribers call themselves.
fn adjust(request: &mut InitRequest) {
    for user in &mut request.subscribers {
        user.username += MARKUP;
    }
}

/// Words with markup behind them: so they were written, and so a page has to show them.
fn odd(words: &str) -> String {
    format!("{words}{MARKUP}")
}

/// Puts values into force, under a comment.
async fn commit<const N: usize>(
    lab: &Lab,
    comment: &str,
    values: [(&str, Value); N],
) -> Result<()> {
    for (path, value) in values {
        let wanted = SetRequest { path: path.to_owned(), value };
        lab.cluster.ask(async |c| c.config_set(&wanted).await).await?;
    }
    let commit = CommitRequest { comment: odd(comment), ..CommitRequest::default() };
    lab.cluster.ask(async |c| c.config_commit(&commit).await).await?;
    Ok(())
}

/// One name for all nodes. A browser tries them in this order, `first` first.
fn hosts(lab: &Lab, first: NodeName) -> String {
    let mut nodes: Vec<NodeName> = (0..lab.cluster.nodes()).map(NodeName).collect();
    nodes.sort_by_key(|node| *node != first);
    let lines = nodes.iter().map(|node| format!("{} {NAME}\n", mgmt(node.0)));
    format!("127.0.0.1 localhost\n{}", lines.collect::<String>())
}

/// A lab, and somebody in front of its console.
struct Site {
    browser: Browser,
    lab: Lab,
    /// The text of axe-core.
    axe: Option<String>,
}

impl Site {
    async fn log_in(&self) -> Result<()> {
        self.browser.open(&format!("https://{NAME}:8443/")).await?;
        self.browser.fill("Name", ADMIN.0).await?;
        self.browser.fill("Password", ADMIN.1).await?;
        self.browser.press("Log in").await?;
        self.browser.reads(" answers").await
    }

    /// Looks for somebody from any page.
    async fn search(&self, words: &str) -> Result<()> {
        self.browser.fill("Find a subscriber", &format!("{words}{ENTER}")).await
    }

    async fn finds_caller(&self) -> Result<String> {
        self.search(&format!("user{CALLER}")).await?;
        self.browser.reads(&odd(&user_name(CALLER))).await?;
        Ok(String::new())
    }

    /// The caller's session, as the cluster knows it.
    async fn session(&self) -> Result<SubscriberSummary> {
        let username = Some(odd(&user_name(CALLER)));
        let query = SubscriberQuery { username, ..SubscriberQuery::default() };
        let level = ReadLevel::Linearizable;
        let found = self.lab.cluster.ask(async |c| c.subscribers(&query, level).await).await?;
        found.sessions.into_iter().next().context("the caller has no session")
    }

    async fn changes_rate(&self) -> Result<String> {
        self.browser.fill("Rate down", "7M").await?;
        self.browser.fill("Rate up", "3M").await?;
        self.browser.press("Change the rate").await?;
        self.browser.reads("7.0 Mbit/s down, 3.0 Mbit/s up").await?;
        let SubscriberSummary { rate_down, rate_up, .. } = self.session().await?;
        ensure!((rate_down, rate_up) == (7_000_000, 3_000_000), "it is {rate_down} and {rate_up}");
        Ok(String::new())
    }

    async fn disconnects(&self) -> Result<String> {
        let caller = &self.lab.subscribers.shared().seen[CALLER];
        let lost = caller.lost.load(Ordering::Acquire);
        self.browser.press("Disconnect").await?;
        let question = self.browser.agree().await?;
        ensure!(question.contains(&odd(&user_name(CALLER))), "it asks {question:?}");
        until("the caller's router dials anew", PATIENCE, || {
            ensure!(caller.lost.load(Ordering::Acquire) > lost, "its session goes on");
            ensure!(caller.address().is_some(), "it has no address yet");
            Ok(())
        })
        .await?;
        Ok(String::new())
    }

    /// Kills the owner, which has served the first page, and starts it again.
    async fn sees_takeover(&mut self, owner: NodeName) -> Result<String> {
        self.browser.follow("Overview").await?;
        self.browser.reads(&format!("{owner} answers")).await?;
        self.browser.reads(&format!("{owner} serves {GROUP}")).await?;
        self.lab.cluster.kill(owner)?;
        let seen = self.sees_heir_of(owner).await;
        self.lab.cluster.spawn(owner)?;
        self.lab.wait_ready(RECOVER).await?;
        seen
    }

    /// The open page shows the new owner by itself, and the next one comes from there without another login.
    async fn sees_heir_of(&self, owner: NodeName) -> Result<String> {
        let killed = boottime_now();
        let heir = (0..DATA_NODES).map(NodeName).find(|node| *node != owner);
        let heir = heir.context("there is no second data node")?;
        self.browser.reads(&format!("{heir} serves {GROUP}")).await?;
        let took = boottime_now().since(killed);
        self.browser.follow("Subscribers").await?;
        self.browser.reads(&format!("{heir} answers")).await?;
        Ok(format!("after {} ms", took.as_millis()))
    }

    async fn rolls_back(&self) -> Result<String> {
        self.browser.follow("Configuration").await?;
        self.browser.follow_row(&odd("good")).await?;
        self.browser.press("Make it the candidate").await?;
        self.browser.agree().await?;
        self.browser.fill("Why", &odd("back")).await?;
        self.browser.press("Commit").await?;
        self.browser.press("Keep what runs").await?;
        eventually("the former values are back", PATIENCE, || async {
            let config = self.lab.cluster.ask(async |c| c.config().await).await?.config;
            let system = &config["system"];
            ensure!(*system == json!({"name": odd("site")}), "it has {system}");
            Ok(String::new())
        })
        .await
    }
}
