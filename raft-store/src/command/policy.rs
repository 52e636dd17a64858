//! Commands for static subscribers, DHCP subscriber policies and bans, and their protobuf conversions.

use super::field::{Field, message, nested_message, required};
use super::{Command, CommandError, proto};
use crate::state::{LeaseHolder, LeasePolicy};
use model::{
    Attachment, Ban, BanScope, GroupId, Ipv4Net, Line, MacAddr, Rate, StaticSession, UnixMs, Vlans,
};
use std::net::Ipv4Addr;

/// Request to add or update a static subscriber.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PutStatic {
    /// The group that serves it. The address must be in the subnet of one of the group's IPoE pools.
    pub group: GroupId,
    /// Its address, which must be unused. An address inside a pool's range is withheld from DHCP.
    pub address: Ipv4Addr,
    /// Its MAC address and access line bindings, and whether it is allowed.
    pub fixed: StaticSession,
    /// Its rate. `None` keeps an existing subscriber's rate, or uses the pool's for a new one.
    pub rate: Option<Rate>,
    /// Where it was seen as a pending host. Ignored if that conflicts with the bindings in `fixed`.
    pub seen: Option<Attachment>,
}

/// A change to a static subscriber.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StaticEdit {
    /// Allows or drops its traffic.
    Allow(bool),
    /// Sets its rate limit.
    Rate(Rate),
    /// Binds the address to a MAC address.
    Bind(MacAddr),
    /// Removes the MAC address binding.
    Unbind,
    /// Binds the address to a port and VLANs, or removes that binding.
    Line(Option<Line>),
}

/// A change to the policy of a DHCP subscriber.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseEdit {
    /// Allows or drops its traffic. The setting persists across leases.
    Allow(bool),
    /// Sets its rate limit: permanently for a reserved address, otherwise until the session ends.
    Rate(Rate),
}

message!(StaticSession = StaticSession, "static_session" { mac, line, allowed, });
message!(PutStatic = PutStatic, "put_static" { group, address, fixed, rate, seen, });

impl From<&Line> for proto::Line {
    fn from(line: &Line) -> Self {
        Self {
            port: line.port.to_wire(),
            outer_vlan: line.vlans.outer.to_wire(),
            inner_vlan: line.vlans.inner.to_wire(),
        }
    }
}

impl TryFrom<proto::Line> for Line {
    type Error = CommandError;

    fn try_from(message: proto::Line) -> Result<Self, CommandError> {
        Ok(Self {
            port: Field::read(message.port, "line.port")?,
            vlans: Vlans {
                outer: Field::read(message.outer_vlan, "line.outer_vlan")?,
                inner: Field::read(message.inner_vlan, "line.inner_vlan")?,
            },
        })
    }
}

nested_message!(Line = Line);

/// Encodes an edit of the static subscriber at `address`.
pub(super) fn edit_message(address: Ipv4Addr, edit: StaticEdit) -> proto::EditStatic {
    use proto::edit_static::Edit;
    let edit = match edit {
        StaticEdit::Allow(allowed) => Edit::Allow(allowed),
        StaticEdit::Rate(rate) => Edit::Rate(rate.to_wire()),
        StaticEdit::Bind(mac) => Edit::Bind(mac.to_wire()),
        StaticEdit::Unbind => Edit::Unbind(proto::Unbind {}),
        StaticEdit::Line(Some(line)) => Edit::BindLine(line.to_wire()),
        StaticEdit::Line(None) => Edit::UnbindLine(proto::Unbind {}),
    };
    proto::EditStatic { address: address.into(), edit: Some(edit) }
}

