//! Browser test of the web console: the jobs of a support desk and of an engineer, and a failover in which the node
//! that served the page dies. It then checks every page for HTML injection and accessibility.

mod aifw;
mod browser;
mod conversion;
mod desk;
mod forms;
mod graphs;
mod line;
mod pages;
mod sso;
mod troubleshooting;

use crate::access::PRIVATE_POOL;
use crate::access::checks::{Checks, until};
use crate::lab::cluster::{
    ADMIN, DATA_NODES, GROUP, NodeName, Profile, Settings, eventually, user_name,
};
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

/// Number of PPPoE subscribers that log in. The next index is a subscriber that the cluster does not know.
const PPPOE: usize = 5;
const UNKNOWN_USER: usize = PPPOE;
/// Index of the subscriber that the support desk adds as a customer.
const NEWCOMER: usize = UNKNOWN_USER + 1;
const DHCP: usize = 2;
const DHCP_FIRST: usize = NEWCOMER + 1;
/// Index of the subscriber who calls the support desk.
const CALLER: usize = 3;
/// HTML injection payload appended to names: quotes, markup and two ways to run a script.
const MARKUP: &str = "\"'><img src=x onerror=ran=1><script>ran=1</script>";
/// DNS name that resolves to all nodes.
const NAME: &str = "console.test";
/// Chromium without its user interface, which takes much of the CPU time even when it is not shown.
const HEADLESS_SHELL: &str = "/usr/bin/chromium-headless-shell";
/// Timeout of the whole run.
const RUN_TIMEOUT: Duration = Duration::from_secs(900);
/// Timeout for a change to reach the cluster or a subscriber.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for a node to restart.
const RESTART_TIMEOUT: Duration = Duration::from_secs(30);

/// Options of the scenario.
#[derive(Clone, Debug, clap::Args)]
pub struct ConsoleArgs {
    /// Path of axe-core's `axe.min.js`. Without it the accessibility checks are skipped.
    #[arg(long)]
    pub axe: Option<PathBuf>,
    /// A directory in which npm has installed `oidc-provider`. Without it the single sign-on is skipped.
    #[arg(long, value_name = "DIR")]
    pub oidc_provider: Option<PathBuf>,
    /// Save pictures of every page in this directory, in each size and colour scheme.
    #[arg(long, value_name = "DIR")]
    pub screenshots: Option<PathBuf>,
    /// Use Chromium's headless shell, and check escaping and accessibility on only one page.
    #[arg(long)]
    pub quick: bool,
    /// Print only one line of JSON at the end.
    #[arg(long)]
    pub json: bool,
}

/// Runs the scenario on a lab network that is already built.
///
/// # Errors
/// The step that failed, or the number of failed checks.
pub async fn run(args: ConsoleArgs) -> Result<()> {
    let mut checks = Checks::new(args.json);
    let started = boottime_now();
    let outcome = tokio::time::timeout(RUN_TIMEOUT, scenario(&mut checks, &args)).await;
    let outcome =
        outcome.unwrap_or_else(|_| Err(anyhow!("not within {} s", RUN_TIMEOUT.as_secs())));
    checks.note("run", "the scenario completed", outcome.map(|()| String::new()));
    checks.report(boottime_now().since(started))
}

