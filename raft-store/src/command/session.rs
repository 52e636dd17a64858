//! The stored form of a session. Its messages are flat, so their fields are sorted into the session's parts here.

use super::field::{Field, nested_message};
use super::{CommandError, own_rate_of_pair, proto};
use model::{
    Authorisation, Derived, DownAndUp, Effective, Marks, Overrides, RadiusAnswer, RadiusIdentity,
    Session, TermsPatch,
};

impl From<&Authorisation> for proto::Authorisation {
    fn from(Authorisation { identity, answer }: &Authorisation) -> Self {
        Self {
            username: identity.username.to_wire(),
            login: identity.login.to_wire(),
            nas_address: identity.nas_address.to_wire(),
            nas_identifier: identity.nas_identifier.to_wire(),
            nas_port: identity.nas_port.to_wire(),
            station_ids: identity.station_ids.to_wire(),
            early_id: identity.early_id.to_wire(),
            accounted: identity.is_accounted.to_wire(),
            accounts_services: identity.accounts_services.to_wire(),
            line_kbps: identity.has_line_kbps.to_wire(),
            terms: answer.terms.to_wire(),
            dns: answer.dns.to_wire(),
            dns_v6: answer.dns_v6.to_wire(),
            routes: answer.routes.to_wire(),
            routes_v6: answer.routes_v6.to_wire(),
            dhcp: answer.dhcp.to_wire(),
            rechallenge: answer.rechallenge.to_wire(),
        }
    }
}

impl TryFrom<proto::Authorisation> for Authorisation {
    type Error = CommandError;

    fn try_from(message: proto::Authorisation) -> Result<Self, CommandError> {
        let identity = RadiusIdentity {
            username: Field::read(message.username, "authorisation.username")?,
            login: Field::read(message.login, "authorisation.login")?,
            nas_address: Field::read(message.nas_address, "authorisation.nas_address")?,
            nas_identifier: Field::read(message.nas_identifier, "authorisation.nas_identifier")?,
            nas_port: Field::read(message.nas_port, "authorisation.nas_port")?,
            station_ids: Field::read(message.station_ids, "authorisation.station_ids")?,
            early_id: Field::read(message.early_id, "authorisation.early_id")?,
            is_accounted: Field::read(message.accounted, "authorisation.accounted")?,
            accounts_services: Field::read(
                message.accounts_services,
                "authorisation.accounts_services",
            )?,
            has_line_kbps: Field::read(message.line_kbps, "authorisation.line_kbps")?,
        };
        let answer = RadiusAnswer {
            terms: Field::read(message.terms, "authorisation.terms")?,
            dns: Field::read(message.dns, "authorisation.dns")?,
            dns_v6: Field::read(message.dns_v6, "authorisation.dns_v6")?,
            routes: Field::read(message.routes, "authorisation.routes")?,
            routes_v6: Field::read(message.routes_v6, "authorisation.routes_v6")?,
            dhcp: Field::read(message.dhcp, "authorisation.dhcp")?,
            rechallenge: Field::read(message.rechallenge, "authorisation.rechallenge")?,
        };
        Ok(Self { identity, answer })
    }
}

nested_message!(Authorisation = Authorisation);

/// An identity is stored as an authorisation with an empty answer.
impl From<&RadiusIdentity> for proto::Authorisation {
    fn from(identity: &RadiusIdentity) -> Self {
        Self::from(&Authorisation { identity: identity.clone(), answer: RadiusAnswer::default() })
    }
}

impl TryFrom<proto::Authorisation> for RadiusIdentity {
    type Error = CommandError;

    fn try_from(message: proto::Authorisation) -> Result<Self, CommandError> {
        Ok(Authorisation::try_from(message)?.identity)
    }
}

nested_message!(RadiusIdentity = Authorisation);

/// Returns the message with a session's overrides, marks and effective terms, apart from its rate.
fn policy_message(session: &Session) -> Option<proto::SessionPolicy> {
    let Session { overrides, marks, effective, .. } = session;
    let pair = overrides.own_rate_pair();
    let exact_own_rate = if own_rate_of_pair(pair, overrides.coa.as_deref()) == overrides.own_rate {
        None
    } else {
        Some(proto::OwnRate { down_bps: overrides.own_rate.down, up_bps: overrides.own_rate.up })
    };
    let message = proto::SessionPolicy {
        own_rate: pair.to_wire(),
        exact_own_rate,
        coa: overrides.coa.to_wire(),
        times_out_at_ms: overrides.times_out_at.to_wire(),
        before_quota_down_bytes: marks.before_quota_down_bytes.to_wire(),
        before_quota_up_bytes: marks.before_quota_up_bytes.to_wire(),
        over_quota: marks.is_over_quota.to_wire(),
        service_accounts: marks.service_accounts.to_wire(),
        services_opened: marks.services_opened.to_wire(),
        early_id: marks.early_id.to_wire(),
        late_account: marks.late_account.to_wire(),
        reauthorised_at_ms: marks.reauthorised_at.to_wire(),
        rejected: marks.is_rejected.to_wire(),
        missing_prefix: marks.missing_prefix.to_wire(),
        former_dns: marks.former_dns.to_wire(),
        failed_ipcp: marks.has_failed_ipcp.to_wire(),
        plan: effective.plan.to_wire(),
        burst: effective.burst.to_wire(),
        guaranteed: effective.guaranteed.to_wire(),
        filters: effective.filters.to_wire(),
        routes: effective.routes.to_wire(),
        withheld_routes: effective.withheld_routes.to_wire(),
        restriction: effective.restriction.to_wire(),
        unusable: effective.unusable.to_wire(),
    };
    // The default is omitted, so that the encoding matches older builds.
    if message == proto::SessionPolicy::default() { None } else { Some(message) }
}

