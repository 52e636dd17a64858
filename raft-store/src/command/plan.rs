//! Protobuf conversions for plans and for the policies of pools and sessions.

use super::field::{Field, message};
use super::{CommandError, own_rate_of_pair, proto};
use model::{
    Burst, DhcpSettings, DownAndUp, FilterGroup, FirstPacketLogin, KnownNames, LineShare, Plan,
    PlanSet, PoolOptions, Quota, SessionPolicy, StationIds, TermsPatch, UnusableValue, VlanSet,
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
            line_share: Field::read(message.line_share, "pool_options.line_share")?,
            order: Field::read(message.order, "pool_options.order")?,
            has_pppoe: Field::read(message.pppoe, "pool_options.pppoe")?,
        })
    }
}

/// The default is omitted, so that the encoding matches older builds.
impl Field<Option<proto::SessionPolicy>> for SessionPolicy {
    fn to_wire(&self) -> Option<proto::SessionPolicy> {
        if *self == Self::default() {
            return None;
        }
        let pair = self.own_rate_pair();
        let exact_own_rate = if own_rate_of_pair(pair, self.coa.as_deref()) == self.own_rate {
            None
        } else {
            Some(proto::OwnRate { down_bps: self.own_rate.down, up_bps: self.own_rate.up })
        };
        Some(proto::SessionPolicy {
            own_rate: pair.to_wire(),
            exact_own_rate,
            missing_prefix: self.missing_prefix.to_wire(),
            failed_ipcp: self.has_failed_ipcp,
            coa: self.coa.to_wire(),
            over_quota: self.is_over_quota.to_wire(),
            plan: self.plan.to_wire(),
            burst: self.burst.to_wire(),
            filters: self.filters.to_wire(),
            routes: self.routes.to_wire(),
            restriction: self.restriction.to_wire(),
            unusable: self.unusable.to_wire(),
            before_quota_down_bytes: self.before_quota_down_bytes.to_wire(),
            before_quota_up_bytes: self.before_quota_up_bytes.to_wire(),
            withheld_routes: self.withheld_routes.to_wire(),
            service_accounts: self.service_accounts.to_wire(),
            services_opened: self.services_opened.to_wire(),
            early_id: self.early_id.to_wire(),
            late_account: self.late_account.to_wire(),
            reauthorised_at_ms: self.reauthorised_at.to_wire(),
            rejected: self.is_rejected.to_wire(),
            times_out_at_ms: self.times_out_at.to_wire(),
            guaranteed: self.guaranteed.to_wire(),
        })
    }

    fn read(
        message: Option<proto::SessionPolicy>,
        _field: &'static str,
    ) -> Result<Self, CommandError> {
        let message = message.unwrap_or_default();
        let coa: Option<Box<TermsPatch>> = Field::read(message.coa, "session_policy.coa")?;
        let pair = Field::read(message.own_rate, "session_policy.own_rate")?;
        let own_rate = match message.exact_own_rate {
            Some(exact) => DownAndUp { down: exact.down_bps, up: exact.up_bps },
            None => own_rate_of_pair(pair, coa.as_deref()),
        };
        Ok(Self {
            own_rate,
            coa,
            missing_prefix: Field::read(message.missing_prefix, "session_policy.missing_prefix")?,
            has_failed_ipcp: message.failed_ipcp,
            is_over_quota: Field::read(message.over_quota, "session_policy.over_quota")?,
            plan: Field::read(message.plan, "session_policy.plan")?,
            burst: Field::read(message.burst, "session_policy.burst")?,
            filters: Field::read(message.filters, "session_policy.filters")?,
            routes: Field::read(message.routes, "session_policy.routes")?,
            restriction: Field::read(message.restriction, "session_policy.restriction")?,
            unusable: Field::read(message.unusable, "session_policy.unusable")?,
            before_quota_down_bytes: Field::read(
                message.before_quota_down_bytes,
                "session_policy.before_quota_down_bytes",
            )?,
            before_quota_up_bytes: Field::read(
                message.before_quota_up_bytes,
                "session_policy.before_quota_up_bytes",
            )?,
            withheld_routes: Field::read(
                message.withheld_routes,
                "session_policy.withheld_routes",
            )?,
            service_accounts: Field::read(
                message.service_accounts,
                "session_policy.service_accounts",
            )?,
            services_opened: Field::read(
                message.services_opened,
                "session_policy.services_opened",
            )?,
            late_account: Field::read(message.late_account, "session_policy.late_account")?,
            reauthorised_at: Field::read(
                message.reauthorised_at_ms,
                "session_policy.reauthorised_at_ms",
            )?,
            early_id: Field::read(message.early_id, "session_policy.early_id")?,
            is_rejected: Field::read(message.rejected, "session_policy.rejected")?,
            times_out_at: Field::read(message.times_out_at_ms, "session_policy.times_out_at_ms")?,
            guaranteed: Field::read(message.guaranteed, "session_policy.guaranteed")?,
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
