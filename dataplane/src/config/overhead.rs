//! What lines to subscribers carry more than IP packets.

/// A kind of line, under the name that `tc-cake` or AthenaBNG has for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Overhead {
    /// Its name.
    pub name: &'static str,
    /// Octets that each packet counts more than its IP length.
    pub octets: u16,
    /// Octets that a packet counts at least.
    pub mpu: u16,
    /// How the line encodes frames.
    pub encoding: Encoding,
}

/// How a line encodes frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    /// As they are.
    Plain,
    /// In cells of 53 octets with 48 of a frame, ITU-T I.361.
    Atm,
    /// 65 octets for 64 of a frame, IEEE 802.3 §61.3.
    Ptm,
}

impl Encoding {
    /// Its name; `None` of frames as they are.
    #[must_use]
    pub fn label(self) -> Option<&'static str> {
        match self {
            Self::Plain => None,
            Self::Atm => Some("atm"),
            Self::Ptm => Some("ptm"),
        }
    }
}

const fn line(name: &'static str, octets: u16, mpu: u16, encoding: Encoding) -> Overhead {
    Overhead { name, octets, mpu, encoding }
}

impl Overhead {
    /// IP packets alone, as the policer counts them.
    pub const IP: Self = line("ip", 0, 0, Encoding::Plain);
    /// Packets with their Ethernet header, as HTB counts them.
    pub const RAW: Self = line("raw", 14, 0, Encoding::Plain);
    /// The lines that a queue can count for.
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

    /// Takes `-` and `_`, and large and small letters, for the same.
    fn from_str(name: &str) -> Result<Self, String> {
        let plain = |name: &str| name.trim().to_ascii_lowercase().replace('_', "-");
        let found = Self::LINES.into_iter().find(|line| plain(line.name) == plain(name));
        found.ok_or_else(|| {
            let names = Self::LINES.map(|line| line.name).join(", ");
            format!("{name:?} is no kind of line: write one of {names}")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_found_however_it_is_written() {
        for name in ["pppoe-ptm", "PPPoE_PTM", " pppoe-ptm "] {
            assert_eq!(name.parse::<Overhead>().unwrap().octets, 30, "{name}");
        }
        for line in Overhead::LINES {
            assert_eq!(line.name.parse(), Ok(line));
        }
        let refused = "dsl".parse::<Overhead>().unwrap_err();
        assert!(refused.contains("\"dsl\"") && refused.contains("pppoe_qinq"), "{refused}");
    }
}
