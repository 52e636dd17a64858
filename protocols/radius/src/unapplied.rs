//! The attributes with which other gateways limit or block a subscriber, and which Tandem does not apply.

use crate::{AttributeId, attr, vendor};

/// The purpose of such an attribute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unapplied {
    /// It sets a rate.
    Rate,
    /// It filters or redirects the traffic, or limits its volume.
    Restriction,
}

const ASCEND: u32 = 529;
const NOKIA: u32 = 6527;
const CHILLISPOT: u32 = 14559;

/// The parts of Cisco-AVPair values that name access lists, redirections and VRFs.
const CISCO_RESTRICTIONS: [&str; 6] =
    ["inacl", "outacl", "access-group", "redirect", "vrf", "traffic-class"];

/// Returns the purpose of an attribute without effect, if a session would get more for the lack of it. `value` is its text.
#[must_use]
pub fn unapplied(id: AttributeId, value: &str) -> Option<Unapplied> {
    if id == attr::CISCO_AVPAIR {
        if value.contains("service-policy") || value.contains("qos-policy") {
            return Some(Unapplied::Rate);
        }
        let restricts = CISCO_RESTRICTIONS.iter().any(|part| value.contains(part));
        return if restricts { Some(Unapplied::Restriction) } else { None };
    }
    match (id.vendor, id.number) {
        // Ascend-Data-Rate and -Xmit-Rate, Alc-SLA-Prof-Str, and ChilliSpot-Bandwidth-Max-Up and -Down.
        (ASCEND, 197 | 255) | (NOKIA, 13) | (CHILLISPOT, 4 | 5) => Some(Unapplied::Rate),
        // NAS-Filter-Rule (RFC 4849), Ascend-Data-Filter, WISPr-Redirection-URL, and ChilliSpot's volumes.
        (0, 92) | (ASCEND, 242) | (vendor::WISPR, 4) | (CHILLISPOT, 1..=3) => {
            Some(Unapplied::Restriction)
        }
        _ => None,
    }
}
