//! `bench console`: page load times of the web console, and the CPU cost of live updates, on a single node with
//! simulated sessions.

use super::etcd::Scratch;
use crate::lab::cluster::{ADMIN, eventually, pause, sibling};
use crate::lab::probe::Percentiles;
use crate::scenario::spinner;
use anyhow::{Context as _, Result, ensure};
use nix::time::ClockId;
use nix::unistd::Pid;
use reqwest::header;
use serde::Serialize;
use std::fs::{self, File};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::io::AsyncReadExt as _;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// Address of the node. The port is free because the lab runs in its own network namespace.
const LISTEN: &str = "127.0.0.1:8443";
/// Timeout for the node to create all its sessions.
const START_TIMEOUT: Duration = Duration::from_secs(120);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// Assets that a browser loads with the overview.
const ASSETS: [&str; 2] = ["/console/style.css", "/console/script.js"];
/// Number of times that the overview and the list are loaded.
const LOADS: usize = 15;
/// Pause between overview loads, longer than the node's one-second cache.
const LOAD_INTERVAL: Duration = Duration::from_millis(1100);
/// Number of subscribers read per pass through the list.
const ROWS: usize = 1000;

/// Options of the benchmark.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct ConsoleArgs {
    /// Number of sessions while the overview is measured.
    #[arg(long, default_value_t = 10_000)]
    pub sessions: u32,
    /// Number of sessions while the list is measured, at most 120,000.
    #[arg(long, default_value_t = 100_000)]
    pub listed: u32,
    /// Number of consoles open at the same time.
    #[arg(long, default_value_t = 20)]
    pub watchers: usize,
    /// Number of rounds; each measures the node idle and then with open consoles.
    #[arg(long, default_value_t = 3)]
    pub rounds: u32,
    /// Duration of each measurement.
    #[arg(long, value_name = "S", default_value_t = 10)]
    pub seconds: u64,
    /// Print only one line of JSON at the end.
    #[arg(long)]
    pub json: bool,
}

/// The JSON result line.
#[derive(Debug, Serialize)]
struct Report {
    first_page_ms: Percentiles,
    /// Size of the overview, including its style sheet and script.
    first_page_octets: usize,
    /// CPU use of all open consoles together, in percent of one core.
    watchers_cpu_percent: f64,
    /// CPU use without open consoles.
    idle_cpu_percent: f64,
    watchers: usize,
    sessions: u32,
    /// Time to read 1,000 subscribers, which takes `list_pages` pages.
    list_ms: Percentiles,
    list_pages: usize,
    listed_sessions: u32,
}

/// Runs the benchmark on a lab network that is already built.
///
/// # Errors
/// Fails if a node does not start or a page does not load.
pub async fn run(args: ConsoleArgs) -> Result<()> {
    let scratch = Scratch::new()?;
    let node = Node::start(&scratch, args.sessions, args.json).await?;
    let (mut first, first_page_octets) = node.first_page().await?;
    let (idle, watched) = node.watched(&args).await?;
    drop(node);
    let node = Node::start(&scratch, args.listed, args.json).await?;
    let (mut lists, list_pages) = node.lists().await?;
    let percent = |part: f64| (part * 10_000.0).round() / 100.0;
    let report = Report {
        first_page_ms: Percentiles::of(&mut first),
        first_page_octets,
        watchers_cpu_percent: percent(watched - idle),
        idle_cpu_percent: percent(idle),
        watchers: args.watchers,
        sessions: args.sessions,
        list_ms: Percentiles::of(&mut lists),
        list_pages,
        listed_sessions: args.listed,
    };
    if !args.json {
        print_table(&report);
    }
    println!("{}", serde_json::to_string(&report)?);
    Ok(())
}

