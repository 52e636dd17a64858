//! Failover demo: subscribers connect, the active node is killed, and every session survives.

mod proxy;

use crate::counters::Watch;
use crate::lab::cluster::{GROUP, Profile, Settings};
use crate::lab::faults::Fault;
use crate::lab::outcome::measured_during;
use crate::lab::probe::{Losses, Percentiles};
use crate::lab::stalls::Stalls;
use crate::lab::subscribers::Plan;
use crate::lab::topology::{Topology, mgmt};
use crate::scenario::{DATA_NODES, Lab, Measured, cluster_table};
use anyhow::{Result, ensure};
use serde_json::json;
use std::io::IsTerminal as _;
use tokio::signal::unix::{SignalKind, signal};

/// Command-line options of the demo.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct DemoArgs {
    /// PPPoE subscribers.
    #[arg(long, default_value_t = 100)]
    pub pppoe: usize,
    /// DHCP subscribers.
    #[arg(long, default_value_t = 100)]
    pub dhcp: usize,
    /// Timer profile of the cluster.
    #[arg(long, value_enum, default_value_t)]
    pub profile: Profile,
    /// Leave the lab running and print commands to try.
    #[arg(long)]
    pub keep: bool,
    /// Print only a final line of JSON.
    #[arg(long)]
    pub json: bool,
}

/// Builds the lab network. Call before spawning threads: the process enters the lab's namespace.
///
/// # Errors
/// Fails if the process is not root or the network cannot be built.
pub fn prepare() -> Result<()> {
    Topology::build(DATA_NODES)?;
    crate::lab::cluster::enter_ops()
}

/// Runs the demo. With `--keep` it returns the lab, for [`keep`].
///
/// # Errors
/// Returns an error if a step fails, a session is lost, two nodes were active at once, or counters miss packets.
pub async fn run(args: DemoArgs) -> Result<Option<Lab>> {
    let narrator = Narrator { quiet: args.json };
    let plan = Plan::new(args.pppoe, args.dhcp);
    let plain = Settings::plain(plan.pppoe, 3600, "policer")?;
    let settings = Settings { profile: args.profile, ..plain };
    let mut lab = Lab::start_connected(plan, settings, args.json).await?;
    narrator.show_cluster(&lab).await?;

    let owner = lab.cluster.owner().await?;
    let counters = Watch::start(&lab).await?;
    counters.wait_replicated(&lab).await?;
    let stalls = Stalls::watch();
    let before_kill = counters.snapshot(&lab).await?;

    narrator.say(&format!(
        "killing the active node, {owner}, with SIGKILL while all sessions carry traffic ..."
    ));
    let kill = lab.measure(Fault::Kill).await?;
    narrator.show_outage("kill", &kill);
    let after_kill = counters.snapshot(&lab).await?;
    let missing_kill = Watch::missing(&before_kill, &after_kill);
    narrator.show_cluster(&lab).await?;

    narrator.say(&format!("planned failover back to {owner} ..."));
    let planned = lab.measure(Fault::Planned).await?;
    narrator.show_outage("planned", &planned);
    let after_planned = counters.snapshot(&lab).await?;
    let missing_planned = Watch::missing(&after_kill, &after_planned);
    narrator.say(&format!(
        "  uncounted packets per session, at most: {missing_kill} after the kill, {missing_planned} after the planned failover"
    ));

    counters.verdict()?;
    let owners = lab.watcher.owners_max();
    let kept = kill.kept.kept.min(planned.kept.kept);
    let total = args.pppoe + args.dhcp;
    narrator.say(&format!(
        "\nkept {kept}/{total} sessions; active nodes at the same time: at most {owners}"
    ));
    if args.json {
        let line = json!({
            "sessions": {"pppoe": args.pppoe, "dhcp": args.dhcp},
            "kept": kept,
            "gap_ms": {"kill": gap_json(&kill), "planned": gap_json(&planned)},
            "owners_on_wire_max": owners,
            "packets_uncounted_max": {"kill": missing_kill, "planned": missing_planned},
        });
        println!("{line}");
    }

    ensure!(kept == total, "{} of {total} sessions were lost or had to reconnect", total - kept);
    ensure!(owners == 1, "{owners} nodes sent from the virtual MAC at the same time");
    let counted = check_counted(missing_kill, missing_planned, Watch::between_reports(&lab));
    measured_during(&stalls, counted)?;
    Ok(args.keep.then_some(lab))
}