async fn scenario(checks: &mut Checks, args: &ConsoleArgs) -> Result<()> {
    let axe = args.axe.as_ref().map(std::fs::read_to_string).transpose()?;
    if axe.is_none() {
        checks.skip("pages", "accessibility", "axe-core is not installed");
    }
    let lab = start_lab(args.json).await?;
    let owner = lab.cluster.owner().await?;
    let browser = Browser::start(&hosts(&lab, owner), args.quick.then_some(HEADLESS_SHELL)).await?;
    let mut site = Site { browser, lab, axe, screenshots: args.screenshots.clone() };
    match &args.oidc_provider {
        Some(dir) => site.check_sso(checks, dir).await?,
        None => checks.skip("login", "single sign-on", "oidc-provider is not installed"),
    }
    site.log_in().await.context("login")?;
    let guided = site.sets_up(args.json).await;
    checks.note("engineer", "the set-up steps are shown until a subscriber is online", guided);
    let found = site.finds_caller().await;
    checks.note("support", "a subscriber is found by a username prefix", found);
    checks.note("support", "the line history shows traffic and LCP echoes", site.sees_line().await);
    checks.note("support", "the rate is changed", site.changes_rate().await);
    checks.note("support", "the session is disconnected", site.disconnects().await);
    let seen = site.sees_takeover(owner).await;
    checks.note(
        "cluster",
        "a failover is shown live when the node that served the page dies",
        seen,
    );
    checks.note(
        "cluster",
        "the restarted node has the line history again",
        site.has_line_history(owner).await,
    );
    checks.note("cluster", "a phone shows the page's buttons", site.fits_phone().await);
    checks.note("engineer", "a configuration is rolled back", site.rolls_back().await);
    checks.note("engineer", "a RouterOS export becomes the candidate", site.converts().await);
    let _radius = forms::start_radius()?;
    site.uses_forms(checks).await;
    support_jobs(checks, &site).await;
    if args.quick {
        site.check_menu_page(checks, "Subscribers").await;
    } else {
        site.check_all_pages(checks).await?;
        checks.note("pages", "ReDoc shows the API without the Internet", site.shows_redoc().await);
    }
    let moved = aifw::moves_group(&site.lab).await;
    checks.note("cluster", "AiFw's Demote and Promote move the group", moved);
    Ok(())
}

async fn support_jobs(checks: &mut Checks, site: &Site) {
    let mut note = |job, outcome| checks.note("support", job, outcome);
    note("a new customer gets online with a plan and an address", site.adds_customer().await);
    note("a customer is found by phone and MAC, and edited", site.edits_customer().await);
    note("the list of sessions has the customer's name and plan", site.lists_customer().await);
    note("an unknown DHCP client is offered as a customer", site.offers_customer().await);
    note("a list is imported after a preview", site.imports().await);
    note("a filtered list is restricted and exported", site.changes_and_exports_list().await);
    note("a customer is deleted", site.deletes_customer().await);
    note("a PPPoE login is traced", site.traces_login().await);
    note("a DHCP exchange is traced", site.traces_dhcp().await);
    note("a login that RADIUS rejects is traced", site.traces_refused_login().await);
    note("graphs show download, upload and the failover", site.sees_graphs().await);
    note("a graph shows the use of a pool and its port blocks", site.sees_pool_graph().await);
    // For IPv6 traffic.
    site.lab.subscribers.probe(true);
    note("tshark reads a capture from the console", site.captures().await);
    note("a capture by bngctl continues across a failover", site.captures_failover().await);
    note("traces and captures are audited", site.audits_troubleshooting().await);
    site.lab.subscribers.probe(false);
    site.lab.subscribers.load(Vec::new());
}

/// Starts a cluster with the injection payload in every field that users or their devices control.
async fn start_lab(quiet: bool) -> Result<Lab> {
    let plan =
        Plan { suffix: MARKUP, private: DHCP_FIRST, ipv6: true, ..Plan::light(DHCP_FIRST, DHCP) };
    // The browser takes the CPUs for seconds at a time, and no outage is measured.
    let settings =
        Settings { adjust, profile: Profile::Wan, ..Settings::plain(PPPOE, 3600, "policer")? };
    let lab = Lab::start(plan, settings, quiet).await?;
    let rule = json!({"action": "block", "dst_addr": "192.0.2.1", "label": with_markup("label")});
    let echoes = ("pppoe.lcp_echo_interval", json!(2));
    let good =
        [("system.name", json!(with_markup("site"))), ("firewall.rules.first", rule), echoes];
    commit(&lab, "good", good).await?;
    commit(&lab, "bad", [("system.location", json!("nowhere"))]).await?;
    Ok(lab)
}

