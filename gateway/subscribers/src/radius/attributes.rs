//! Maps sessions to RADIUS attributes.
//!
//! A session's *authorisation* holds its identifiers for RADIUS and its Access-Accept. Its *attachment* is its port,
//! VLANs and MAC address, and `agent` describes its access line or L2TP tunnel. A *service* is a plan that RADIUS has
//! activated by name, and can have accounting records of its own.

use ::radius::{Addresses, Identity, Limits, Nas, PortType, Record, Status, TerminateCause};
use dataplane::Counters;
use model::{
    AgentIds, Attachment, DownReason, GroupService, RadiusIdentity, ServiceAccount, Session, Terms,
    TermsPatch, UnixMs, Usage, Vlans, octets_of,
};
use raft_store::AccountingRecord;

/// Maximum octets in a vendor-specific attribute. RFC 2865 §5.26.
const AGENT_ID_MAX: usize = 247;
/// The last line characteristic that is a rate.
const LAST_LINE_RATE: u8 = 0x8a;

/// Returns a subscriber's identifying attributes. They derive from replicated values that are constant during a
/// session, because servers match records by them, also after a failover.
pub(crate) fn identity(
    names: &RadiusIdentity,
    attachment: Attachment,
    service: GroupService,
    agent: &AgentIds,
    session_id: String,
) -> Identity {
    let [circuit_id, remote_id] = agent.octets().map(|mut id| {
        id.truncate(AGENT_ID_MAX);
        id
    });
    let Vlans { outer, inner } = attachment.vlans;
    // L2TP counts as the service `Pppoe`. A VLAN ID of 0 means that the tag is absent.
    let port_type = match (service, outer, inner) {
        (GroupService::Pppoe, _, _) if agent.tunnel.is_some() => PortType::Virtual,
        (GroupService::Dhcp, _, _) => PortType::Ethernet,
        (GroupService::Pppoe, 0, _) => PortType::Pppoe,
        (GroupService::Pppoe, _, 0) => PortType::PppoeVlan,
        (GroupService::Pppoe, _, _) => PortType::PppoeQinq,
    };
    // NAS-Port of older sessions that have none assigned: 8 bits of port and 12 bits of each VLAN tag.
    let legacy_port =
        u32::from(attachment.port.0 & 0xff) << 24 | u32::from(outer) << 12 | u32::from(inner);
    // A PPPoE username may be arbitrary octets, which are stored escaped as text. `octets_of` restores what the peer
    // sent. An IPoE username is always text.
    let username = match service {
        GroupService::Pppoe => octets_of(&names.username),
        GroupService::Dhcp => names.username.clone().into_bytes(),
    };

    // The authorisation stores the identifiers for which the operator has set a template. The others are empty, and
    // derive from the attachment, or from the calling and called numbers of an L2TP call.
    let model::StationIds { port_id, calling, called } =
        names.station_ids.as_deref().cloned().unwrap_or_default();
    let (own_calling, own_called) = match &agent.tunnel {
        Some(line) => line.info.numbers(),
        None => (attachment.mac.to_string(), String::new()),
    };
    Identity {
        nas: Nas {
            address: names.nas_address,
            address_v6: None,
            identifier: names.nas_identifier.clone(),
        },
        username,
        session_id,
        port: Some(names.nas_port.unwrap_or(legacy_port)),
        port_id: if port_id.is_empty() { attachment.line_name() } else { port_id },
        port_type,
        calling_station: if calling.is_empty() { own_calling } else { calling },
        called_station: if called.is_empty() { own_called } else { called },
        tunnel: agent.tunnel.clone(),
        // Only an Access-Request may add accel-ppp's attributes for the line IDs, and its builder sets this.
        has_accel_ids: false,
        line: agent
            .characteristics()
            .map(|(code, value)| (code, line_value(code, value, names)))
            .collect(),
        circuit_id,
        remote_id,
    }
}

/// Converts a line characteristic to the attribute of the same number. TR-101's rates are in kbit/s, and RFC 4679's in bit/s.
fn line_value(code: u8, value: &[u8], names: &RadiusIdentity) -> Vec<u8> {
    match <[u8; 4]>::try_from(value) {
        Ok(kbps) if code <= LAST_LINE_RATE && !names.has_line_kbps => {
            u32::from_be_bytes(kbps).saturating_mul(1000).to_be_bytes().to_vec()
        }
        Ok(_) | Err(_) => value.to_vec(),
    }
}

/// Returns a session's identity and addresses, or `None` if RADIUS servers do not know it.
pub(super) fn of_session(session: &Session) -> Option<(Identity, Addresses)> {
    Some(known_as(session, session.radius_identity()?))
}

/// Returns the identity and addresses that a session has under these names.
pub(super) fn known_as(session: &Session, names: &RadiusIdentity) -> (Identity, Addresses) {
    let service = session.kind.service();
    let id = session.accounting_id();
    let identity = identity(names, session.attachment, service, &session.agent_ids(), id);
    let ipv6 = session.ipv6.as_deref();
    let addresses = Addresses {
        ipv4: Some(session.address),
        ipv6: ipv6.and_then(|ipv6| ipv6.address),
        link_prefix: ipv6.and_then(|ipv6| ipv6.link),
        delegated_prefix: ipv6.and_then(|ipv6| ipv6.delegated),
        port_blocks: session.port_blocks().map(|(block, _)| block).collect(),
        returned_block: None,
    };
    (identity, addresses)
}

