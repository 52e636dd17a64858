//! The table that gives attributes their meanings, the same for Access-Accept and CoA-Request.
//!
//! A configured row takes its attribute away from all built-in meanings. Rate attributes with a vendor's own syntax are
//! parsed in `rates.rs`.
//!
//! A *plan* is a tariff from the operator's configuration. A message may name several, so `Limits::plans` only collects
//! candidates, of which `Limits::resolve` later selects the first that exists. A *service* is a plan's name with
//! parameters, such as `internet(50M,10M)`.

use crate::attributes::{AttributeId, Attributes, Reader, Value as _};
use crate::dictionary::{ValueType, attr, definition, describe, vendor};
use crate::error::{BadValue, Problem};
use crate::limits::Limits;
use crate::rates::{RateLimit, plausible};
use model::{DhcpSettings, Quota, Service, parse_rate};
use std::borrow::Cow;
use std::net::Ipv4Addr;

/// The meaning of an attribute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Meaning {
    /// The download rate.
    RateDown,
    /// The upload rate.
    RateUp,
    /// `DOWN/UP`, or one rate for both.
    RateDownUp,
    /// `UP/DOWN`, or one rate for both.
    RateUpDown,
    /// The name of a plan.
    Plan,
    /// The name of a plan for the upload. It is the plan, unless another attribute names one.
    UploadPlan,
    /// A service to activate: the name of a plan, with parameters.
    Activate,
    /// A service to deactivate.
    Deactivate,
    /// The name of a filter.
    Filter,
    /// The name of a pool.
    Pool,
    /// The name of a shared limit.
    Limit,
    /// The volume that the session may use in both directions.
    Quota,
    /// A DHCP client's default router.
    Gateway,
    /// A DHCP client's subnet mask, as an address or a length.
    Netmask,
    /// A DHCP client's lease time in seconds.
    LeaseTime,
    /// Nothing, and it is not reported.
    Ignore,
}

/// A row of the table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mapping {
    /// The attribute.
    pub attribute: AttributeId,
    /// The row applies only to values that start with this text, and to the rest of them.
    pub prefix: Cow<'static, str>,
    /// The meaning.
    pub meaning: Meaning,
    /// Bits per second, or bytes, for each unit of a number that names no unit itself.
    pub factor: u64,
}

pub(crate) const fn row(attribute: AttributeId, prefix: &'static str, meaning: Meaning) -> Mapping {
    Mapping { attribute, prefix: Cow::Borrowed(prefix), meaning, factor: 1 }
}

/// The value of Cisco-AVPair that makes `subscriber:service-name=` a deactivation.
const CISCO_DEACTIVATE: &str = "subscriber:command=deactivate-service";

