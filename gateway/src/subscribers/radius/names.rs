//! Sessions in the words of RADIUS.

use ::radius::{Addresses, Identity, Limits, Nas, PortType, Record, Status, TerminateCause};
use dataplane::Counters;
use model::{
    AgentIds, Attachment, Authorisation, GroupService, Session, Terms, UnixMs, Usage, Vlans,
    octets_of,
};
use raft_store::AccountingRecord;

/// Octets that the attribute of a vendor carries. RFC 2865 §5.26.
const AGENT_ID_MAX: usize = 247;

/// What a subscriber is called. All of it follows from replicated values that do not change while its session lasts.
pub(super) fn identity(
    given: &Authorisation,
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
    let port_type = match (service, outer, inner) {
        (GroupService::Dhcp, _, _) => PortType::Ethernet,
        (GroupService::Pppoe, 0, _) => PortType::Pppoe,
        (GroupService::Pppoe, _, 0) => PortType::PppoeVlan,
        (GroupService::Pppoe, _, _) => PortType::PppoeQinq,
    };
    // Of a session from before it had one of its own: eight bits of the port, twelve of each tag.
    let place =
        u32::from(attachment.port.0 & 0xff) << 24 | u32::from(outer) << 12 | u32::from(inner);
    // A PPPoE subscriber may have given octets that are no text; the name of an IPoE host is one that people type.
    let username = match service {
        GroupService::Pppoe => octets_of(&given.username),
        GroupService::Dhcp => given.username.clone().into_bytes(),
    };
    Identity {
        nas: Nas {
            address: given.nas_address,
            address_v6: None,
            identifier: given.nas_identifier.clone(),
        },
        username,
        session_id,
        port: Some(given.nas_port.unwrap_or(place)),
        port_id: attachment.line().to_string(),
        port_type,
        calling_station: attachment.mac.to_string(),
        called_station: String::new(),
        circuit_id,
        remote_id,
    }
}

/// What a session is called; `None` for one that no login has made.
pub(super) fn of_session(session: &Session) -> Option<(Identity, Addresses)> {
    let given = session.authorisation.as_deref()?;
    let service = session.kind.service();
    let id = session.accounting_id();
    let identity = identity(given, session.attachment, service, &session.agent_ids(), id);
    let ipv6 = session.ipv6.as_deref();
    let addresses = Addresses {
        ipv4: Some(session.address),
        ipv6: ipv6.and_then(|ipv6| ipv6.address),
        link_prefix: ipv6.and_then(|ipv6| ipv6.link),
        delegated_prefix: ipv6.and_then(|ipv6| ipv6.delegated),
    };
    Some((identity, addresses))
}

/// One record of a session; `None` for one that no login has made.
pub(super) fn record(session: &Session, at: UnixMs, status: Status) -> Option<Record> {
    let (identity, addresses) = of_session(session)?;
    let class = session.authorisation.as_deref()?.terms.class.clone();
    Some(Record { identity, class, addresses, started_at: session.started_at, at, status })
}

/// A record of the log.
pub(super) fn logged(record: &AccountingRecord) -> Option<Record> {
    let status = match record.end {
        None => Status::Start,
        Some(end) => {
            let usage = carried(end.usage.unwrap_or_default());
            Status::Stop(usage, TerminateCause::from(end.reason))
        }
    };
    self::record(&record.session, record.at, status)
}

/// What a server sets for a session, besides its rates, as the log keeps it.
pub(super) fn terms(limits: Limits) -> Terms {
    let Limits { rate: _, session_timeout_s, idle_timeout_s, interim_s, filters, class } = limits;
    Terms { session_timeout_s, idle_timeout_s, interim_s, filters, class }
}

/// Octets and packets as accounting counts them.
pub(super) fn carried(usage: Usage) -> ::radius::Usage {
    ::radius::Usage {
        input_octets: usage.octets_up,
        output_octets: usage.octets_down,
        input_packets: usage.packets_up,
        output_packets: usage.packets_down,
    }
}

/// Octets and packets as the kernel counts them.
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
    fn the_names_of_a_line_do_not_depend_on_the_node_or_the_build() {
        let given = Authorisation { username: "u".into(), ..Authorisation::default() };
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
            let names = identity(&given, attachment, service, &AgentIds::default(), String::new());
            assert_eq!(names.port, Some(port), "{port_id}");
            assert_eq!((names.port_id.as_str(), names.port_type), (port_id, port_type));
            assert_eq!(names.calling_station, "02:00:00:00:00:01");
            let own = Authorisation { nas_port: Some(7), ..given.clone() };
            let own = identity(&own, attachment, service, &AgentIds::default(), String::new());
            assert_eq!(own.port, Some(7));
        }
    }
}