fn print_table(report: &Report) {
    let ms = |ms: &Percentiles| format!("p50 {} ms, p99 {} ms, max {} ms", ms.p50, ms.p99, ms.max);
    let Report { first_page_octets, watchers, watchers_cpu_percent, idle_cpu_percent, .. } = report;
    println!("\noverview: {}, {first_page_octets} bytes", ms(&report.first_page_ms));
    println!(
        "{watchers} open consoles: {watchers_cpu_percent} % of a core; idle: {idle_cpu_percent} %"
    );
    println!(
        "{ROWS} of {} subscribers in {} pages: {}",
        report.listed_sessions,
        report.list_pages,
        ms(&report.list_ms)
    );
}

/// A `bngd dev` process and an administrator's login. Dropping it kills the process.
struct Node {
    process: Child,
    http: reqwest::Client,
    cookies: String,
}

impl Node {
    async fn start(scratch: &Scratch, sessions: u32, quiet: bool) -> Result<Self> {
        let step = spinner(quiet, &format!("a node with {sessions} sessions"));
        let dir = scratch.path().join(format!("console-{sessions}"));
        fs::create_dir_all(&dir)?;
        let (stdout, log) = (dir.join("said"), dir.join("bngd.log"));
        let http = reqwest::Client::builder()
            .tls_danger_accept_invalid_certs(true)
            .redirect(reqwest::redirect::Policy::none())
            .http1_only()
            .no_proxy()
            .timeout(RESPONSE_TIMEOUT)
            .build()?;
        let process = Command::new(sibling("bngd")?)
            .args(["dev", "--listen", LISTEN, "--password", ADMIN.1])
            .args(["--sessions", &sessions.to_string(), "--data-dir"])
            .arg(dir.join("data"))
            .stdin(Stdio::null())
            .stdout(File::create(&stdout)?)
            .stderr(File::create(&log)?)
            .spawn()?;
        let mut this = Self { process, http, cookies: String::new() };
        eventually("the node reports ready", START_TIMEOUT, || async {
            ensure!(!fs::read_to_string(&stdout)?.is_empty(), "no output yet");
            Ok(())
        })
        .await
        .with_context(|| format!("log: {}", log.display()))?;
        this.cookies = this.log_in().await?;
        step.finish_with_message(format!("a node with {sessions} sessions"));
        Ok(this)
    }

    /// Logs in through the login form and returns the cookies.
    async fn log_in(&self) -> Result<String> {
        let request = self.http.post(format!("https://{LISTEN}/login"));
        let response = request
            .header(header::ORIGIN, format!("https://{LISTEN}"))
            .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(format!("username={}&password={}", ADMIN.0, ADMIN.1))
            .send()
            .await?;
        let cookies = response.headers().get_all(header::SET_COOKIE).iter();
        let cookies = cookies.filter_map(|cookie| cookie.to_str().ok()?.split(';').next());
        let cookies = cookies.collect::<Vec<_>>().join("; ");
        ensure!(!cookies.is_empty(), "the login returned {}", response.status());
        Ok(cookies)
    }

    /// Fetches a path and returns the body and the time taken.
    async fn load(&self, path: &str) -> Result<(String, Duration)> {
        let started = Instant::now();
        let request = self.http.get(format!("https://{LISTEN}{path}"));
        let response = request.header(header::COOKIE, &self.cookies).send().await?;
        let text = response.error_for_status()?.text().await?;
        Ok((text, started.elapsed()))
    }

    /// Returns the load times of the overview, and its size in bytes including assets.
    async fn first_page(&self) -> Result<(Vec<Duration>, usize)> {
        let (mut all, mut bytes) = (Vec::new(), 0);
        for _ in 0..LOADS {
            pause(LOAD_INTERVAL).await;
            let (page, took) = self.load("/").await?;
            ensure!(page.contains("/console/live"), "not logged in");
            bytes = page.len();
            all.push(took);
        }
        for asset in ASSETS {
            bytes += self.load(asset).await?.0.len();
        }
        Ok((all, bytes))
    }

