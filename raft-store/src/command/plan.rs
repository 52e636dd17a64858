//! Protobuf conversions for plans and for the policies of pools and sessions.

use super::field::{Field, message};
use super::{CommandError, proto};
use model::{
    Burst, DhcpSettings, LineShare, Plan, PlanSet, PoolOptions, Quota, SessionPolicy, StationIds,
    VlanSet,
};

message!(Burst = Burst, "burst" { down_bps, up_bps, down_ms, up_ms, });
message!(Quota = Quota, "quota" { total_bytes, down_bytes, up_bytes, });
message!(StationIds = StationIds, "station_ids" { port_id, calling, called, });
message!(DhcpSettings = DhcpSettings, "dhcp_settings" { gateway, prefix_len, lease_s, });
message!(Plan = Plan, "plan" {
    name, down_bps, up_bps, burst, pools, filters, is_restricted = restricted, over_quota_rate, line_share,
    guaranteed,
});
message!(LineShare = LineShare, "line_share" { down_percent, up_percent, });
message!(PlanSet = PlanSet, "plan_set" { plans, restricting_filters, });

/// Generates the conversions for a struct whose default is omitted, so that the encoding matches older builds.
macro_rules! optional_message {
    ($type:ident, $name:literal { $($field:ident = $at:ident),* }) => {
        impl Field<Option<proto::$type>> for $type {
            fn to_wire(&self) -> Option<proto::$type> {
                if *self == Self::default() {
                    return None;
                }
                Some(proto::$type { $($at: self.$field.to_wire()),* })
            }

            fn read(message: Option<proto::$type>, _field: &'static str) -> Result<Self, CommandError> {
                let message = message.unwrap_or_default();
                Ok(Self { $($field: Field::read(message.$at, concat!($name, ".", stringify!($at)))?),* })
            }
        }
    };
}

optional_message!(PoolOptions, "pool_options" {
    plan = plan, is_on_request = on_request, is_restricted = restricted, next = next, vlans = vlans,
    service_names = service_names, realms = realms, extra_ranges = extra_ranges,
    has_first_packet_login = first_packet_login, line_share = line_share, order = order, has_pppoe = pppoe
});
optional_message!(SessionPolicy, "session_policy" {
    own_rate = own_rate, is_over_quota = over_quota, plan = plan, burst = burst, filters = filters, routes = routes,
    restriction = restriction, coa = coa, before_quota_down_bytes = before_quota_down_bytes,
    before_quota_up_bytes = before_quota_up_bytes, withheld_routes = withheld_routes,
    service_accounts = service_accounts, services_opened = services_opened, early_id = early_id,
    is_rejected = rejected, times_out_at = times_out_at_ms, guaranteed = guaranteed
});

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
