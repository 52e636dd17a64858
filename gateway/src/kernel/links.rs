//! Keeps the data plane on this machine's interfaces, whichever devices they are now: by the kernel's own messages.

use crate::clock;
use crate::config::{Config, ConfigError};
use crate::eligibility::Fault;
use crate::peer::NodeContext;
use crate::resync::{RECHECK_TIMEOUT, Recheck};
use crate::subscribers::access::Ports;
use dataplane::{Dataplane, DataplaneError, LinkEvents, LinkNews, check_interfaces};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use tracing::{error, info, warn};

/// Pause before what failed is tried again, if the kernel says nothing before.
const RETRY: Duration = Duration::from_secs(1);

/// Attaches what was made anew, and lets this node own nothing while subscribers cannot be served through an interface.
pub async fn keep(local: NodeContext, recheck: Recheck, ports: BTreeMap<String, Ports>) {
    let Some(dataplane) = local.dataplane.clone().filter(|_| local.has_kernel()) else { return };
    dataplane.spread_reception();
    let keeper = Keeper { local, recheck, ports };
    loop {
        match LinkEvents::open() {
            Ok(mut events) => keeper.follow(&dataplane, &mut events).await,
            Err(error) => {
                error!(event = "TANDEM-INTERFACES-FAILED", %error, "changes of interfaces are not heard");
            }
        }
        clock::until(Some(clock::now() + RETRY)).await;
    }
}

/// Looks whether subscribers can be served through the interfaces of a configuration. Those that this machine does not have
/// are named and passed over: the file may be for another one.
///
/// # Errors
/// [`ConfigError::Value`] with what to do instead.
pub fn check(path: &Path, config: &Config) -> Result<(), ConfigError> {
    let Some(plane) = config.dataplane.as_ref().filter(|plane| !plane.simulated) else {
        return Ok(());
    };
    let access = plane.access_ports();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let looked = runtime.map(|rt| rt.block_on(check_interfaces(&access, plane.core.as_deref())));
    match looked {
        Ok(Ok(missing)) => {
            for name in missing {
                eprintln!(
                    "bngd: this machine has no interface {name}; a node needs it to serve subscribers"
                );
            }
            Ok(())
        }
        Ok(Err(DataplaneError::InterfaceUnfit { name, why, instead })) => {
            let text = std::fs::read_to_string(path).unwrap_or_default();
            let quoted = [format!("\"{name}\""), format!("'{name}'")];
            let is_it = |line: &str| quoted.iter().any(|quoted| line.contains(quoted));
            let line = text.lines().position(is_it).map_or(1, |at| at + 1);
            let is_core = plane.core.as_ref() == Some(&name);
            let key = if is_core { "dataplane.core" } else { "dataplane.access" };
            let problem = format!("interface {name} {why}; {instead}");
            Err(ConfigError::Value { path: path.to_owned(), line, key, problem })
        }
        // This machine cannot tell.
        Ok(Err(_)) | Err(_) => Ok(()),
    }
}

struct Keeper {
    local: NodeContext,
    recheck: Recheck,
    ports: BTreeMap<String, Ports>,
}

impl Keeper {
    async fn follow(&self, dataplane: &Dataplane, events: &mut LinkEvents) {
        loop {
            let again = match self.look(dataplane).await {
                Ok(()) => None,
                Err(why) => {
                    self.unserved(&why);
                    Some(clock::now() + RETRY)
                }
            };
            tokio::select! {
                more = events.next() => if !more { return },
                () = clock::until(again) => {}
            }
        }
    }

    /// Brings the data plane to the devices that are there, or says why subscribers are not served.
    async fn look(&self, dataplane: &Dataplane) -> Result<(), String> {
        let news = dataplane.link_news().await.map_err(|e| e.to_string())?;
        if let LinkNews::Anew(names) = &news {
            self.unserved(&format!("{} was made anew and is being prepared", names.join(", ")));
        }
        if news != LinkNews::Nothing {
            dataplane.attach_links().await.map_err(|e| e.to_string())?;
            self.ports.values().for_each(Ports::follow);
            dataplane.spread_reception();
        }
        if self.local.fitness.has(Fault::Interface) {
            // Routes and classes went with the device that was there before.
            if !self.recheck.ask(RECHECK_TIMEOUT).await {
                return Err("the kernel is not programmed for an interface yet".to_owned());
            }
            self.local.fitness.set(Fault::Interface, None);
            info!(event = "TANDEM-INTERFACE-BACK", "all interfaces are served again");
        }
        Ok(())
    }

    fn unserved(&self, why: &str) {
        if self.local.fitness.explain(Fault::Interface, why.to_owned()) {
            warn!(
                event = "TANDEM-INTERFACE-LOST",
                why, "subscribers cannot be served through an interface; this node owns no group"
            );
        }
    }
}