/// Gives the PPPoE users CGNAT and IPv6, and appends the payload to their names, as the simulated subscribers do.
fn adjust(request: &mut InitRequest) {
    crate::access::adjust(request);
    for pool in &mut request.pools {
        if pool.name == PRIVATE_POOL {
            pool.range = "100.66.0.2-100.66.0.51".into();
        } else {
            // The lab's own hosts would get IPv6-only sessions.
            pool.ipv6 = None;
        }
    }
    for user in &mut request.subscribers {
        user.username += MARKUP;
    }
}

/// Appends the injection payload. A page must show the result as literal text.
fn with_markup(words: &str) -> String {
    format!("{words}{MARKUP}")
}

/// Sets configuration values and commits them with a comment.
async fn commit<const N: usize>(
    lab: &Lab,
    comment: &str,
    values: [(&str, Value); N],
) -> Result<()> {
    for (path, value) in values {
        let wanted = SetRequest { path: path.to_owned(), value };
        lab.cluster.request(async |c| c.config_set(&wanted).await).await?;
    }
    let commit = CommitRequest { comment: with_markup(comment), ..CommitRequest::default() };
    lab.cluster.request(async |c| c.config_commit(&commit).await).await?;
    Ok(())
}

/// Returns `/etc/hosts` lines that map [`NAME`] to all nodes. The browser tries them in order, starting with `first`.
fn hosts(lab: &Lab, first: NodeName) -> String {
    let mut nodes: Vec<NodeName> = (0..lab.cluster.nodes()).map(NodeName).collect();
    nodes.sort_by_key(|node| *node != first);
    let lines = nodes.iter().map(|node| format!("{} {NAME}\n", mgmt(node.0)));
    format!("127.0.0.1 localhost\n{}", lines.collect::<String>())
}

/// A lab and a browser on its console.
struct Site {
    browser: Browser,
    lab: Lab,
    /// Source code of axe-core.
    axe: Option<String>,
    screenshots: Option<PathBuf>,
}

impl Site {
    async fn log_in(&self) -> Result<()> {
        self.browser.open(&format!("https://{NAME}:8443/")).await?;
        self.browser.fill("Username", ADMIN.0).await?;
        self.browser.fill("Password", ADMIN.1).await?;
        self.browser.press("Log in").await?;
        self.browser.wait_for_text("Connected to ").await
    }

    async fn shows_redoc(&self) -> Result<String> {
        self.browser.open(&format!("https://{NAME}:8443/api/redoc")).await?;
        let title = || async {
            let title = self
                .browser
                .run("return document.querySelector('h1')?.textContent", &json!([]))
                .await?;
            title
                .as_str()
                .filter(|title| title.starts_with("Tandem API"))
                .map(str::to_owned)
                .context("it has no title")
        };
        // ReDoc takes seconds to read the document, and other labs run beside this one.
        eventually("the page is drawn", 6 * TIMEOUT, title).await
    }

    /// Connects the subscribers, which completes the last step that the overview lists.
    async fn sets_up(&self, quiet: bool) -> Result<String> {
        let listed = self.browser.wait_for_text("Add an address pool: done").await;
        self.lab.connect_subscribers(PPPOE, DHCP, quiet).await?;
        // This scenario measures no outages, and the browser needs the CPU.
        self.lab.subscribers.probe(false);
        self.lab.subscribers.connect(UNKNOWN_USER);
        listed?;
        // A node caches the overview for a second.
        eventually("the steps disappear", TIMEOUT, || async {
            self.browser.follow("Overview").await?;
            let page = self.browser.page_text().await?;
            ensure!(!page.contains("Set up this cluster"), "they are still shown");
            Ok(String::new())
        })
        .await
    }

    /// Searches for a subscriber with the search box that every page has.
    async fn search(&self, words: &str) -> Result<()> {
        self.browser.fill("Find a subscriber", &format!("{words}{ENTER}")).await
    }

    async fn finds_caller(&self) -> Result<String> {
        self.search(&format!("user{CALLER}")).await?;
        self.browser.wait_for_text(&with_markup(&user_name(CALLER))).await?;
        Ok(String::new())
    }

