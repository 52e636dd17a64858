//! The assignments that the replicated state knows: those of running sessions, and of the last ones that have ended.

use super::super::record::{Record, Resource};
use super::interval::Interval;
use super::{Query, holder, ports_of};
use api::types::address::NatHolder;
use model::{MacAddr, Revision, SessionId};
use raft_store::State;
use std::net::{IpAddr, Ipv4Addr};

/// An assignment from the state's history.
struct Ended<'a> {
    session: SessionId,
    username: &'a str,
    mac: MacAddr,
    address: Ipv4Addr,
    resource: Resource,
    time: Interval,
}

impl Ended<'_> {
    fn holder(&self, state: &State) -> NatHolder {
        let (first_port, last_port) = ports_of(self.resource);
        let past = state.past_sessions_of(self.username).find(|past| past.id == self.session);
        NatHolder {
            id: self.session,
            username: self.username.to_owned(),
            mac_address: self.mac,
            is_l2tp: past.is_some_and(|past| past.attachment.l2tp_call().is_some()),
            private_ip: self.address,
            first_port,
            last_port,
            from: self.time.from.as_secs(),
            until: self.time.until.map(model::UnixMs::as_secs),
            lasted_longer: false,
            assigned: self.resource.to_string(),
            circuit_id: past.map(|past| past.circuit_id.to_string()).unwrap_or_default(),
            remote_id: String::new(),
        }
    }
}

pub(super) fn search_state(state: &State, query: Query) -> Vec<NatHolder> {
    let mut found = Vec::new();
    for session in state.sessions() {
        for resource in Resource::all_of(session) {
            if !resource.contains(query.address, query.port) {
                continue;
            }
            // Only a port block has a time of its own.
            let block =
                session.port_blocks().find(|(block, _)| resource == Resource::Ports(*block));
            let from = block.map_or(session.started_at, |(_, since)| since);
            if Interval::since(from).touches(query.period()) {
                let record = Record::assign(session, Vec::new(), from, Revision(0));
                found.push(holder(&record, resource, None));
            }
        }
    }
    // The history has no routes, and no IPv6 that a lookup could rely on.
    if let IpAddr::V4(address) = query.address {
        for ended in history(state, address, query) {
            if ended.time.touches(query.period()) {
                found.push(ended.holder(state));
            }
        }
    }
    found
}

fn history(state: &State, address: Ipv4Addr, query: Query) -> Vec<Ended<'_>> {
    let mut all = Vec::new();
    for record in state.nat_history(address, query.port, None) {
        all.push(Ended {
            session: record.session,
            username: &record.username,
            mac: record.mac,
            address: record.address,
            resource: Resource::Ports(record.block),
            time: Interval::between(record.from, record.until),
        });
    }
    // The newest come first, so the search ends at the time asked for.
    let at_ms = query.at.map_or(0, |at| at.saturating_mul(1000));
    for (username, past) in
        state.past_sessions(None).take_while(|(_, past)| past.ended_at.0 > at_ms)
    {
        if past.address == address {
            all.push(Ended {
                session: past.id,
                username,
                mac: past.attachment.mac,
                address,
                resource: Resource::Network(query.address.into()),
                time: Interval::between(past.began_at, past.ended_at),
            });
        }
    }
    all
}
