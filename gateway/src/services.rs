//! Daemons of others that run beside ours on every data node: for the time, for names, for BGP and for the keys of IPsec.
//!
//! The replicated configuration says what they do. Each data node writes their files (`chrony`, `unbound`, `frr`, `charon`), lets their own checkers judge them
//! before a commit, and keeps them running (`keeper`), on standbys as on the owner: whoever takes a group over answers at once.

mod blocked;
mod charon;
mod chrony;
mod daemon;
mod files;
mod frr;
mod keeper;
mod log;
mod pauses;
mod runner;
mod site;
mod unbound;

pub use blocked::{is_used, names_key, names_of};
pub(crate) use charon::socket as charon_socket;
pub use chrony::{Heard, TIME, Tracking, sources, tracking};
pub use daemon::{Daemon, has_units};
pub use runner::systemctl;
pub use unbound::{DNS, Statistics};

use crate::peer::NodeContext;
use api::types::Configuration;
use api::types::service::ServiceInfo;
use daemon::Places;
use dataplane::DataplaneError;
use futures::future::{join, join_all};
use keeper::{Condition, Keeper};
use log::Log;
use model::NodeRole;
use raft_store::State;
use site::Site;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;
use tokio::sync::{Mutex, Notify, watch};

/// All of them.
pub const DAEMONS: [&Daemon; 5] = [&TIME, &DNS, &frr::BGP, &frr::ZEBRA, &charon::IPSEC];

/// Whether companions run on this node: it is a data node, and its machine is its own.
#[must_use]
pub fn has_companions(local: &NodeContext) -> bool {
    local.config.role == NodeRole::Data && local.has_kernel()
}

/// A daemon that a new configuration lets run otherwise than before.
pub struct Change {
    /// Which one.
    pub daemon: &'static Daemon,
    judged: String,
}

/// Whether both configurations say the same of companions, whose plans look at no other sections.
fn has_same_settings(a: &Configuration, b: &Configuration) -> bool {
    let vpn = |of: &Configuration| (of.vpn.address, of.vpn.group.clone(), of.vpn.ipsec.clone());
    a.time == b.time && a.dns == b.dns && a.bgp == b.bgp && vpn(a) == vpn(b)
}

/// What companions would do otherwise with `after` than with `before`; those that end are left out.
#[must_use]
pub fn changes(
    before: &Configuration,
    after: &Configuration,
    state: &State,
    local: &NodeContext,
) -> Vec<Change> {
    if has_same_settings(before, after) {
        return Vec::new();
    }
    let site = Site::of(state, local.me);
    let change = |daemon: &'static Daemon| {
        let places = Places::of(daemon, &local.config.name);
        let plan = |config| (daemon.plan)(config, &site, &places);
        let new = plan(after)?;
        (plan(before).as_ref() != Some(&new)).then_some(Change { daemon, judged: new.judged })
    };
    DAEMONS.into_iter().filter_map(change).collect()
}

impl Change {
    /// Why the daemon of this node would not start so; `None` also where it is not installed.
    pub async fn refusal(&self) -> Option<String> {
        let (checker, arguments) = self.daemon.checker?;
        match checker.run(arguments, &self.judged).await {
            // Who lacks the package is told by name.
            Ok(_) | Err(DataplaneError::ToolMissing { .. }) => None,
            Err(error) => Some(error.to_string()),
        }
    }
}

/// What the unbound of this node has counted; `None` when none answers.
pub async fn name_statistics(local: &NodeContext) -> Option<Statistics> {
    let places = Places::of(&DNS, &local.config.name);
    unbound::statistics(&places.main_file(&DNS)).await
}

/// The folder with the sockets of the FRR that speaks BGP on this node, when it is another than Debian's.
#[must_use]
pub fn frr_socket(local: &NodeContext) -> Option<PathBuf> {
    if crate::settings::running(&local.store.state()).config.bgp.enabled {
        return Some(Places::of(&frr::BGP, &local.config.name).state);
    }
    local.config.dataplane.as_ref()?.frr_socket.clone()
}

