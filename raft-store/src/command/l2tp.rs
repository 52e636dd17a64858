//! Changes of L2TP tunnels, and their protobuf conversions.

use super::field::{Field, message};
use super::proto::tunnel_head::Phase as WirePhase;
use super::{CommandError, proto};
use crate::state::Tunnel;
use imbl::OrdMap;
use model::l2tp::{Call, CallInfo, Head, Outgoing, Phase, Saved, TunnelEnd, TunnelLine, Update};
use model::{DownReason, GroupId};
use std::net::{Ipv4Addr, SocketAddrV4};

/// The active node's change of a tunnel. It may be proposed any number of times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TunnelChange {
    /// Our tunnel ID.
    pub id: u16,
    /// Our address, for a new tunnel.
    pub address: Ipv4Addr,
    /// The version that the tunnel must have; 0 for a new one.
    pub after: u64,
    /// Its next version.
    pub version: u64,
    /// The change.
    pub update: Update,
}

/// An operator's request to end a tunnel, which the active node carries out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EndTunnel {
    /// Its group.
    pub group: GroupId,
    /// Our tunnel ID.
    pub id: u16,
    /// Whether its calls may go on.
    pub how: TunnelEnd,
}

message!(CallInfo = CallInfo, "call_info" {
    serial_number, calling_number, called_number, circuit_id, remote_id, down_bps, up_bps,
});
message!(TunnelLine = TunnelLine, "tunnel_line" { lac, lac_name, lns, peer_tunnel, peer_session, info, });
message!(Head = TunnelHead, "tunnel_head" { peer, peer_id, peer_name, peer_window, last_session, phase, });
message!(Saved = SavedTunnel, "saved_tunnel" { head, received, acknowledged, messages, calls, });
message!(TunnelChange = TunnelChange, "tunnel_change" { id, address, after, version, update, });
message!(EndTunnel = EndTunnel, "end_tunnel" { group, id, how, });
message!(Tunnel = SnapshotTunnel, "snapshot_tunnel" { group, id, address, version, since = since_ms, end, saved, });

impl Field<String> for SocketAddrV4 {
    fn to_wire(&self) -> String {
        self.to_string()
    }

    fn read(text: String, field: &'static str) -> Result<Self, CommandError> {
        text.parse().map_err(|_| CommandError::SocketAddress { field, text })
    }
}

impl Field<Option<WirePhase>> for Phase {
    fn to_wire(&self) -> Option<WirePhase> {
        Some(match self {
            Self::Connecting { challenge } => WirePhase::Connecting(challenge.to_vec()),
            Self::Established => WirePhase::Established(true),
            Self::Draining => WirePhase::Draining(true),
            Self::Closed => WirePhase::Closed(true),
        })
    }

    fn read(phase: Option<WirePhase>, field: &'static str) -> Result<Self, CommandError> {
        Ok(match phase.ok_or(CommandError::UnknownVariant(field))? {
            WirePhase::Connecting(challenge) => {
                Self::Connecting { challenge: Field::read(challenge, field)? }
            }
            WirePhase::Established(_) => Self::Established,
            WirePhase::Draining(_) => Self::Draining,
            WirePhase::Closed(_) => Self::Closed,
        })
    }
}

impl Field<Vec<proto::TunnelCall>> for OrdMap<u16, Call> {
    fn to_wire(&self) -> Vec<proto::TunnelCall> {
        self.iter()
            .map(|(session, call)| proto::TunnelCall {
                session: (*session).into(),
                peer_id: call.peer_id.into(),
                is_connected: call.is_connected,
                info: call.info.to_wire(),
            })
            .collect()
    }

    fn read(calls: Vec<proto::TunnelCall>, field: &'static str) -> Result<Self, CommandError> {
        calls
            .into_iter()
            .map(|proto::TunnelCall { session, peer_id, is_connected, info }| {
                let peer_id = Field::read(peer_id, field)?;
                let info = Field::read(info, field)?;
                Ok((u16::read(session, field)?, Call { peer_id, is_connected, info }))
            })
            .collect()
    }
}

impl Field<Vec<proto::TunnelMessage>> for OrdMap<u64, Outgoing> {
    fn to_wire(&self) -> Vec<proto::TunnelMessage> {
        self.iter()
            .map(|(number, Outgoing { session, body })| proto::TunnelMessage {
                number: *number,
                session: (*session).into(),
                body: body.clone(),
            })
            .collect()
    }

    fn read(
        messages: Vec<proto::TunnelMessage>,
        field: &'static str,
    ) -> Result<Self, CommandError> {
        messages
            .into_iter()
            .map(|proto::TunnelMessage { number, session, body }| {
                Ok((number, Outgoing { session: Field::read(session, field)?, body }))
            })
            .collect()
    }
}

impl Field<Option<proto::TunnelPut>> for Update {
    fn to_wire(&self) -> Option<proto::TunnelPut> {
        match self {
            Self::Put { changed, ended } => {
                let (ended, mut reasons): (Vec<u16>, Vec<_>) = ended.iter().copied().unzip();
                // A missing reason is read as `LostCarrier`, so those at the end of the list are omitted.
                while reasons.last() == Some(&DownReason::LostCarrier) {
                    reasons.pop();
                }
                Some(proto::TunnelPut {
                    changed: changed.to_wire(),
                    ended: ended.to_wire(),
                    reasons: reasons.to_wire(),
                })
            }
            Self::Remove => None,
        }
    }

    fn read(put: Option<proto::TunnelPut>, field: &'static str) -> Result<Self, CommandError> {
        let Some(proto::TunnelPut { changed, ended, reasons }) = put else {
            return Ok(Self::Remove);
        };
        let reasons = Vec::<DownReason>::read(reasons, field)?
            .into_iter()
            .chain(std::iter::repeat(DownReason::LostCarrier));
        let ended = Vec::<u16>::read(ended, field)?.into_iter().zip(reasons).collect();
        Ok(Self::Put { changed: Field::read(changed, field)?, ended })
    }
}
