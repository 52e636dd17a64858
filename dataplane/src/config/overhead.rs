//! Link-layer overhead of access lines, for shaping.

/// Overhead of one line type, named as in `tc-cake` or AthenaBNG.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Overhead {
    /// Name of the line type.
    pub name: &'static str,
    /// Bytes added to the IP length of each packet.
    pub bytes: u16,
    /// Minimum packet unit: the smallest size that a packet counts as, in bytes.
    pub mpu: u16,
    /// Frame encoding on the line.
    pub encoding: Encoding,
}

/// Frame encoding on an access line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    /// No cell or block encoding.
    Plain,
    /// ATM: 53-byte cells with 48 bytes of payload, ITU-T I.361.
    Atm,
    /// PTM: 64/65-byte encoding, IEEE 802.3 §61.3.
    Ptm,
}

impl Encoding {
    /// Returns the name, or `None` for [`Encoding::Plain`].
    #[must_use]
    pub fn label(self) -> Option<&'static str> {
        match self {
            Self::Plain => None,
            Self::Atm => Some("atm"),
            Self::Ptm => Some("ptm"),
        }
    }
}

const fn line(name: &'static str, bytes: u16, mpu: u16, encoding: Encoding) -> Overhead {
    Overhead { name, bytes, mpu, encoding }
}

impl Overhead {
    /// IP packets alone, as the policer counts them.
    pub const IP: Self = line("ip", 0, 0, Encoding::Plain);
    /// Packets with their Ethernet header, as HTB counts them.
    pub const RAW: Self = line("raw", 14, 0, Encoding::Plain);
    /// The line types that the shaper supports.
    pub const LINES: [Self; 17] = [
        Self::RAW,
        line("ethernet", 38, 84, Encoding::Plain),
        line("docsis", 18, 64, Encoding::Plain),
        line("pppoe-ptm", 30, 0, Encoding::Ptm),
        line("bridged-ptm", 22, 0, Encoding::Ptm),
        line("pppoe-vcmux", 32, 0, Encoding::Atm),
        line("pppoe-llcsnap", 40, 0, Encoding::Atm),
        line("pppoa-vcmux", 10, 0, Encoding::Atm),
        line("pppoa-llc", 14, 0, Encoding::Atm),
        line("bridged-vcmux", 24, 0, Encoding::Atm),
        line("bridged-llcsnap", 32, 0, Encoding::Atm),
        line("ipoa-vcmux", 8, 0, Encoding::Atm),
        line("ipoa-llcsnap", 16, 0, Encoding::Atm),
        line("conservative", 48, 0, Encoding::Atm),
        line("pppoe_ethernet", 34, 64, Encoding::Plain),
        line("ipoe_ethernet", 22, 64, Encoding::Plain),
        line("pppoe_qinq", 38, 64, Encoding::Plain),
    ];
}

impl std::str::FromStr for Overhead {
    type Err = String;

    /// Ignores case and treats `-` and `_` as equal.
    fn from_str(name: &str) -> Result<Self, String> {
        let normalize = |name: &str| name.trim().to_ascii_lowercase().replace('_', "-");
        let found = Self::LINES.into_iter().find(|line| normalize(line.name) == normalize(name));
        found.ok_or_else(|| {
            let names = Self::LINES.map(|line| line.name).join(", ");
            format!("{name:?} is not a known line type; use one of {names}")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_type_names_ignore_case_and_separators() {
        for name in ["pppoe-ptm", "PPPoE_PTM", " pppoe-ptm "] {
            assert_eq!(name.parse::<Overhead>().unwrap().bytes, 30, "{name}");
        }
        for line in Overhead::LINES {
            assert_eq!(line.name.parse(), Ok(line));
        }
        let refused = "dsl".parse::<Overhead>().unwrap_err();
        assert!(refused.contains("\"dsl\"") && refused.contains("pppoe_qinq"), "{refused}");
    }
}
