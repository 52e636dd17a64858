//! Protobuf conversions for members, groups, pools, users and sessions.

use super::field::{Field, message, nested_message, required};
use super::{CommandError, proto};
use crate::state::{JoinToken, NatRecord};
use model::l2tp::CallId;
use model::{
    ApiRole, ApiUser, Attachment, DhcpSession, ExtraBlock, Group, Ipv4Range, MacAddr, NatBlock,
    NatPool, Node, Placement, Pool, PppSession, PppTransport, Rate, ServedHosts, SessionKind,
    Subscriber, Totp, UnixMs, Vlans,
};
use std::collections::BTreeSet;

message!(Node = Node, "node" { id, name, role, raft_addr, lease_addr, api_addr, });
message!(Rate = Rate, "rate" { down_bps, up_bps, });
message!(Pool = Pool, "pool" {
    name, group, service, range, prefix_len, gateway, dns, lease_s, nat, rate, reservations, ipv6, relays,
    options,
});
message!(NatPool = NatPool, "nat_pool" { public, ports_per_block, extra_blocks, last_port, });
message!(Subscriber = Subscriber, "subscriber" {
    username, password, rate, address, pool, is_suspended = suspended, plan, note, is_restricted = restricted, prefix,
    routes, full_name, phone, email, street_address, max_sessions,
});
message!(Totp = Totp, "totp" { secret, active, last_step, recovery, });
message!(PppSession = PppoeSession, "pppoe_session" {
    transport = sid, local_magic, peer_magic, mtu, mru, agent,
});
message!(DhcpSession = DhcpSession, "dhcp_session" {
    client_id, hostname, relay_info, expires_at = expires_at_ms, router, disallowed,
});
message!(NatBlock = NatBlock, "nat_block" { public, first_port, last_port, });
message!(ExtraBlock = ExtraBlock, "extra_block" { block, since = since_ms, });
message!(NatRecord = SnapshotNatRecord, "nat_record" {
    session, block, address, mac, username, from = from_ms, until = until_ms,
});

impl Field<Option<proto::Range>> for Ipv4Range {
    fn to_wire(&self) -> Option<proto::Range> {
        Some(proto::Range { first: self.first.into(), last: self.last.into() })
    }

    fn read(message: Option<proto::Range>, field: &'static str) -> Result<Self, CommandError> {
        let proto::Range { first, last } = required(message, field)?;
        if first > last {
            return Err(CommandError::OutOfRange { field, value: first.into() });
        }
        Ok(Self { first: first.into(), last: last.into() })
    }
}

impl From<&Group> for proto::Group {
    fn from(group: &Group) -> Self {
        let Placement { preempt, hold_down_s, arrival, awaited } = &group.placement;
        // Omit the default so that the encoding matches older builds.
        let hold_down_s =
            if *hold_down_s == Placement::HOLD_DOWN_S { None } else { Some(*hold_down_s) };
        Self {
            id: group.id.to_wire(),
            name: group.name.clone(),
            vrid: group.vrid.to_wire(),
            core_address: group.core_address.to_wire(),
            core_prefix_len: group.core_prefix_len.to_wire(),
            preferred: group.preferred.to_wire(),
            preempt: *preempt,
            hold_down_s,
            arrival: arrival.to_wire(),
            awaited: awaited.clone(),
            ac_name: group.ac_name.clone(),
            services: group.services.to_wire(),
            served_hosts: group.served_hosts.to_wire(),
            owner: group.owner.to_wire(),
            epoch: group.epoch.to_wire(),
            revision: group.revision.to_wire(),
        }
    }
}

impl TryFrom<proto::Group> for Group {
    type Error = CommandError;

    fn try_from(group: proto::Group) -> Result<Self, CommandError> {
        Ok(Self {
            id: Field::read(group.id, "group.id")?,
            name: group.name,
            vrid: Field::read(group.vrid, "group.vrid")?,
            core_address: Field::read(group.core_address, "group.core_address")?,
            core_prefix_len: Field::read(group.core_prefix_len, "group.core_prefix_len")?,
            preferred: Field::read(group.preferred, "group.preferred")?,
            placement: Placement {
                preempt: group.preempt,
                hold_down_s: group.hold_down_s.unwrap_or(Placement::HOLD_DOWN_S),
                arrival: Field::read(group.arrival, "group.arrival")?,
                awaited: group.awaited,
            },
            ac_name: group.ac_name,
            services: Field::read(group.services, "group.services")?,
            served_hosts: Field::read(group.served_hosts, "group.served_hosts")?,
            owner: Field::read(group.owner, "group.owner")?,
            epoch: Field::read(group.epoch, "group.epoch")?,
            revision: Field::read(group.revision, "group.revision")?,
        })
    }
}

nested_message!(Group = Group);
message!(ServedHosts = ServedHosts, "served_hosts" { percent, vlans, macs, });

impl Field<Vec<u64>> for BTreeSet<MacAddr> {
    fn to_wire(&self) -> Vec<u64> {
        self.iter().map(Field::to_wire).collect()
    }

    fn read(macs: Vec<u64>, field: &'static str) -> Result<Self, CommandError> {
        macs.into_iter().map(|mac| Field::read(mac, field)).collect()
    }
}