/// Of several plan names, the first that exists is used; a download policy comes before an upload policy.
static BUILT_IN: &[Mapping] = &[
    row(attr::TANDEM_PLAN, "", Meaning::Plan),
    row(attr::MIKROTIK_GROUP, "", Meaning::Plan),
    row(attr::ERX_SERVICE_ACTIVATE, "", Meaning::Activate),
    row(attr::ERX_QOS_PROFILE_NAME, "", Meaning::Plan),
    row(attr::ERX_EGRESS_POLICY_NAME, "", Meaning::Plan),
    row(attr::ERX_INGRESS_POLICY_NAME, "", Meaning::UploadPlan),
    row(attr::HUAWEI_DOWN_QOS_PROFILE_NAME, "", Meaning::Plan),
    row(attr::HUAWEI_QOS_PROFILE_NAME, "", Meaning::Plan),
    row(attr::NETELASTIC_QOS_PROFILE_NAME, "", Meaning::Plan),
    row(attr::CISCO_ACCOUNT_INFO, "A", Meaning::Activate),
    row(attr::CISCO_AVPAIR, "subscriber:service-name=", Meaning::Activate),
    row(attr::CISCO_AVPAIR, "subscriber:sa=", Meaning::Activate),
    row(attr::CISCO_AVPAIR, "ip:sub-qos-policy-out=", Meaning::Plan),
    row(attr::CISCO_AVPAIR, "subscriber:sub-qos-policy-out=", Meaning::Plan),
    row(attr::CISCO_AVPAIR, "sub-qos-policy-out=", Meaning::Plan),
    row(attr::CISCO_AVPAIR, "ip:sub-qos-policy-in=", Meaning::UploadPlan),
    row(attr::CISCO_AVPAIR, "sub-qos-policy-in=", Meaning::UploadPlan),
    row(attr::CISCO_AVPAIR, "subscriber:sub-qos-policy-in=", Meaning::UploadPlan),
    row(attr::CISCO_AVPAIR, "subscriber:command=activate-service", Meaning::Ignore),
    row(attr::CISCO_AVPAIR, CISCO_DEACTIVATE, Meaning::Ignore),
    row(attr::CISCO_AVPAIR, "subscriber:sd=", Meaning::Deactivate),
    row(attr::CISCO_ACCOUNT_INFO, "N", Meaning::Deactivate),
    row(attr::ERX_SERVICE_DEACTIVATE, "", Meaning::Deactivate),
    // `radius.accounting.services` decides for all services.
    row(attr::ERX_SERVICE_STATISTICS, "", Meaning::Ignore),
    row(attr::ERX_SERVICE_ACCT_INTERVAL, "", Meaning::Ignore),
    row(attr::CISCO_AVPAIR, "ip:inacl=", Meaning::Filter),
    row(attr::CISCO_AVPAIR, "ip:addr-pool=", Meaning::Pool),
    row(attr::MIKROTIK_ADDRESS_LIST, "", Meaning::Filter),
    row(attr::FRAMED_POOL, "", Meaning::Pool),
    row(attr::ERX_ADDRESS_POOL_NAME, "", Meaning::Pool),
    row(attr::TANDEM_QUOTA, "", Meaning::Quota),
    row(attr::TANDEM_LIMIT, "", Meaning::Limit),
    row(attr::TANDEM_GATEWAY, "", Meaning::Gateway),
    row(attr::DHCP_ROUTER_IP_ADDRESS, "", Meaning::Gateway),
    row(attr::DHCP_MASK, "", Meaning::Netmask),
    row(attr::FRAMED_IP_NETMASK, "", Meaning::Netmask),
    row(attr::TANDEM_LEASE_TIME, "", Meaning::LeaseTime),
];

/// MikroTik's volume limits, each with its upper 32 bits: total, download, upload.
const MIKROTIK_LIMITS: [(AttributeId, AttributeId); 3] = [
    (attr::MIKROTIK_TOTAL_LIMIT, attr::MIKROTIK_TOTAL_LIMIT_GIGAWORDS),
    (attr::MIKROTIK_XMIT_LIMIT, attr::MIKROTIK_XMIT_LIMIT_GIGAWORDS),
    (attr::MIKROTIK_RECV_LIMIT, attr::MIKROTIK_RECV_LIMIT_GIGAWORDS),
];

/// Whether an attribute limits a session or a service in time or volume. If it is not applied, the subscriber gets more
/// than was paid for.
#[must_use]
pub fn is_allowance(id: AttributeId) -> bool {
    let all = [
        attr::SESSION_TIMEOUT,
        attr::SESSION_OCTETS_LIMIT,
        attr::TANDEM_QUOTA,
        attr::CISCO_CONTROL_INFO,
        attr::ERX_SERVICE_TIMEOUT,
        attr::ERX_SERVICE_VOLUME,
        attr::ERX_SERVICE_VOLUME_GIGAWORDS,
        attr::HUAWEI_REMANENT_VOLUME,
        attr::WISPR_SESSION_TERMINATE_TIME,
    ];
    all.contains(&id) || MIKROTIK_LIMITS.iter().any(|(low, high)| id == *low || id == *high)
}

/// Whether an attribute names a plan, a service, a filter or a pool.
#[must_use]
pub fn is_name(id: AttributeId) -> bool {
    let meanings =
        [Meaning::Plan, Meaning::UploadPlan, Meaning::Activate, Meaning::Filter, Meaning::Pool];
    id == attr::FILTER_ID
        || BUILT_IN.iter().any(|row| row.attribute == id && meanings.contains(&row.meaning))
}