/// The companions of this node.
#[derive(Debug, Default)]
pub struct Companions {
    all: Vec<Companion>,
    frr_socket: Option<PathBuf>,
}

#[derive(Debug)]
struct Companion {
    daemon: &'static Daemon,
    log: Log,
    condition: watch::Receiver<Condition>,
    asked: Arc<Notify>,
    /// The version of its program, as of when that was changed last: asking takes a process.
    version: Mutex<(Option<SystemTime>, String)>,
}

impl Companions {
    /// Keeps them as the configuration says, from now on; there are none on a witness.
    #[must_use]
    pub fn start(local: &NodeContext) -> Self {
        if !has_companions(local) {
            return Self::default();
        }
        let start = |daemon: &'static Daemon| {
            let places = Places::of(daemon, &local.config.name);
            let (log, asked) = (Log::of(daemon), Arc::new(Notify::new()));
            let (tell, condition) = watch::channel(Condition::default());
            let keeper = Keeper::new((daemon, places, log.clone()), tell, asked.clone());
            tokio::spawn(keeper.run(local.store.clone(), local.me));
            Companion { daemon, log, condition, asked, version: Mutex::default() }
        };
        let frr_socket = local.config.dataplane.as_ref().and_then(|plane| plane.frr_socket.clone());
        Self { all: DAEMONS.into_iter().map(start).collect(), frr_socket }
    }

    fn find(&self, name: &str) -> Option<&Companion> {
        self.all.iter().find(|companion| companion.daemon.name == name)
    }

    /// How they are, and the machine's own FRR where it is installed.
    pub async fn list(&self) -> Vec<ServiceInfo> {
        if self.all.is_empty() {
            return Vec::new();
        }
        let ours = join_all(self.all.iter().map(Companion::info));
        let (mut all, frr) = join(ours, frr::info(self.frr_socket.as_deref())).await;
        all.extend(frr);
        all
    }

    /// How one of them is; `None` where none runs.
    pub async fn get(&self, name: &str) -> Option<ServiceInfo> {
        Some(self.find(name)?.info().await)
    }

    /// Whether one of them runs.
    #[must_use]
    pub fn is_running(&self, name: &str) -> bool {
        self.find(name).is_some_and(|companion| companion.condition.borrow().running)
    }

    /// Whether each runs that should, and how often it died, by name.
    pub fn counts(&self) -> impl Iterator<Item = (&'static str, Option<bool>, u64)> {
        self.all.iter().map(|companion| {
            let condition = companion.condition.borrow();
            let running = condition.enabled.then_some(condition.running);
            (companion.daemon.name, running, condition.deaths)
        })
    }

    /// Lets one start anew, if it is to run; whether it is installed, and `None` where none runs.
    pub fn restart(&self, name: &str) -> Option<bool> {
        let companion = self.find(name)?;
        companion.asked.notify_one();
        Some(companion.daemon.is_installed())
    }

    /// The newest lines of its log that `is_wanted`, the oldest first; none where none runs.
    ///
    /// # Errors
    /// Why the log cannot be read.
    pub async fn log(
        &self,
        name: &str,
        count: usize,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Result<Vec<String>, String> {
        match self.find(name) {
            Some(companion) => companion.log.lines(count, is_wanted).await,
            None => Ok(Vec::new()),
        }
    }
}

impl Companion {
    async fn version(&self) -> String {
        let changed = self.daemon.path().metadata().and_then(|file| file.modified()).ok();
        let mut known = self.version.lock().await;
        if known.0 != changed {
            *known = (changed, self.daemon.version().await);
        }
        known.1.clone()
    }

    async fn info(&self) -> ServiceInfo {
        let Condition { enabled, running, deaths, problem } = self.condition.borrow().clone();
        let installed = self.daemon.is_installed();
        ServiceInfo {
            name: self.daemon.name.to_owned(),
            program: self.daemon.program().to_owned(),
            package: self.daemon.tool.package.to_owned(),
            installed,
            version: self.version().await,
            enabled,
            running,
            restarts: deaths,
            problem,
        }
    }
}
