//! The table that gives attributes their meanings, the same for Access-Accept and CoA-Request.
//!
//! A configured row takes its attribute away from all built-in meanings. Rate attributes with a vendor's own syntax are
//! parsed in `rates.rs`.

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
    let problems = rows
        .iter()
        .flat_map(|row| row.read_all(attributes.all(row.attribute), &mut limits))
        .collect();
    (
        limits,
        problems,
        attributes.filtered(|id, octets| rows.iter().all(|row| row.value(id, octets).is_none())),
    )
}

/// Adds the built-in meanings to `limits`, where it has no value yet.
pub(crate) fn read_built_in(reader: &mut Reader<'_>, limits: &mut Limits) {
    let deactivates =
        reader.peek_all(attr::CISCO_AVPAIR).any(|value| value == CISCO_DEACTIVATE.as_bytes());
    for row in BUILT_IN {
        let is_reversed = deactivates && row.prefix == "subscriber:service-name=";
        let row = &Mapping {
            meaning: if is_reversed { Meaning::Deactivate } else { row.meaning },
            ..row.clone()
        };
        let problems = row.read_all(reader.peek_all(row.attribute), limits);
        reader.problems.extend(problems);
        // This marks it as read.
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

fn mikrotik_quota(reader: &mut Reader<'_>) -> Option<Quota> {
    let limits = MIKROTIK_LIMITS.map(|(low, high)| {
        let [low, high] = [low, high].map(|id| reader.one::<u32>(id).map(u64::from));
        low.or(high).map(|_| high.unwrap_or(0) << 32 | low.unwrap_or(0))
    });
    let [total_bytes, down_bytes, up_bytes] = limits.map(Option::unwrap_or_default);
    limits.iter().any(Option::is_some).then_some(Quota { total_bytes, down_bytes, up_bytes })
}

impl Mapping {
    /// Returns the value without the row's prefix, if the row applies to it.
    fn value<'a>(&self, id: AttributeId, octets: &'a [u8]) -> Option<&'a [u8]> {
        let is_tagged = [attr::ERX_SERVICE_ACTIVATE, attr::ERX_SERVICE_DEACTIVATE].contains(&id);
        let octets = if is_tagged { untagged(octets) } else { octets };
        octets.strip_prefix(self.prefix.as_bytes()).filter(|_| id == self.attribute)
    }

    fn read_all<'a>(
        &self,
        values: impl Iterator<Item = &'a [u8]>,
        limits: &mut Limits,
    ) -> Vec<Problem> {
        let attribute = self.attribute;
        let problem = |octets| {
            let why = self.read(self.value(attribute, octets)?, limits).err()?;
            Some(Problem { attribute, value: describe(attribute, octets), why })
        };
        values.filter_map(problem).collect()
    }

    fn read(&self, octets: &[u8], limits: &mut Limits) -> Result<(), BadValue> {
        let DhcpSettings { gateway, prefix_len, lease_s } = &mut limits.dhcp;
        match self.meaning {
            Meaning::RateDown | Meaning::RateUp | Meaning::RateDownUp | Meaning::RateUpDown => {
                limits.rate = limits.rate.or(self.rate(&self.text(octets)?)?);
            }
            Meaning::Plan if self.attribute != attr::ERX_SERVICE_ACTIVATE => {
                limits.plans.push((self.attribute, self.name(octets)?));
            }
            Meaning::UploadPlan => {
                limits.plans.push((self.attribute, self.name(octets)?));
                limits.upload_plan.get_or_insert(self.name(octets)?);
            }
            Meaning::Plan | Meaning::Activate => {
                let is_cisco = self.attribute.vendor == vendor::CISCO;
                let service =
                    Service { text: String::read(octets)?, is_cisco, ..Service::default() };
                limits.plans.push((self.attribute, service.name().to_owned()));
                limits.services.push((self.attribute, service));
            }
            Meaning::Deactivate => limits.deactivated.push(String::read(octets)?),
            Meaning::Filter => limits.lists.push((self.attribute, self.name(octets)?)),
            Meaning::Pool => _ = limits.pool.get_or_insert(self.name(octets)?),
            Meaning::Limit => {
                limits.shared_limit.get_or_insert((self.attribute, self.name(octets)?));
            }
            Meaning::Quota => {
                let total_bytes = self.number::<u64>(octets)?.saturating_mul(self.factor);
                limits.quota.get_or_insert(Quota { total_bytes, ..Quota::default() });
            }
            Meaning::Gateway => _ = gateway.get_or_insert(address(octets)?),
            // Servers send a host mask out of habit.
            Meaning::Netmask => {
                *prefix_len = prefix_len.or(Some(mask_len(octets)?).filter(|len| *len < 32))
            }
            Meaning::LeaseTime => _ = lease_s.get_or_insert(self.number(octets)?),
            Meaning::Ignore => {}
        }
        Ok(())
    }

    /// Returns a value as text, and an integer in decimal. Without a dictionary entry, a value of four or eight octets is
    /// an integer unless it reads as a number.
    fn text(&self, octets: &[u8]) -> Result<String, BadValue> {
        let reads_as_number = octets.first().is_some_and(u8::is_ascii_digit)
            && octets.iter().all(|octet| octet.is_ascii_digit() || b"./kKmMgG".contains(octet));
        let is_text =
            definition(self.attribute).map_or(reads_as_number, |row| row.value == ValueType::Text);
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
        let is_integer = definition(self.attribute)
            .map_or(matches!(octets, [0, 0, _, _]), |row| row.value == ValueType::Integer);
        if is_integer {
            return self.text(octets);
        }
        let text = String::read(untagged(octets))?;
        let has_parameters = self.attribute == attr::ERX_SERVICE_ACTIVATE;
        Ok(text
            .split_once('(')
            .filter(|_| has_parameters)
            .map_or(&*text, |(name, _)| name)
            .to_owned())
    }

    pub(crate) fn rate(&self, text: &str) -> Result<RateLimit, BadValue> {
        // A burst may follow the rates.
        let fields = match self.attribute {
            attr::MIKROTIK_RATE_LIMIT => model::RouterOsRateLimit::split(text),
            _ => Vec::new(),
        };
        let text = fields.first().map_or(text, String::as_str);
        let bps = |text: &str| match text.trim().parse::<u64>() {
            Ok(number) => {
                Ok(parse_rate(&format!("{}bit", plausible(number.saturating_mul(self.factor))?))?)
            }
            Err(_) => parse_rate(text).map_err(BadValue::Rate),
        };
        let is_pair = matches!(self.meaning, Meaning::RateDownUp | Meaning::RateUpDown);
        let (first, second) = text.split_once('/').filter(|_| is_pair).unwrap_or((text, text));
        let (down, up) =
            if self.meaning == Meaning::RateUpDown { (second, first) } else { (first, second) };
        Ok(RateLimit {
            down_bps: Some(bps(down)?).filter(|_| self.meaning != Meaning::RateUp),
            up_bps: Some(bps(up)?).filter(|_| self.meaning != Meaning::RateDown),
        })
    }
}

/// Returns a text without the tag of RFC 2868.
fn untagged(octets: &[u8]) -> &[u8] {
    octets.split_first().filter(|(tag, _)| **tag < 0x20).map_or(octets, |(_, rest)| rest)
}

/// Reads an IPv4 address in binary or as text.
fn address(octets: &[u8]) -> Result<Ipv4Addr, BadValue> {
    let text = || str::from_utf8(octets).ok()?.trim().parse().ok();
    Ipv4Addr::read(octets).or_else(|error| text().ok_or(error))
}

/// Reads a netmask or a prefix length.
fn mask_len(octets: &[u8]) -> Result<u8, BadValue> {
    let mask = address(octets)?;
    let bits = mask.to_bits();
    let len = if bits.leading_ones() == bits.count_ones() { bits.count_ones() } else { bits };
    u8::try_from(len)
        .ok()
        .filter(|len| (8..=32).contains(len))
        .ok_or_else(|| BadValue::Syntax(mask.to_string()))
}

#[cfg(test)]
mod tests;
