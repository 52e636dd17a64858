//! Interfaces that go away and come back, and links that join or leave a bond.

use crate::ebpf::loader::free_others;
use crate::error::DataplaneError;
use crate::interfaces::devices::{Devices, Heard};
use crate::interfaces::rps::{is_card, spread_first_queue};
use crate::kernel::{Kernel, hear, hook, open_shaper};
use crate::sys::mutex::lock;
use crate::sys::rtnl::failed;
use futures::StreamExt as _;
use futures::channel::mpsc::UnboundedReceiver;
use rtnetlink::packet_core::NetlinkMessage;
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::sys::SocketAddr;
use rtnetlink::{MulticastGroup, new_multicast_connection};
use std::collections::BTreeSet;
use tracing::{info, warn};

/// How the devices differ from those that the programs are attached to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LinkNews {
    /// Not at all.
    Nothing,
    /// A bond sends by another of its links.
    Moved,
    /// A bond has other links.
    Links,
    /// These interfaces were made anew: nothing is attached to them.
    Anew(Vec<String>),
}

/// The kernel's word that some interface has changed, in the network namespace that it was opened in.
pub struct LinkEvents {
    messages: UnboundedReceiver<(NetlinkMessage<RouteNetlinkMessage>, SocketAddr)>,
    task: tokio::task::JoinHandle<()>,
}

impl Drop for LinkEvents {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl LinkEvents {
    /// Opens a netlink socket. Must run in a tokio runtime.
    ///
    /// # Errors
    /// [`DataplaneError::Netlink`].
    pub fn open() -> Result<Self, DataplaneError> {
        let (connection, _, messages) = new_multicast_connection(&[MulticastGroup::Link])
            .map_err(|e| failed("listen for changes of interfaces".to_owned(), &e))?;
        Ok(Self { messages, task: tokio::spawn(connection) })
    }

    /// Waits for the next change; those that have come by then count as one. Returns whether there will be more.
    pub async fn next(&mut self) -> bool {
        let mut next = self.messages.next().await;
        while next.is_some() {
            match self.messages.try_recv() {
                Ok(another) => next = Some(another),
                Err(_) => return true,
            }
        }
        false
    }
}

impl Kernel {
    /// Compares the devices that are there with those that the programs are attached to.
    pub(crate) async fn link_news(&self) -> Result<LinkNews, DataplaneError> {
        let there = self.interfaces.there().await?;
        let found = Devices::of(&self.cfg.access, self.cfg.core.as_deref(), &there);
        let mut devices = lock(&self.devices);
        // The next one of that name is another, even if it gets the same number.
        devices.interfaces.retain(|_, index| there.iter().any(|link| link.index == *index));
        devices.heard.retain(|index, _| there.iter().any(|link| link.index == *index));
        let found = found?;
        let anew = anew(&devices, &found);
        Ok(if !anew.is_empty() {
            LinkNews::Anew(anew.into_iter().collect())
        } else if devices.heard != found.heard {
            LinkNews::Links
        } else if devices.active != found.active {
            LinkNews::Moved
        } else {
            LinkNews::Nothing
        })
    }

    /// Attaches the programs to the devices that are there now. Routes and classes are for the reconciler.
    pub(crate) async fn attach_links(&self) -> Result<(), DataplaneError> {
        let _working = self.work.lock().await;
        let there = self.interfaces.there().await?;
        let devices = Devices::of(&self.cfg.access, self.cfg.core.as_deref(), &there)?;
        let anew = anew(&lock(&self.devices), &devices);
        hook(&self.cfg, &mut lock(&self.programs), &self.links, (&there, &devices), &anew)?;
        if !anew.is_empty() {
            open_shaper(&self.cfg).await?;
        }
        free_others(&devices, &there);
        self.change().forget_ports(&self.cfg.access, &devices)?;
        *lock(&self.devices) = devices.clone();
        let groups: Vec<_> = lock(&self.groups).values().cloned().collect();
        for group in groups {
            self.write_ports(self.slot(group.id)?, &group.ports)?;
        }
        *lock(&self.ways) = hear(&self.cfg, &mut lock(&self.programs), &devices)?;
        self.open_fast().await
    }

    pub(crate) fn spread_reception(&self) {
        let devices = lock(&self.devices).clone();
        for Heard { name, .. } in devices.heard.values().filter(|heard| is_card(&heard.name)) {
            match spread_first_queue(name) {
                Ok(true) => info!(interface = name, "all processors take part in what it receives"),
                Ok(false) => {}
                Err(error) => {
                    warn!(interface = name, %error, "one processor has all the work of PPPoE");
                }
            }
        }
    }
}

/// The interfaces that have another number than they had.
fn anew(old: &Devices, new: &Devices) -> BTreeSet<String> {
    let is_new = |(name, index): &(&String, &u32)| old.interfaces.get(*name) != Some(*index);
    new.interfaces.iter().filter(is_new).map(|(name, _)| name.clone()).collect()
}
