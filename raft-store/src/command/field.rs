//! Conversions between domain values and protobuf fields. The macros generate both directions from one field list.

use super::CommandError;
use model::l2tp::TunnelEnd;
use model::{
    Arrival, BanScope, ClusterId, DownReason, EarlyId, Epoch, GroupId, GroupService, LoginResult,
    MacAddr, MoveReason, NodeId, NodeRole, PortId, Restriction, Revision, Secret, SessionId,
    UnixMs, UnusableKind,
};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

/// A value that is stored in a protobuf field of type `W`.
pub(super) trait Field<W>: Sized {
    /// Converts the value to its wire type.
    fn to_wire(&self) -> W;
    /// Converts from the wire type. `field` names the field in errors.
    fn read(wire: W, field: &'static str) -> Result<Self, CommandError>;
}

/// Generates the conversions between a struct and a message. Write `field = wire_name` where the names differ.
macro_rules! message {
    (@ $type:ident $wire:ident $name:literal [$($field:ident $at:ident)*]) => {
        impl From<&$type> for $crate::command::proto::$wire {
            fn from(value: &$type) -> Self {
                Self { $($at: $crate::command::field::Field::to_wire(&value.$field)),* }
            }
        }

        impl TryFrom<$crate::command::proto::$wire> for $type {
            type Error = $crate::command::CommandError;

            fn try_from(message: $crate::command::proto::$wire) -> Result<Self, Self::Error> {
                Ok(Self {
                    $($field: $crate::command::field::Field::read(
                        message.$at,
                        concat!($name, ".", stringify!($at)),
                    )?),*
                })
            }
        }

        $crate::command::field::nested_message!($type = $wire);
    };
    (@ $type:ident $wire:ident $name:literal [$($done:tt)*] $field:ident = $at:ident, $($rest:tt)*) => {
        $crate::command::field::message!(@ $type $wire $name [$($done)* $field $at] $($rest)*);
    };
    (@ $type:ident $wire:ident $name:literal [$($done:tt)*] $field:ident, $($rest:tt)*) => {
        $crate::command::field::message!(@ $type $wire $name [$($done)* $field $field] $($rest)*);
    };
    ($type:ident = $wire:ident, $name:literal { $($fields:tt)* }) => {
        $crate::command::field::message!(@ $type $wire $name [] $($fields)*);
    };
}

/// Implements [`Field`] for a type that has its own message, so that it can be nested in other messages.
macro_rules! nested_message {
    ($type:ty = $wire:ident) => {
        impl $crate::command::field::Field<$crate::command::proto::$wire> for $type {
            fn to_wire(&self) -> $crate::command::proto::$wire {
                self.into()
            }

            fn read(
                message: $crate::command::proto::$wire,
                _field: &'static str,
            ) -> Result<Self, $crate::command::CommandError> {
                message.try_into()
            }
        }

        impl $crate::command::field::Field<Option<$crate::command::proto::$wire>> for $type {
            fn to_wire(&self) -> Option<$crate::command::proto::$wire> {
                Some(self.into())
            }

            fn read(
                message: Option<$crate::command::proto::$wire>,
                field: &'static str,
            ) -> Result<Self, $crate::command::CommandError> {
                $crate::command::field::required(message, field)?.try_into()
            }
        }
    };
}

/// Generates the conversions between an enum and a `oneof`. List each variant with its inner value, or with its message
/// name and fields.
macro_rules! one_of {
    ($type:ident = $kind:ident, $name:literal {
        $($variant:ident $(($value:ident))? $($message:literal { $($field:ident),* })?,)+
    }) => {
        impl From<&$type> for $crate::command::proto::$type {
            fn from(value: &$type) -> Self {
                use $crate::command::field::Field;
                use $crate::command::proto::{self, $kind::Kind};
                let kind = match value {
                    $($type::$variant $(($value))? $({ $($field),* })? => Kind::$variant(
                        $(Field::to_wire($value))?
                        $(proto::$variant { $($field: Field::to_wire($field)),* })?
                    ),)+
                };
                Self { kind: Some(kind) }
            }
        }

        impl TryFrom<$crate::command::proto::$type> for $type {
            type Error = $crate::command::CommandError;

            fn try_from(message: $crate::command::proto::$type) -> Result<Self, Self::Error> {
                use $crate::command::field::Field;
                use $crate::command::proto::$kind::Kind;
                let kind = message.kind.ok_or($crate::command::CommandError::UnknownVariant($name))?;
                Ok(match kind {
                    $(Kind::$variant(message) => Self::$variant
                        $(({
                            let $value = message;
                            Field::read($value, $name)?
                        }))?
                        $({
                            $($field: Field::read(
                                message.$field,
                                concat!($message, ".", stringify!($field)),
                            )?),*
                        })?,)+
                })
            }
        }

        $crate::command::field::nested_message!($type = $type);
    };
}

pub(super) use {message, nested_message, one_of};

pub(super) fn required<T>(value: Option<T>, field: &'static str) -> Result<T, CommandError> {
    value.ok_or(CommandError::Missing(field))
}

fn out_of_range(field: &'static str, value: impl Into<u64>) -> CommandError {
    CommandError::OutOfRange { field, value: value.into() }
}

/// Implements [`Field`] for types that are their own wire type.
macro_rules! identity {
    ($($type:ty),+) => {$(
        impl Field<$type> for $type {
            fn to_wire(&self) -> $type {
                Self::clone(self)
            }

            fn read(wire: $type, _field: &'static str) -> Result<Self, CommandError> {
                Ok(wire)
            }
        }
    )+};
}

identity!(bool, u32, u64, String, Vec<u8>);

/// Implements [`Field`] for integer newtypes.
macro_rules! newtype {
    ($($type:ident: $wire:ty),+) => {$(
        impl Field<$wire> for $type {
            fn to_wire(&self) -> $wire {
                self.0
            }

            fn read(wire: $wire, _field: &'static str) -> Result<Self, CommandError> {
                Ok(Self(wire))
            }
        }
    )+};
}

newtype!(NodeId: u64, SessionId: u64, GroupId: u32, Epoch: u64, Revision: u64, UnixMs: u64, EarlyId: u64);

/// Implements [`Field`] for integers that are widened to `u32` on the wire.
macro_rules! narrow {
    ($($type:ty),+) => {$(
        impl Field<u32> for $type {
            fn to_wire(&self) -> u32 {
                (*self).into()
            }

            fn read(wire: u32, field: &'static str) -> Result<Self, CommandError> {
                Self::try_from(wire).map_err(|_| out_of_range(field, wire))
            }
        }
    )+};
}

narrow!(u8, u16);

/// Implements [`Field`] for enums whose variant names match the protobuf enum.
macro_rules! enumeration {
    ($($type:ident { $($variant:ident),+ })+) => {$(
        impl Field<i32> for $type {
            fn to_wire(&self) -> i32 {
                match self {
                    $(Self::$variant => super::proto::$type::$variant),+
                }
                .into()
            }

            fn read(number: i32, field: &'static str) -> Result<Self, CommandError> {
                let all = [$((super::proto::$type::$variant, Self::$variant)),+];
                let found = all.into_iter().find(|(wire, _)| i32::from(*wire) == number);
                found.map(|(_, value)| value).ok_or(CommandError::UnknownNumber { field, number })
            }
        }
    )+};
}

enumeration! {
    Arrival { Moved, First, ByHand }
    BanScope { All, Icmp }
    DownReason {
        UserRequest, LostCarrier, Expired, AdminReset, Declined, Replaced, NegotiationFailed, SessionTimeout,
        IdleTimeout, QuotaUsedUp, LeaseEnded
    }
    GroupService { Pppoe, Dhcp }
    MoveReason {
        Operator, NoOwner, OwnerLost, GivenUp, Drained, Stopping, BetterFound, Preferred
    }
    NodeRole { Data, Witness }
    TunnelEnd { Drain, Close }
    LoginResult { Accepted, Rejected, Unanswered, Unusable }
    Restriction { Reject, Customer, Filter, Plan, Pool, Quota, Unusable, NoService }
    UnusableKind { Plan, Filter, Pool, Rate, Other, Limit }
}

impl<T: Field<W>, W> Field<Option<W>> for Option<T> {
    fn to_wire(&self) -> Option<W> {
        self.as_ref().map(T::to_wire)
    }