pub(super) fn edit(message: proto::EditStatic) -> Result<Command, CommandError> {
    use proto::edit_static::Edit;
    let edit = match message.edit {
        Some(Edit::Allow(allowed)) => StaticEdit::Allow(allowed),
        Some(Edit::Rate(rate)) => StaticEdit::Rate(rate.try_into()?),
        Some(Edit::Bind(number)) => StaticEdit::Bind(Field::read(number, "edit_static.bind")?),
        Some(Edit::Unbind(proto::Unbind {})) => StaticEdit::Unbind,
        Some(Edit::BindLine(message)) => StaticEdit::Line(Some(message.try_into()?)),
        Some(Edit::UnbindLine(proto::Unbind {})) => StaticEdit::Line(None),
        None => return Err(CommandError::UnknownVariant("edit_static.edit")),
    };
    Ok(Command::EditStatic { address: message.address.into(), edit })
}

/// Encodes an edit of the DHCP subscriber at `address`.
pub(super) fn lease_edit_message(address: Ipv4Addr, edit: LeaseEdit) -> proto::EditLease {
    use proto::edit_lease::Edit;
    let edit = match edit {
        LeaseEdit::Allow(allowed) => Edit::Allow(allowed),
        LeaseEdit::Rate(rate) => Edit::Rate(rate.to_wire()),
    };
    proto::EditLease { address: address.into(), edit: Some(edit) }
}

pub(super) fn lease_edit(message: proto::EditLease) -> Result<Command, CommandError> {
    use proto::edit_lease::Edit;
    let edit = match message.edit {
        Some(Edit::Allow(allowed)) => LeaseEdit::Allow(allowed),
        Some(Edit::Rate(rate)) => LeaseEdit::Rate(rate.try_into()?),
        None => return Err(CommandError::UnknownVariant("edit_lease.edit")),
    };
    Ok(Command::EditLease { address: message.address.into(), edit })
}

pub(crate) fn ban_message(network: Ipv4Net, scope: BanScope) -> proto::BanRule {
    proto::BanRule {
        address: network.address().into(),
        prefix_len: network.prefix_len().into(),
        scope: scope.to_wire(),
    }
}

pub(super) fn ban_rule(message: proto::BanRule) -> Result<(Ipv4Net, BanScope), CommandError> {
    let proto::BanRule { address, prefix_len, scope } = message;
    let length = Field::read(prefix_len, "ban_rule.prefix_len")?;
    let network = Ipv4Net::new(address.into(), length)
        .ok_or(CommandError::OutOfRange { field: "ban_rule.address", value: address.into() })?;
    let scope = Field::read(scope, "ban_rule.scope")?;
    Ok((network, scope))
}

impl From<&LeasePolicy> for proto::SnapshotLeasePolicy {
    fn from(policy: &LeasePolicy) -> Self {
        let client = match policy.holder {
            LeaseHolder::Client(mac) => Some(mac.to_wire()),
            LeaseHolder::Reserved(_) => None,
        };
        Self {
            address: policy.address.into(),
            client,
            disallowed: policy.disallowed,
            rate: policy.rate.to_wire(),
        }
    }
}

impl TryFrom<proto::SnapshotLeasePolicy> for LeasePolicy {
    type Error = CommandError;

    fn try_from(message: proto::SnapshotLeasePolicy) -> Result<Self, CommandError> {
        let address = message.address.into();
        let client: Option<MacAddr> = Field::read(message.client, "snapshot_lease_policy.client")?;
        Ok(Self {
            holder: client.map_or(LeaseHolder::Reserved(address), LeaseHolder::Client),
            address,
            disallowed: message.disallowed,
            rate: Field::read(message.rate, "snapshot_lease_policy.rate")?,
        })
    }
}

impl From<&Ban> for proto::SnapshotBan {
    fn from(ban: &Ban) -> Self {
        Self { rule: Some(ban_message(ban.network, ban.scope)), since_ms: ban.since.0 }
    }
}

impl TryFrom<proto::SnapshotBan> for Ban {
    type Error = CommandError;

    fn try_from(message: proto::SnapshotBan) -> Result<Self, CommandError> {
        let (network, scope) = ban_rule(required(message.rule, "snapshot_ban.rule")?)?;
        Ok(Self { network, scope, since: UnixMs(message.since_ms) })
    }
}
