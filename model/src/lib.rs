//! Plain domain types shared by every crate: ids, addresses, time, groups, pools, sessions, policy, firewall.
//!
//! Nothing here does I/O, reads a clock or depends on another crate of the workspace.

mod addr;
pub mod api_listen;
mod api_user;
mod authorisation;
mod direction;
mod document;
mod domain;
mod filter_groups;
pub mod firewall;
pub mod fnv;
mod host;
mod id;
mod ipv6;
pub mod l2tp;
mod line_rate;
mod nat;
mod net6;
mod octets;
mod permission;
mod placement;
mod plan;
mod policy;
mod rate;
mod relay;
mod reservation;
mod routeros_rate;
mod secret;
mod served_hosts;
mod services;
mod session_parts;
mod takeover;
mod terms;
mod terms_patch;
mod time;
mod unusable;
mod vlans;

pub use addr::{
    Ipv4Range, MacAddr, ParseMacError, ParseRangeError, PortId, Vlans, link_local, private_block,
};
pub use api_user::{ApiRole, ApiUser, Totp};
pub use authorisation::{
    Authorisation, DhcpSettings, EarlyId, LateAccount, LoginResult, RadiusAnswer, RadiusIdentity,
    Rechallenge, StationIds, Terms, Timeout, Usage,
};
pub use direction::{Direction, DownAndUp};
pub use document::{Collection, CollectionLimits, WhenFull};
pub use domain::{
    AgentIds, Attachment, DhcpSession, DownReason, Fence, Group, GroupService, Node, NodeRole,
    Pool, PppSession, PppTransport, Rate, SESSIONS_MAX, Session, SessionCounts, SessionKind,
    Subscriber, lease_timers,
};
pub use filter_groups::FilterGroup;
pub use host::{LinkSettings, StaticRoute, VlanLink};
pub use id::{ClusterId, Epoch, GroupId, NodeId, Revision, SessionId};
pub use ipnet::IpNet;
pub use ipv6::{
    Ipv6Binding, Ipv6Lease, Ipv6Request, Ipv6Subnets, Ipv6Use, PoolIpv6, PoolIpv6Error, SessionIpv6,
};
pub use line_rate::LineShare;
pub use nat::{ExtraBlock, NatBlock, NatPool};
pub use net6::Ipv6Net;
pub use octets::{octets_of, octets_text, text_octets};
pub use permission::{
    BuiltinRole, Permission, PermissionSet, UnknownPermission, builtin_role, builtin_roles,
    support_role,
};
pub use placement::{Arrival, Placement};
pub use plan::{
    Burst, FirstPacketLogin, Plan, PlanSet, PoolOptions, PoolSelection, Quota, Restriction,
    realm_of,
};
pub use policy::{Ban, BanScope, Ipv4Net, Line, ParseLineError, ParseNetError, StaticSession};
pub use rate::{
    LIMIT_DEPTH_MAX, LIMITS_MAX, ParseRateError, RATE_BPS_MAX, RateDigits, format_rate, parse_rate,
};
pub use relay::Relay;
pub use reservation::{DhcpClient, Reservation, ReservationKey, relay_sub_option};
pub use routeros_rate::RouterOsRateLimit;
pub use secret::{Secret, SecretOctets};
pub use served_hosts::ServedHosts;
pub use services::{Service, ServiceAccount};
pub use session_parts::{Derived, Effective, Inheritance, Marks, Overrides};
pub use takeover::{FenceGap, MoveReason};
pub use terms::{Resolved, Source, Sources, fold_name};
pub use terms_patch::{TermsPatch, Update};
pub use time::{Tick, UnixMs};
pub use unusable::{KnownNames, UnusableKind, UnusableValue, unquoted};
pub use vlans::{ParseVlansError, VlanSet};