    /// Fetches the caller's session from the API.
    async fn session(&self) -> Result<SubscriberSummary> {
        let username = Some(with_markup(&user_name(CALLER)));
        let query = SubscriberQuery { username, ..SubscriberQuery::default() };
        let level = ReadLevel::Linearizable;
        let found = self.lab.cluster.request(async |c| c.subscribers(&query, level).await).await?;
        found.sessions.into_iter().next().context("the caller has no session")
    }

    async fn changes_rate(&self) -> Result<String> {
        self.browser.fill("Download rate", "7M").await?;
        self.browser.fill("Upload rate", "3M").await?;
        self.browser.press("Set rate").await?;
        self.browser.wait_for_text("7 Mbit/s down, 3 Mbit/s up").await?;
        let SubscriberSummary { rate_down, rate_up, .. } = self.session().await?;
        ensure!((rate_down, rate_up) == (7_000_000, 3_000_000), "got {rate_down}/{rate_up}");
        Ok(String::new())
    }

    async fn disconnects(&self) -> Result<String> {
        let caller = &self.lab.subscribers.shared().seen[CALLER];
        let lost = caller.lost.load(Ordering::Acquire);
        self.browser.press("Disconnect").await?;
        let question = self.browser.accept_dialog().await?;
        ensure!(
            question.contains(&with_markup(&user_name(CALLER))),
            "the dialog reads {question:?}"
        );
        until("the caller's router reconnects", TIMEOUT, || {
            ensure!(caller.lost.load(Ordering::Acquire) > lost, "the old session is still up");
            ensure!(caller.address().is_some(), "no address yet");
            Ok(())
        })
        .await?;
        Ok(String::new())
    }

    /// Kills the active node, which also served the overview page, and restarts it.
    async fn sees_takeover(&mut self, owner: NodeName) -> Result<String> {
        // A stall of the host may have moved the group since the browser connected.
        if self.lab.cluster.owner().await.is_ok_and(|active| active != owner) {
            self.lab.wait_ready(RESTART_TIMEOUT).await?;
            self.lab.cluster.planned().await?;
            self.lab.wait_ready(RESTART_TIMEOUT).await?;
        }
        self.browser.follow("Overview").await?;
        self.browser.wait_for_text(&format!("Connected to {owner}")).await?;
        self.browser.wait_for_text(&format!("{GROUP}: {owner} active, forwarding")).await?;
        self.lab.cluster.kill(owner)?;
        let seen = self.sees_successor_of(owner).await;
        self.lab.cluster.spawn(owner)?;
        self.lab.wait_ready(RESTART_TIMEOUT).await?;
        seen
    }

    /// Checks that the open page shows the new active node without a reload, and that the next page loads from it
    /// without a new login.
    async fn sees_successor_of(&self, owner: NodeName) -> Result<String> {
        let killed = boottime_now();
        let successor = (0..DATA_NODES).map(NodeName).find(|node| *node != owner);
        let successor = successor.context("there is no second data node")?;
        self.browser.wait_for_text(&format!("{GROUP}: {successor} active, forwarding")).await?;
        let took = boottime_now().since(killed);
        self.browser.follow("Subscribers").await?;
        self.browser.wait_for_text(&format!("Connected to {successor}")).await?;
        Ok(format!("after {} ms", took.as_millis()))
    }

    /// Opens the page with the candidate and the history of commits.
    async fn open_commits(&self) -> Result<()> {
        self.follow_all(&["Settings", "Commits and rollback"]).await
    }

    async fn rolls_back(&self) -> Result<String> {
        self.open_commits().await?;
        self.browser.follow_row(&with_markup("good")).await?;
        self.browser.press("Load as candidate").await?;
        self.browser.accept_dialog().await?;
        self.browser.fill("Comment", &with_markup("back")).await?;
        self.browser.press("Commit").await?;
        self.browser.press("Confirm").await?;
        eventually("the earlier values are restored", TIMEOUT, || async {
            let config = self.lab.cluster.request(async |c| c.config().await).await?.config;
            let system = &config["system"];
            ensure!(*system == json!({"name": with_markup("site")}), "system is {system}");
            Ok(String::new())
        })
        .await
    }
}