    fn read(wire: Option<W>, field: &'static str) -> Result<Self, CommandError> {
        wire.map(|wire| T::read(wire, field)).transpose()
    }
}

impl<T: Field<W>, W> Field<Vec<W>> for Vec<T> {
    fn to_wire(&self) -> Vec<W> {
        self.iter().map(T::to_wire).collect()
    }

    fn read(wire: Vec<W>, field: &'static str) -> Result<Self, CommandError> {
        wire.into_iter().map(|wire| T::read(wire, field)).collect()
    }
}

impl<T: Field<W>, W> Field<W> for Box<T> {
    fn to_wire(&self) -> W {
        T::to_wire(self)
    }

    fn read(wire: W, field: &'static str) -> Result<Self, CommandError> {
        T::read(wire, field).map(Self::new)
    }
}

impl<T: Field<W>, W> Field<W> for Arc<T> {
    fn to_wire(&self) -> W {
        T::to_wire(self)
    }

    fn read(wire: W, field: &'static str) -> Result<Self, CommandError> {
        T::read(wire, field).map(Self::new)
    }
}

impl Field<u32> for PortId {
    fn to_wire(&self) -> u32 {
        self.0.into()
    }

    fn read(wire: u32, field: &'static str) -> Result<Self, CommandError> {
        u16::read(wire, field).map(Self)
    }
}

impl Field<u32> for Ipv4Addr {
    fn to_wire(&self) -> u32 {
        (*self).into()
    }