    /// Returns the times to read [`ROWS`] subscribers, and the number of pages that takes.
    async fn lists(&self) -> Result<(Vec<Duration>, usize)> {
        let (mut all, mut pages) = (Vec::new(), 0);
        for _ in 0..LOADS {
            let (mut rows, mut took, mut path) = (0, Duration::ZERO, "/subscribers".to_owned());
            pages = 0;
            while rows < ROWS {
                let (page, elapsed) = self.load(&path).await?;
                rows += page.matches("<th scope=\"row\">").count();
                took += elapsed;
                pages += 1;
                let next = page.split("after=").nth(1).context("the list ends early")?;
                let next: String = next.chars().take_while(char::is_ascii_digit).collect();
                path = format!("/subscribers?after={next}");
            }
            all.push(took);
        }
        Ok((all, pages))
    }

    /// Returns the node's CPU use as a fraction of a core, idle and with open consoles.
    async fn watched(&self, args: &ConsoleArgs) -> Result<(f64, f64)> {
        let step = spinner(args.json, &format!("{} open consoles", args.watchers));
        let duration = Duration::from_secs(args.seconds);
        let (mut idle, mut watched) = (0.0, 0.0);
        for _ in 0..args.rounds {
            idle += self.cpu_use(duration).await?;
            let watchers = self.watch(args.watchers).await?;
            watched += self.cpu_use(duration).await?;
            watchers.check()?;
        }
        step.finish_with_message(format!("{} open consoles", args.watchers));
        let rounds = f64::from(args.rounds.max(1));
        Ok((idle / rounds, watched / rounds))
    }

    /// Measures the node's CPU use over `duration`, as a fraction of a core.
    async fn cpu_use(&self, duration: Duration) -> Result<f64> {
        let clock = ClockId::pid_cpu_clock_id(Pid::from_raw(i32::try_from(self.process.id())?))?;
        let (began, before) = (Instant::now(), Duration::from(clock.now()?));
        pause(duration).await;
        let used = Duration::from(clock.now()?).saturating_sub(before);
        Ok(used.as_secs_f64() / began.elapsed().as_secs_f64())
    }

    /// Opens live-update WebSockets, which read until they are dropped.
    async fn watch(&self, consoles: usize) -> Result<Watchers> {
        let mut watchers = Watchers { reading: JoinSet::new(), received: Vec::new() };
        for _ in 0..consoles {
            let request = self.http.get(format!("https://{LISTEN}/console/live"));
            let response = request
                .header(header::COOKIE, &self.cookies)
                .header(header::ORIGIN, format!("https://{LISTEN}"))
                .header(header::CONNECTION, "upgrade")
                .header(header::UPGRADE, "websocket")
                .header(header::SEC_WEBSOCKET_VERSION, "13")
                .header(header::SEC_WEBSOCKET_KEY, "dGhlIHNhbXBsZSBub25jZQ==")
                .send()
                .await?;
            let mut socket = response.upgrade().await?;
            let received = Arc::new(AtomicUsize::new(0));
            watchers.received.push(received.clone());
            watchers.reading.spawn(async move {
                let mut bytes = [0; 16_384];
                while let Ok(n @ 1..) = socket.read(&mut bytes).await {
                    received.fetch_add(n, Ordering::AcqRel);
                }
            });
        }
        Ok(watchers)
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Open consoles, and the bytes that each has received.
struct Watchers {
    reading: JoinSet<()>,
    received: Vec<Arc<AtomicUsize>>,
}

impl Watchers {
    /// Fails if a console received nothing or was disconnected.
    fn check(mut self) -> Result<()> {
        ensure!(self.reading.try_join_next().is_none(), "the node has closed a console");
        let silent =
            self.received.iter().filter(|received| received.load(Ordering::Acquire) == 0).count();
        ensure!(silent == 0, "{silent} consoles received nothing");
        Ok(())
    }
}