/// A kill may lose the counts since the last report, and a planned failover none.
fn check_counted(missing_kill: u64, missing_planned: u64, bound: u64) -> Result<()> {
    ensure!(
        missing_kill <= bound,
        "{missing_kill} packets uncounted after the kill, at most {bound}"
    );
    ensure!(missing_planned == 0, "{missing_planned} packets uncounted after the planned failover");
    Ok(())
}

/// Returns the median and the longest outage of a fault, for the line of JSON.
fn gap_json(measured: &Measured) -> serde_json::Value {
    let gap = measured.gap();
    json!({"p50": gap.p50, "max": gap.max})
}

/// Prints the demo's progress, unless it is quiet.
struct Narrator {
    quiet: bool,
}

impl Narrator {
    fn say(&self, text: &str) {
        if !self.quiet {
            println!("{text}");
        }
    }

    async fn show_cluster(&self, lab: &Lab) -> Result<()> {
        let status = lab.cluster.status().await?;
        self.say(&format!("\n{}", cluster_table(&status)));
        Ok(())
    }

    fn show_outage(&self, name: &str, measured: &Measured) {
        let up = Percentiles::of_gaps(&[&measured.up]);
        let down = Percentiles::of_gaps(&[&measured.down]);
        self.say(&format!(
            "  {name}: traffic outage upstream p50 {} ms, max {} ms; downstream p50 {} ms, max {} ms (probes every 5 ms)",
            up.p50, up.max, down.p50, down.max
        ));
        let lost_up = Losses::of(&measured.up);
        let lost_down = Losses::of(&measured.down);
        self.say(&format!(
            "  probes lost per session: upstream p50 {}, max {}; downstream p50 {}, max {}",
            lost_up.p50, lost_up.max, lost_down.p50, lost_down.max
        ));
        self.say(&format!("  kept {}/{} sessions", measured.kept.kept, measured.kept.sessions));
    }
}

/// Prints commands to try. On a terminal it keeps the subscribers connected until Ctrl-C; otherwise it leaves the nodes
/// running and returns `true`.
///
/// # Errors
/// Fails if a lab binary is missing.
pub async fn keep(lab: Lab) -> Result<bool> {
    let (user, password) = crate::lab::cluster::ADMIN;
    let bngctl = crate::lab::cluster::sibling("bngctl")?.display().to_string();
    let ops = "ip netns exec tdm-ops";
    println!(
        "\nthe lab is up; from another terminal:\n\n\
         {ops} {bngctl} --insecure --url https://10.255.0.1:8443 --url https://10.255.0.2:8443 login \
         --username {user} --password {password}\n\
         {ops} {bngctl} cluster status\n\
         {ops} {bngctl} session list\n\
         {ops} {bngctl} group failover {GROUP}\n\
         {ops} curl -sk https://10.255.0.1:8443/api/v1/health\n\
         {ops} curl -sk -X POST https://10.255.0.2:8443/api/v1/auth/login -H 'Content-Type: application/json' \
         -d '{{\"username\":\"{user}\",\"password\":\"{password}\"}}'\n"
    );
    if std::io::stdin().is_terminal() {
        let address = proxy::open(lab.cluster.nodes())?;
        println!(
            "web console: https://{address}/ (user {user}, password {password}). Kill the active node to watch a failover:\n\n\
             kill -9 $(ip netns pids tdm-{})\n\n\
             press Ctrl-C to stop the lab",
            lab.cluster.owner().await?
        );
        let mut terminate = signal(SignalKind::terminate())?;
        tokio::select! {
            interrupted = tokio::signal::ctrl_c() => interrupted?,
            _ = terminate.recv() => {}
        }
        return Ok(false);
    }
    println!(
        "web console: https://{}:8443/ (user {user}, password {password}); start the browser with `{ops}`",
        mgmt(0)
    );
    println!("the simulated subscribers stop now; run `cargo xtask lab clean` to remove the lab");
    let Lab { watcher, subscribers, cluster } = lab;
    drop(watcher);
    drop(subscribers);
    cluster.leave_running();
    Ok(true)
}
