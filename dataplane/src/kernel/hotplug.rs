//! Interface hotplug: detects recreated interfaces and bond membership changes, and reattaches the programs.

use crate::ebpf::loader::detach_from_non_ports;
use crate::error::DataplaneError;
use crate::interfaces::devices::Devices;
use crate::kernel::Kernel;
use crate::kernel::attach::attach_tc_programs;
use crate::sys::mutex::lock;
use crate::sys::rtnl::{failed, serve};
use futures::{FutureExt as _, StreamExt as _};
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::proto::NetlinkUnsolicitedStream;
use rtnetlink::{MulticastGroup, new_multicast_connection};
use std::collections::BTreeSet;

/// Difference between the current devices and those that the programs are attached to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LinkChange {
    /// No change.
    Unchanged,
    /// A bond has switched its active member.
    ActiveMember,
    /// A bond has gained or lost members.
    Members,
    /// These interfaces were recreated and have no programs attached.
    Recreated(Vec<String>),
}

/// Netlink notifications of interface changes in the network namespace where it was opened.
pub struct LinkEvents {
    messages: NetlinkUnsolicitedStream<RouteNetlinkMessage>,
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
            .map_err(|e| failed("subscribe to interface changes".to_owned(), &e))?;
        Ok(Self { messages, task: serve(connection) })
    }

    /// Waits for the next change and coalesces any that are queued. Returns false once the socket is closed.
    pub async fn next(&mut self) -> bool {
        let mut next = self.messages.next().await;
        while let Some(Ok(_)) = next {
            match self.messages.next().now_or_never() {
                Some(another) => next = another,
                None => return true,
            }
        }
        false
    }
}

impl Kernel {
    /// Compares the current devices with those that the programs are attached to.
    pub(crate) async fn link_change(&self) -> Result<LinkChange, DataplaneError> {
        // The kernel deletes the IPv4 routes of an interface that goes down without a notification.
        self.route_audit.request();
        let present = self.interfaces.list().await?;
        let found = Devices::of(&self.cfg.access, self.cfg.core.interfaces(), &present);
        let mut devices = lock(&self.devices);
        // Forget deleted devices, so that a device recreated under the same name is new even if it reuses the ifindex.
        devices.interfaces.retain(|_, index| present.iter().any(|link| link.index == *index));
        devices.ingress.retain(|index, _| present.iter().any(|link| link.index == *index));
        let found = found?;
        let recreated = recreated(&devices, &found);
        Ok(if !recreated.is_empty() {
            LinkChange::Recreated(recreated.into_iter().collect())
        } else if devices.ingress != found.ingress || devices.lower != found.lower {
            LinkChange::Members
        } else if devices.active != found.active {
            LinkChange::ActiveMember
        } else {
            LinkChange::Unchanged
        })
    }

    /// Attaches the programs to the current devices. The reconciler restores routes and classes.
    pub(crate) async fn attach_links(&self) -> Result<(), DataplaneError> {
        let _working = self.work.lock().await;
        let present = self.interfaces.list().await?;
        let devices = Devices::of(&self.cfg.access, self.cfg.core.interfaces(), &present)?;
        let recreated = recreated(&lock(&self.devices), &devices);
        attach_tc_programs(&self.cfg, &mut lock(&self.programs), &self.links, &recreated)?;
        lock(&self.nics).disable_offloads(&self.links, &devices);
        // A recreated interface has lost its HTB trees.
        if !recreated.is_empty() {
            self.repair_trees().await?;
        }

        detach_from_non_ports(&devices, &present);
        self.maps_mut().prune_ports(&self.cfg.access, &devices)?;
        *lock(&self.devices) = devices.clone();
        let groups: Vec<_> = lock(&self.groups).values().cloned().collect();
        for group in groups {
            self.write_ports(self.slot(group.id)?, &group.ports)?;
        }

        lock(&self.programs).trace_devices(&devices)?;
        self.attach_xdp(&devices)?;
        self.update_fast_path().await
    }
}

/// Returns the interfaces whose ifindex has changed.
fn recreated(old: &Devices, new: &Devices) -> BTreeSet<String> {
    new.interfaces
        .iter()
        .filter(|(name, index)| old.interfaces.get(*name) != Some(*index))
        .map(|(name, _)| name.clone())
        .collect()
}
