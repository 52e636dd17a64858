//! The incidents of each minute around the cluster: a RADIUS server restarts, and an attack on one subscriber fills the
//! core port. The cluster may report both, and nothing else.

use super::servers::{Server, Servers, wait_ready};
use crate::lab::cluster::{DATA_NODES, NodeName, pause};
use crate::lab::narrow_port::{self, NarrowPort};
use crate::lab::subscribers::Load;
use crate::scenario::Lab;
use anyhow::{Result, ensure};
use api::types::problem::{HealthCheck, Problem, ProblemSeverity};
use dataplane::boottime_now;
use model::Tick;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);
const SERVER_DOWN_FOR: Duration = Duration::from_secs(20);
const PORT_FULL_FOR: Duration = Duration::from_secs(30);
const FLOOD_BPS: u64 = 4 * narrow_port::BPS;
/// A report may outlast its incident by this much. A node retries a dead RADIUS server only every 30 s.
const CLEARED_WITHIN: Duration = Duration::from_secs(45);

/// Something that the cluster may rightly report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Incident {
    ServerDown(Server),
    PortFull,
}

impl Incident {
    fn is_reported_by(self, problem: &Problem) -> bool {
        let cause = &problem.cause;
        match self {
            Self::ServerDown(server) => {
                let names_server =
                    cause.contains(server.name()) || cause.contains(server.address());
                // The other server runs, so it would be false to report that subscribers cannot log in.
                let is_warning = problem.severity == ProblemSeverity::Warning;
                problem.check == HealthCheck::Radius && names_server && is_warning
            }
            Self::PortFull => {
                problem.check == HealthCheck::Ports
                    && cause.contains("core")
                    && cause.contains("full")
            }
        }
    }
}

/// The latest state of each incident that has happened.
#[derive(Default)]
pub(super) struct Excuses(RefCell<BTreeMap<Incident, State>>);

#[derive(Clone, Copy)]
enum State {
    Ongoing,
    EndedAt(Tick),
}

impl Excuses {
    fn set(&self, incident: Incident, state: State) {
        self.0.borrow_mut().insert(incident, state);
    }

    /// Whether `problem`, in the response to a request that was sent `at`, is the true report of an incident.
    pub(super) fn cover(&self, problem: &Problem, at: Tick) -> bool {
        self.0.borrow().iter().any(|(incident, state)| {
            let is_recent = match *state {
                State::Ongoing => true,
                State::EndedAt(end) => at <= end + CLEARED_WITHIN,
            };
            is_recent && incident.is_reported_by(problem)
        })
    }
}

/// Carries out the incidents.
pub(super) struct Incidents {
    servers: Servers,
}

impl Incidents {
    pub(super) fn new(servers: Servers) -> Self {
        Self { servers }
    }

    /// Runs the incidents of a minute, counted from 1, and returns at its end. Each incident recurs every other minute,
    /// which leaves time in which its report would be false.
    pub(super) async fn run_minute(
        &mut self,
        minute: u32,
        lab: &Lab,
        excuses: &Excuses,
    ) -> Result<()> {
        let end = boottime_now() + MINUTE;
        if minute % 2 == 1 {
            self.restart(Server::Main, excuses).await?;
            fill_core_port(lab, excuses).await?;
        } else {
            self.restart(Server::Backup, excuses).await?;
        }
        pause(end.since(boottime_now())).await;
        Ok(())
    }

    async fn restart(&mut self, server: Server, excuses: &Excuses) -> Result<()> {
        let process = self.servers.process(server);
        process.check()?;
        excuses.set(Incident::ServerDown(server), State::Ongoing);
        process.stop()?;
        pause(SERVER_DOWN_FOR).await;
        process.resume()?;
        wait_ready(process).await?;
        excuses.set(Incident::ServerDown(server), State::EndedAt(boottime_now()));
        Ok(())
    }
}

/// Sends one subscriber more than the core port carries. Both nodes have the same port, so a failover cannot help.
async fn fill_core_port(lab: &Lab, excuses: &Excuses) -> Result<()> {
    excuses.set(Incident::PortFull, State::Ongoing);
    let mut ports = Vec::new();
    for node in (0..DATA_NODES).map(NodeName) {
        ports.push(NarrowPort::begin(node)?);
    }
    lab.subscribers.load(vec![Load { session: 0, up_bps: 0, down_bps: FLOOD_BPS }]);
    pause(PORT_FULL_FOR).await;
    lab.subscribers.load(Vec::new());

    let mut drops = 0;
    for port in ports {
        drops += port.end()?;
    }
    excuses.set(Incident::PortFull, State::EndedAt(boottime_now()));
    ensure!(drops > 0, "the flood did not fill the core port");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_incident_excuses_only_its_own_report_and_only_until_soon_after_its_end() {
        let dead = |server: Server| {
            HealthCheck::Radius.warning(format!("{} does not answer", server.address()), "")
        };
        let excuses = Excuses::default();
        let end = Tick::from_ms(100_000);
        assert!(!excuses.cover(&dead(Server::Main), end), "nothing has happened");

        excuses.set(Incident::ServerDown(Server::Main), State::Ongoing);
        assert!(excuses.cover(&dead(Server::Main), end));
        assert!(!excuses.cover(&dead(Server::Backup), end));
        assert!(!excuses.cover(&dead(Server::Main).critical_if(true), end));

        excuses.set(Incident::ServerDown(Server::Main), State::EndedAt(end));
        assert!(excuses.cover(&dead(Server::Main), end + CLEARED_WITHIN));
        assert!(!excuses.cover(&dead(Server::Main), end + 2 * CLEARED_WITHIN));

        excuses.set(Incident::PortFull, State::Ongoing);
        assert!(excuses.cover(&HealthCheck::Ports.warning("The core port of n1 is full", ""), end));
        let blamed = HealthCheck::Routing.warning("The core router does not send a network", "");
        assert!(!excuses.cover(&blamed, end));
    }
}