/// Whether a built-in row applies to this value.
pub(crate) fn is_built_in(id: AttributeId, octets: &[u8]) -> bool {
    BUILT_IN.iter().any(|row| row.value(id, octets).is_some())
}

/// Whether an attribute has a built-in meaning in this module.
pub(crate) fn has_meaning(id: AttributeId) -> bool {
    BUILT_IN.iter().any(|row| row.attribute == id)
        || MIKROTIK_LIMITS.iter().any(|(low, high)| id == *low || id == *high)
        || [attr::SESSION_OCTETS_LIMIT, attr::OCTETS_DIRECTION].contains(&id)
}

/// Reads the attributes that have a configured row. Returns what they mean, their problems, and the other attributes.
pub(crate) fn read_configured(
    attributes: &Attributes,
    rows: &[Mapping],
) -> (Limits, Vec<Problem>, Attributes) {
    let mut limits = Limits::default();
    let mut problems = Vec::new();
    for row in rows {
        problems.extend(row.read_all(attributes.all(row.attribute), &mut limits));
    }
    let others =
        attributes.filtered(|id, octets| rows.iter().all(|row| row.value(id, octets).is_none()));
    (limits, problems, others)
}

/// Adds the built-in meanings to `limits`, where it has no value yet.
pub(crate) fn read_built_in(reader: &mut Reader<'_>, limits: &mut Limits) {
    let deactivates =
        reader.peek_all(attr::CISCO_AVPAIR).any(|value| value == CISCO_DEACTIVATE.as_bytes());
    for row in BUILT_IN {
        // Cisco names a service in the same way to activate and to deactivate it. A separate command says which.
        let is_reversed = deactivates && row.prefix == "subscriber:service-name=";
        let row = &Mapping {
            meaning: if is_reversed { Meaning::Deactivate } else { row.meaning },
            ..row.clone()
        };
        let problems = row.read_all(reader.peek_all(row.attribute), limits);
        reader.problems.extend(problems);
        // Mark the attribute as read, so that it is not reported as having no effect.
        reader.all::<Vec<u8>>(row.attribute);
    }
    limits.quota = limits.quota.or(octets_limit(reader)).or(mikrotik_quota(reader));
}

/// Reads pppd's and accel-ppp's volume limit.
fn octets_limit(reader: &mut Reader<'_>) -> Option<Quota> {
    let direction = reader.number(attr::OCTETS_DIRECTION, 0, 4);
    let bytes = reader.one::<u32>(attr::SESSION_OCTETS_LIMIT)?.into();
    let none = Quota::default();
    Some(match direction {
        Some(1) => Quota { up_bytes: bytes, ..none },
        Some(2) => Quota { down_bytes: bytes, ..none },
        // The larger of the two directions.
        Some(3 | 4) => Quota { up_bytes: bytes, down_bytes: bytes, ..none },
        _ => Quota { total_bytes: bytes, ..none },
    })
}

/// Reads MikroTik's volume limits; `None` if all are absent.
fn mikrotik_quota(reader: &mut Reader<'_>) -> Option<Quota> {
    let limits = MIKROTIK_LIMITS.map(|(low, high)| mikrotik_bytes(reader, low, high));
    if limits.iter().all(Option::is_none) {
        return None;
    }
    let [total_bytes, down_bytes, up_bytes] = limits.map(Option::unwrap_or_default);
    Some(Quota { total_bytes, down_bytes, up_bytes })
}

/// Joins the lower and upper 32 bits of one volume limit; `None` if both attributes are absent.
fn mikrotik_bytes(reader: &mut Reader<'_>, low: AttributeId, high: AttributeId) -> Option<u64> {
    let low = reader.one::<u32>(low);
    let high = reader.one::<u32>(high);
    if low.is_none() && high.is_none() {
        return None;
    }
    Some(u64::from(high.unwrap_or(0)) << 32 | u64::from(low.unwrap_or(0)))
}

