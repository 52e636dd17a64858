//! Protobuf conversions for plans and the options of pools.

use super::field::{Field, message};
use super::{CommandError, proto};
use model::{
    Burst, DhcpSettings, FilterGroup, FirstPacketLogin, KnownNames, LineShare, Plan, PlanSet,
    PoolOptions, Quota, StationIds, UnusableValue, VlanSet,
};

message!(Burst = Burst, "burst" { down_bps, up_bps, down_ms, up_ms, });
message!(Quota = Quota, "quota" { total_bytes, down_bytes, up_bytes, });
message!(StationIds = StationIds, "station_ids" { port_id, calling, called, });
message!(DhcpSettings = DhcpSettings, "dhcp_settings" { gateway, prefix_len, lease_s, });
message!(Plan = Plan, "plan" {
    name, down_bps, up_bps, burst, pools, filters, is_restricted = restricted, over_quota_rate, line_share,
    guaranteed, expects_down, expects_up,
});
message!(LineShare = LineShare, "line_share" { down_percent, up_percent, });
message!(PlanSet = PlanSet, "plan_set" { plans, restricting_filters, known, });
message!(KnownNames = KnownNames, "known_names" { aliases, ignored, ignores_all, });
message!(FilterGroup = FilterGroup, "filter_group" { attribute, names, });
message!(UnusableValue = UnusableValue, "unusable_value" { kind, value, });

/// The default is omitted, so that the encoding matches older builds.
impl Field<Option<proto::PoolOptions>> for PoolOptions {
    fn to_wire(&self) -> Option<proto::PoolOptions> {
        if *self == Self::default() {
            return None;
        }
        Some(proto::PoolOptions {
            plan: self.plan.to_wire(),
            on_request: self.is_on_request.to_wire(),
            restricted: self.is_restricted.to_wire(),
            next: self.next.to_wire(),
            vlans: self.vlans.to_wire(),
            service_names: self.service_names.to_wire(),
            realms: self.realms.to_wire(),
            extra_ranges: self.extra_ranges.to_wire(),
            first_packet_login: self.first_packet == Some(FirstPacketLogin::Radius),
            first_packet_dhcp: self.first_packet == Some(FirstPacketLogin::Dhcp),
            line_share: self.line_share.to_wire(),
            order: self.order.to_wire(),
            pppoe: self.has_pppoe.to_wire(),
            beside: self.is_beside,
            unlimited_down: self.is_unlimited.down,
            unlimited_up: self.is_unlimited.up,
        })
    }

    fn read(
        message: Option<proto::PoolOptions>,
        _field: &'static str,
    ) -> Result<Self, CommandError> {
        let message = message.unwrap_or_default();
        let first_packet = if message.first_packet_login {
            Some(FirstPacketLogin::Radius)
        } else if message.first_packet_dhcp {
            Some(FirstPacketLogin::Dhcp)
        } else {
            None
        };
        Ok(Self {
            plan: Field::read(message.plan, "pool_options.plan")?,
            is_on_request: Field::read(message.on_request, "pool_options.on_request")?,
            is_restricted: Field::read(message.restricted, "pool_options.restricted")?,
            next: Field::read(message.next, "pool_options.next")?,
            vlans: Field::read(message.vlans, "pool_options.vlans")?,
            service_names: Field::read(message.service_names, "pool_options.service_names")?,
            realms: Field::read(message.realms, "pool_options.realms")?,
            extra_ranges: Field::read(message.extra_ranges, "pool_options.extra_ranges")?,
            first_packet,
            is_beside: message.beside,
            is_unlimited: model::DownAndUp {
                down: message.unlimited_down,
                up: message.unlimited_up,
            },
            line_share: Field::read(message.line_share, "pool_options.line_share")?,
            order: Field::read(message.order, "pool_options.order")?,
            has_pppoe: Field::read(message.pppoe, "pool_options.pppoe")?,
        })
    }
}

impl Field<String> for model::Ipv4Range {
    fn to_wire(&self) -> String {
        self.to_string()
    }

    fn read(text: String, field: &'static str) -> Result<Self, CommandError> {
        text.parse().map_err(|_| CommandError::Missing(field))
    }
}

impl Field<String> for VlanSet {
    fn to_wire(&self) -> String {
        if self.is_empty() { String::new() } else { self.to_string() }
    }

    fn read(text: String, field: &'static str) -> Result<Self, CommandError> {
        if text.is_empty() {
            Ok(Self::default())
        } else {
            text.parse().map_err(|_| CommandError::Missing(field))
        }
    }
}