impl From<&ApiUser> for proto::ApiUser {
    fn from(user: &ApiUser) -> Self {
        // The two built-in roles keep their level 1 encoding.
        let (role, role_name) = match user.role.as_str() {
            ApiRole::OPERATOR => (proto::ApiRole::Operator, String::new()),
            ApiRole::ADMIN => (proto::ApiRole::Admin, String::new()),
            name => (proto::ApiRole::Unspecified, name.to_owned()),
        };
        Self {
            username: user.username.clone(),
            password_hash: user.password_hash.to_wire(),
            role: role.into(),
            role_name,
            disabled: !user.enabled,
            generation: user.generation,
            totp: user.totp.to_wire(),
            created_at_ms: user.created_at.to_wire(),
            modified: user.modified.to_wire(),
        }
    }
}

impl TryFrom<proto::ApiUser> for ApiUser {
    type Error = CommandError;

    fn try_from(user: proto::ApiUser) -> Result<Self, CommandError> {
        let unknown = CommandError::UnknownNumber { field: "api_user.role", number: user.role };
        let role = match proto::ApiRole::try_from(user.role) {
            Ok(proto::ApiRole::Operator) => ApiRole::operator(),
            Ok(proto::ApiRole::Admin) => ApiRole::admin(),
            Ok(proto::ApiRole::Unspecified) if !user.role_name.is_empty() => {
                ApiRole::new(user.role_name)
            }
            Ok(proto::ApiRole::Unspecified) | Err(_) => return Err(unknown),
        };
        Ok(Self {
            username: user.username,
            password_hash: Field::read(user.password_hash, "api_user.password_hash")?,
            role,
            enabled: !user.disabled,
            generation: user.generation,
            totp: Field::read(user.totp, "api_user.totp")?,
            created_at: Field::read(user.created_at_ms, "api_user.created_at_ms")?,
            modified: Field::read(user.modified, "api_user.modified")?,
        })
    }
}

nested_message!(ApiUser = ApiUser);

impl From<&Attachment> for proto::Attachment {
    fn from(attachment: &Attachment) -> Self {
        let Attachment { port, vlans, mac } = attachment;
        Self {
            port: port.to_wire(),
            outer_vlan: vlans.outer.to_wire(),
            inner_vlan: vlans.inner.to_wire(),
            mac: mac.to_wire(),
        }
    }
}

impl TryFrom<proto::Attachment> for Attachment {
    type Error = CommandError;

    fn try_from(message: proto::Attachment) -> Result<Self, CommandError> {
        Ok(Self {
            port: Field::read(message.port, "attachment.port")?,
            vlans: Vlans {
                outer: Field::read(message.outer_vlan, "attachment.outer_vlan")?,
                inner: Field::read(message.inner_vlan, "attachment.inner_vlan")?,
            },
            mac: Field::read(message.mac, "attachment.mac")?,
        })
    }
}

nested_message!(Attachment = Attachment);

impl Field<Option<proto::session::Kind>> for SessionKind {
    fn to_wire(&self) -> Option<proto::session::Kind> {
        use proto::session::Kind;
        Some(match self {
            Self::Ppp(pppoe) => Kind::Pppoe(pppoe.into()),
            Self::Dhcp(dhcp) => Kind::Dhcp(dhcp.into()),
            Self::Static(fixed) => Kind::StaticSession(fixed.into()),
        })
    }

    fn read(kind: Option<proto::session::Kind>, field: &'static str) -> Result<Self, CommandError> {
        use proto::session::Kind;
        Ok(match kind.ok_or(CommandError::UnknownVariant(field))? {
            Kind::Pppoe(pppoe) => Self::Ppp(pppoe.try_into()?),
            Kind::Dhcp(dhcp) => Self::Dhcp(dhcp.try_into()?),
            Kind::StaticSession(fixed) => Self::Static(fixed.try_into()?),
        })
    }
}

impl proto::JoinToken {
    pub(crate) fn new(hash: &[u8], token: &JoinToken) -> Self {
        let JoinToken { role, expires_at, issuer } = token;
        Self {
            hash: hash.to_vec(),
            role: role.to_wire(),
            expires_at_ms: expires_at.to_wire(),
            issuer: issuer.clone(),
        }
    }
}

impl TryFrom<proto::JoinToken> for (Vec<u8>, JoinToken) {
    type Error = CommandError;

    fn try_from(token: proto::JoinToken) -> Result<Self, CommandError> {
        let role = Field::read(token.role, "join_token.role")?;
        let expires_at = UnixMs(token.expires_at_ms);
        Ok((token.hash, JoinToken { role, expires_at, issuer: token.issuer }))
    }
}

impl Field<u32> for PppTransport {
    fn to_wire(&self) -> u32 {
        match *self {
            Self::Pppoe { sid } => sid.into(),
            Self::L2tp(CallId { tunnel, session }) => u32::from(tunnel) << 16 | u32::from(session),
        }
    }

    fn read(wire: u32, field: &'static str) -> Result<Self, CommandError> {
        let tunnel = u16::read(wire >> 16, field)?;
        let session = u16::read(wire & 0xffff, field)?;
        // No L2TP tunnel has the ID 0, so that value stands for PPPoE.
        if tunnel == 0 {
            Ok(Self::Pppoe { sid: session })
        } else {
            Ok(Self::L2tp(CallId { tunnel, session }))
        }
    }
}