impl Mapping {
    /// Returns the value without the row's prefix, if the row applies to it.
    fn value<'a>(&self, id: AttributeId, octets: &'a [u8]) -> Option<&'a [u8]> {
        if id != self.attribute {
            return None;
        }
        let is_tagged = [attr::ERX_SERVICE_ACTIVATE, attr::ERX_SERVICE_DEACTIVATE].contains(&id);
        let octets = if is_tagged { untagged(octets) } else { octets };
        octets.strip_prefix(self.prefix.as_bytes())
    }

    /// Applies the row to each value that has its prefix, and returns the problems.
    fn read_all<'a>(
        &self,
        values: impl Iterator<Item = &'a [u8]>,
        limits: &mut Limits,
    ) -> Vec<Problem> {
        let attribute = self.attribute;
        let mut problems = Vec::new();
        for octets in values {
            if let Some(value) = self.value(attribute, octets)
                && let Err(why) = self.read(value, limits)
            {
                problems.push(Problem { attribute, value: describe(attribute, octets), why });
            }
        }
        problems
    }

    /// Stores one value in `limits` by the row's meaning. Where `limits` holds a single value, the first one stays, so
    /// configured rows, which are read first, take precedence over built-in ones.
    fn read(&self, octets: &[u8], limits: &mut Limits) -> Result<(), BadValue> {
        let DhcpSettings { gateway, prefix_len, lease_s } = &mut limits.dhcp;
        match self.meaning {
            Meaning::RateDown | Meaning::RateUp | Meaning::RateDownUp | Meaning::RateUpDown => {
                limits.rate = limits.rate.or(self.rate(&self.text(octets)?)?);
            }
            // ERX-Service-Activate carries a service with parameters even if its row says `Plan`; see below.
            Meaning::Plan if self.attribute != attr::ERX_SERVICE_ACTIVATE => {
                limits.plans.push((self.attribute, self.name(octets)?));
            }
            // The upload plan is also a candidate for the session's plan, in case no other attribute names one.
            Meaning::UploadPlan => {
                limits.plans.push((self.attribute, self.name(octets)?));
                limits.upload_plan.get_or_insert(self.name(octets)?);
            }
            // A service's name is a candidate for the session's plan.
            Meaning::Plan | Meaning::Activate => {
                // The service's accounting records must name it in the attributes of the same vendor.
                let is_cisco = self.attribute.vendor == vendor::CISCO;
                let service =
                    Service { text: String::read(octets)?, is_cisco, ..Service::default() };
                limits.plans.push((self.attribute, service.name().to_owned()));
                limits.services.push((self.attribute, service));
            }
            Meaning::Deactivate => limits.deactivated.push(String::read(octets)?),
            Meaning::Filter => limits.lists.push((self.attribute, self.name(octets)?)),
            Meaning::Pool => {
                limits.pool.get_or_insert(self.name(octets)?);
            }
            Meaning::Limit => {
                limits.shared_limit.get_or_insert((self.attribute, self.name(octets)?));
            }
            Meaning::Quota => {
                let total_bytes = self.number::<u64>(octets)?.saturating_mul(self.factor);
                limits.quota.get_or_insert(Quota { total_bytes, ..Quota::default() });
            }
            Meaning::Gateway => {
                gateway.get_or_insert(address(octets)?);
            }
            Meaning::Netmask => {
                // Servers send a host mask out of habit. It would leave a DHCP client without a subnet, so a /32 is
                // ignored.
                let len = mask_len(octets)?;
                if len < 32 {
                    prefix_len.get_or_insert(len);
                }
            }
            Meaning::LeaseTime => {
                lease_s.get_or_insert(self.number(octets)?);
            }
            Meaning::Ignore => {}
        }
        Ok(())
    }

    /// Returns a value as text, and an integer in decimal. Without a dictionary entry, a value of four or eight octets
    /// is an integer unless it reads as a number.
    fn text(&self, octets: &[u8]) -> Result<String, BadValue> {
        let reads_as_number = octets.first().is_some_and(u8::is_ascii_digit)
            && octets.iter().all(|octet| octet.is_ascii_digit() || b"./kKmMgG".contains(octet));
        let is_text = match definition(self.attribute) {
            Some(row) => row.value == ValueType::Text,
            None => reads_as_number,
        };
        match octets.len() {
            4 if !is_text => u32::read(octets).map(|number| number.to_string()),
            8 if !is_text => u64::read(octets).map(|number| number.to_string()),
            _ => String::read(octets),
        }
    }

    fn number<T: std::str::FromStr>(&self, octets: &[u8]) -> Result<T, BadValue> {
        let text = self.text(octets)?;
        text.trim().parse().map_err(|_| BadValue::Syntax(text))
    }

    /// Returns a name without the tag of RFC 2868 and without a service's parameters. An integer is a name too.
    fn name(&self, octets: &[u8]) -> Result<String, BadValue> {
        let is_integer = match definition(self.attribute) {
            Some(row) => row.value == ValueType::Integer,
            // Text never contains a NUL.
            None => matches!(octets, [0, 0, _, _]),
        };
        if is_integer {
            return self.text(octets);
        }
        let text = String::read(untagged(octets))?;
        if self.attribute == attr::ERX_SERVICE_ACTIVATE
            && let Some((name, _parameters)) = text.split_once('(')
        {
            return Ok(name.to_owned());
        }
        Ok(text)
    }

    /// Parses the rate or rates in `text`, for the directions that the row's meaning names.
    pub(crate) fn rate(&self, text: &str) -> Result<RateLimit, BadValue> {
        // In a Mikrotik-Rate-Limit, a burst may follow the rates. Only the first field is used.
        let fields = match self.attribute {
            attr::MIKROTIK_RATE_LIMIT => model::RouterOsRateLimit::split(text),
            _ => Vec::new(),
        };
        let text = fields.first().map_or(text, String::as_str);

        // A single rate applies to both directions.
        let (down, up) = match text.split_once('/') {
            Some((down, up)) if self.meaning == Meaning::RateDownUp => (down, up),
            Some((up, down)) if self.meaning == Meaning::RateUpDown => (down, up),
            Some(_) | None => (text, text),
        };
        let down_bps = self.bps(down)?;
        let up_bps = self.bps(up)?;
        Ok(RateLimit {
            down_bps: if self.meaning == Meaning::RateUp { None } else { Some(down_bps) },
            up_bps: if self.meaning == Meaning::RateDown { None } else { Some(up_bps) },
        })
    }

    /// Parses one rate. A number without a unit is multiplied by the row's factor.
    fn bps(&self, text: &str) -> Result<u64, BadValue> {
        let Ok(number) = text.trim().parse::<u64>() else {
            return parse_rate(text).map_err(BadValue::Rate);
        };
        let bps = plausible(number.saturating_mul(self.factor))?;
        // `parse_rate` enforces the maximum rate.
        Ok(parse_rate(&format!("{bps}bit"))?)
    }
}

/// Returns a text without the tag of RFC 2868, which is a first octet below 0x20.
fn untagged(octets: &[u8]) -> &[u8] {
    match octets {
        [tag, rest @ ..] if *tag < 0x20 => rest,
        _ => octets,
    }
}

/// Reads an IPv4 address in binary or as text.
fn address(octets: &[u8]) -> Result<Ipv4Addr, BadValue> {
    if let Ok(text) = str::from_utf8(octets)
        && let Ok(address) = text.trim().parse::<Ipv4Addr>()
    {
        return Ok(address);
    }
    Ipv4Addr::read(octets)
}

/// Reads a netmask or a prefix length.
fn mask_len(octets: &[u8]) -> Result<u8, BadValue> {
    let mask = address(octets)?;
    let bits = mask.to_bits();
    // A value that is no contiguous mask is read as a length.
    let len = if bits.leading_ones() == bits.count_ones() { bits.count_ones() } else { bits };
    match u8::try_from(len) {
        Ok(len @ 8..=32) => Ok(len),
        Ok(_) | Err(_) => Err(BadValue::Syntax(mask.to_string())),
    }
}

#[cfg(test)]
mod tests;