/// Returns an accounting record for a session, or for its service `account`. Returns `None` if the session has no
/// identity towards RADIUS. `end` is `None` for a Start. Otherwise it has the session's
/// counters, with a reason for a Stop and without one for an Interim-Update.
pub(super) fn record(
    session: &Session,
    account: Option<&ServiceAccount>,
    at: UnixMs,
    end: Option<(Usage, Option<DownReason>)>,
) -> Option<Record> {
    let (mut identity, addresses) = of_session(session)?;
    let status = match end {
        None => Status::Start,
        Some((total, reason)) => {
            // A service has only its own part of the session's traffic.
            let usage = to_radius_usage(match account {
                Some(account) => account.usage(total),
                None => session.accounted_usage(total),
            });
            match reason {
                None => Status::Interim(usage),
                Some(reason) => Status::Stop(usage, TerminateCause::from(reason)),
            }
        }
    };
    // A service has an Acct-Session-Id of its own, and names the session's ID as its parent.
    let mut service = None;
    if let Some(account) = account {
        let own_id = format!("{}:{}", identity.session_id, account.number);
        let parent_id = std::mem::replace(&mut identity.session_id, own_id);
        service = Some((account.service.clone(), parent_id));
    }
    let started_at = account.map_or(session.accounted_since(), |account| account.started_at);
    let class = session.class().to_vec();
    Some(Record { identity, class, addresses, started_at, at, status, service })
}

/// Converts an accounting record from the Raft log.
#[must_use]
pub fn from_log(record: &AccountingRecord) -> Option<Record> {
    if let Some(returned) = record.returned {
        let mut update =
            self::record(&record.session, None, record.at, Some((returned.usage, None)))?;
        update.addresses.returned_block = Some(returned.block);
        return Some(update);
    }
    let end = record.end.map(|end| (end.usage.unwrap_or_default(), Some(end.reason)));
    self::record(&record.session, record.service.as_ref(), record.at, end)
}

/// Converts a server's session attributes to the changes that they make. `accept::resolve_names` must have run, which
/// selects the plan and sorts out the filters. The Session-Timeout, the services, the pool and the DHCP settings are left
/// to the caller, because an Access-Accept and a CoA treat them differently.
pub(super) fn patch(limits: Limits) -> TermsPatch {
    TermsPatch {
        plan: limits.plan().map(str::to_owned).into(),
        down_bps: limits.rate.down_bps,
        up_bps: limits.rate.up_bps,
        burst: limits.burst,
        guaranteed: limits.guaranteed,
        upload_plan: limits.upload_plan,
        services: None,
        filters: if limits.filters.is_empty() { None } else { Some(limits.filters) },
        filter_groups: limits.filter_groups,
        class: if limits.class.is_empty() { None } else { Some(limits.class) },
        quota: limits.quota,
        limit: TermsPatch::limit_of(limits.shared_limit.map(|(_, name)| name)),
        idle_timeout_s: limits.idle_timeout_s.into(),
        interim_s: limits.interim_s,
    }
}

/// Returns the terms of an Access-Accept, which are its changes to a session that has nothing.
pub(super) fn terms(mut limits: Limits) -> Terms {
    let services = limits.services.drain(..).map(|(_, service)| service).collect();
    let session_timeout_s = limits.session_timeout_s;
    Terms { session_timeout_s, services, ..Terms::default().patched(patch(limits)) }
}

/// Converts usage to RADIUS accounting counters.
pub(super) fn to_radius_usage(usage: Usage) -> ::radius::Usage {
    ::radius::Usage {
        input_octets: usage.octets_up,
        output_octets: usage.octets_down,
        input_packets: usage.packets_up,
        output_packets: usage.packets_down,
    }
}

/// Converts kernel counters to usage.
pub fn usage(counters: Counters) -> Usage {
    Usage {
        octets_up: counters.bytes_up,
        packets_up: counters.packets_up,
        octets_down: counters.bytes_down,
        packets_down: counters.packets_down,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{MacAddr, PortId};

    #[test]
    fn line_attributes_are_stable_across_nodes_and_builds() {
        let authorisation = RadiusIdentity { username: "u".into(), ..RadiusIdentity::default() };
        let rows = [
            (GroupService::Pppoe, (0, 0), 0x0300_0000, "port3", PortType::Pppoe),
            (GroupService::Pppoe, (100, 0), 0x0306_4000, "port3.100", PortType::PppoeVlan),
            (GroupService::Pppoe, (100, 7), 0x0306_4007, "port3.100.7", PortType::PppoeQinq),
            (GroupService::Dhcp, (100, 7), 0x0306_4007, "port3.100.7", PortType::Ethernet),
        ];
        for (service, (outer, inner), port, port_id, port_type) in rows {
            let vlans = Vlans { outer, inner };
            let mac = MacAddr([2, 0, 0, 0, 0, 1]);
            let attachment = Attachment { port: PortId(3), vlans, mac };
            let names =
                identity(&authorisation, attachment, service, &AgentIds::default(), String::new());
            assert_eq!(names.port, Some(port), "{port_id}");
            assert_eq!((names.port_id.as_str(), names.port_type), (port_id, port_type));
            assert_eq!(names.calling_station, "02:00:00:00:00:01");
            let assigned = RadiusIdentity { nas_port: Some(7), ..authorisation.clone() };
            let assigned =
                identity(&assigned, attachment, service, &AgentIds::default(), String::new());
            assert_eq!(assigned.port, Some(7));
        }
    }
}