impl From<&Session> for proto::Session {
    fn from(session: &Session) -> Self {
        Self {
            id: session.id.to_wire(),
            group: session.group.to_wire(),
            attachment: session.attachment.to_wire(),
            kind: session.kind.to_wire(),
            username: session.username.to_wire(),
            address: session.address.to_wire(),
            pool: session.pool.to_wire(),
            nat: session.nat.to_wire(),
            nat_since_ms: session.nat_since.to_wire(),
            extra_blocks: session.extra_blocks.to_wire(),
            authorisation: session.authorisation.to_wire(),
            ipv6: session.ipv6.to_wire(),
            started_at_ms: session.started_at.to_wire(),
            created: session.created.to_wire(),
            modified: session.modified.to_wire(),
            rate: session.effective.rate.to_wire(),
            policy: policy_message(session),
        }
    }
}

impl TryFrom<proto::Session> for Session {
    type Error = CommandError;

    fn try_from(message: proto::Session) -> Result<Self, CommandError> {
        let policy = message.policy.unwrap_or_default();
        let coa: Option<Box<TermsPatch>> = Field::read(policy.coa, "session_policy.coa")?;
        let pair = Field::read(policy.own_rate, "session_policy.own_rate")?;
        let own_rate = match policy.exact_own_rate {
            Some(exact) => DownAndUp { down: exact.down_bps, up: exact.up_bps },
            None => own_rate_of_pair(pair, coa.as_deref()),
        };
        let times_out_at = Field::read(policy.times_out_at_ms, "session_policy.times_out_at_ms")?;
        let marks = Marks {
            before_quota_down_bytes: Field::read(
                policy.before_quota_down_bytes,
                "session_policy.before_quota_down_bytes",
            )?,
            before_quota_up_bytes: Field::read(
                policy.before_quota_up_bytes,
                "session_policy.before_quota_up_bytes",
            )?,
            is_over_quota: Field::read(policy.over_quota, "session_policy.over_quota")?,
            service_accounts: Field::read(
                policy.service_accounts,
                "session_policy.service_accounts",
            )?,
            services_opened: Field::read(policy.services_opened, "session_policy.services_opened")?,
            early_id: Field::read(policy.early_id, "session_policy.early_id")?,
            late_account: Field::read(policy.late_account, "session_policy.late_account")?,
            reauthorised_at: Field::read(
                policy.reauthorised_at_ms,
                "session_policy.reauthorised_at_ms",
            )?,
            is_rejected: Field::read(policy.rejected, "session_policy.rejected")?,
            missing_prefix: Field::read(policy.missing_prefix, "session_policy.missing_prefix")?,
            former_dns: Field::read(policy.former_dns, "session_policy.former_dns")?,
            has_failed_ipcp: Field::read(policy.failed_ipcp, "session_policy.failed_ipcp")?,
        };
        let effective = Effective {
            rate: Field::read(message.rate, "session.rate")?,
            plan: Field::read(policy.plan, "session_policy.plan")?,
            burst: Field::read(policy.burst, "session_policy.burst")?,
            guaranteed: Field::read(policy.guaranteed, "session_policy.guaranteed")?,
            filters: Field::read(policy.filters, "session_policy.filters")?,
            routes: Field::read(policy.routes, "session_policy.routes")?,
            withheld_routes: Field::read(policy.withheld_routes, "session_policy.withheld_routes")?,
            restriction: Field::read(policy.restriction, "session_policy.restriction")?,
            unusable: Field::read(policy.unusable, "session_policy.unusable")?,
        };
        Ok(Self {
            id: Field::read(message.id, "session.id")?,
            group: Field::read(message.group, "session.group")?,
            attachment: Field::read(message.attachment, "session.attachment")?,
            kind: Field::read(message.kind, "session.kind")?,
            username: Field::read(message.username, "session.username")?,
            address: Field::read(message.address, "session.address")?,
            pool: Field::read(message.pool, "session.pool")?,
            nat: Field::read(message.nat, "session.nat")?,
            nat_since: Field::read(message.nat_since_ms, "session.nat_since_ms")?,
            extra_blocks: Field::read(message.extra_blocks, "session.extra_blocks")?,
            authorisation: Field::read(message.authorisation, "session.authorisation")?,
            ipv6: Field::read(message.ipv6, "session.ipv6")?,
            started_at: Field::read(message.started_at_ms, "session.started_at_ms")?,
            created: Field::read(message.created, "session.created")?,
            modified: Field::read(message.modified, "session.modified")?,
            overrides: Overrides { own_rate, coa, times_out_at },
            marks,
            effective: Derived::new(effective),
        })
    }
}

nested_message!(Session = Session);