    fn read(wire: u32, _field: &'static str) -> Result<Self, CommandError> {
        Ok(wire.into())
    }
}

impl Field<Vec<u8>> for Ipv6Addr {
    fn to_wire(&self) -> Vec<u8> {
        self.octets().to_vec()
    }

    fn read(wire: Vec<u8>, field: &'static str) -> Result<Self, CommandError> {
        <[u8; 16]>::try_from(&*wire).map(Self::from).map_err(|_| wrong_length(&wire, field))
    }
}

impl<const N: usize> Field<Vec<u8>> for [u8; N] {
    fn to_wire(&self) -> Vec<u8> {
        self.to_vec()
    }

    fn read(wire: Vec<u8>, field: &'static str) -> Result<Self, CommandError> {
        Self::try_from(&*wire).map_err(|_| wrong_length(&wire, field))
    }
}

fn wrong_length(bytes: &[u8], field: &'static str) -> CommandError {
    out_of_range(field, u64::try_from(bytes.len()).unwrap_or(u64::MAX))
}

impl Field<u64> for MacAddr {
    /// Encodes the address as a 48-bit big-endian number.
    fn to_wire(&self) -> u64 {
        let [a, b, c, d, e, f] = self.0;
        u64::from_be_bytes([0, 0, a, b, c, d, e, f])
    }

    fn read(wire: u64, field: &'static str) -> Result<Self, CommandError> {
        match wire.to_be_bytes() {
            [0, 0, mac @ ..] => Ok(Self(mac)),
            _ => Err(out_of_range(field, wire)),
        }
    }
}

impl Field<String> for Secret {
    fn to_wire(&self) -> String {
        self.expose().to_owned()
    }

    fn read(wire: String, _field: &'static str) -> Result<Self, CommandError> {
        Ok(Self::new(wire))
    }
}

impl Field<String> for ClusterId {
    fn to_wire(&self) -> String {
        self.0.clone()
    }

    fn read(wire: String, _field: &'static str) -> Result<Self, CommandError> {
        Ok(Self(wire))
    }
}

impl Field<String> for SocketAddr {
    fn to_wire(&self) -> String {
        self.to_string()
    }

    fn read(text: String, field: &'static str) -> Result<Self, CommandError> {
        text.parse().map_err(|_| CommandError::SocketAddress { field, text })
    }
}
