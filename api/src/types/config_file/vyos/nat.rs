//! VyOS's source NAT and CGNAT.

use super::super::nat::{CONDITION, EXCEPTION, SourceNat, addresses, block_size};
use super::super::pools::merged;
use super::super::site::{DISABLED, Origin, Reason, Site, UNSUPPORTED, parse};
use super::{origin, words};
use crate::types::syntax::vyos::Statement;
use model::Ipv4Range;
use std::collections::BTreeMap;

/// A rule. If it has a reason, none of its lines is taken.
#[derive(Default)]
struct Rule<'a> {
    origins: Vec<Origin>,
    reason: Option<Reason>,
    sources: Vec<Ipv4Range>,
    public: Option<Ipv4Range>,
    is_masquerade: bool,
    ports: Option<u16>,
    /// The pools of a CGNAT rule.
    internal: &'a str,
    external: &'a str,
}

/// The ranges of a pool, and its block size.
type CgnatPool = (Vec<Ipv4Range>, Option<u16>);

#[derive(Default)]
struct Reader<'a> {
    /// By whether they are plain source NAT, which comes after CGNAT, and by number.
    rules: BTreeMap<(bool, u32), Rule<'a>>,
    /// By kind and name.
    pools: BTreeMap<(&'a str, &'a str), CgnatPool>,
}

impl<'a> Rule<'a> {
    fn add(&mut self, path: &[&'a str]) -> Result<(), Reason> {
        match *path {
            ["source", "address", text] => self.sources.push(addresses(text).or(Err(CONDITION))?),
            ["source", "pool", name] => self.internal = name,
            ["translation", "pool", name] => self.external = name,
            ["translation", "address", "masquerade"] => self.is_masquerade = true,
            ["outbound-interface" | "description" | "log", ..]
            | ["protocol", "all"]
            | ["translation", "options", ..] => {}
            ["translation", "address", text] => self.public = Some(addresses(text)?),
            ["translation", "port", text] => self.ports = block_size(text),
            ["disable"] => return Err(DISABLED),
            ["exclude"] => return Err(EXCEPTION),
            _ => return Err(CONDITION),
        }
        Ok(())
    }
}

impl<'a> Reader<'a> {
    fn statement(&mut self, origin: &Origin, path: &[&'a str]) -> Result<(), Reason> {
        match *path {
            [kind, "rule", number, ref rest @ ..] => {
                let rule = self.rules.entry((kind == "source", parse(number)?)).or_default();
                rule.origins.push(origin.clone());
                let reason = rule.add(rest).err();
                rule.reason = rule.reason.or(reason);
            }
            ["cgnat", "pool", kind, name, "range", text, ..] => {
                self.pools.entry((kind, name)).or_default().0.push(addresses(text)?);
            }
            ["cgnat", "pool", kind, name, "per-user-limit", "port", count] => {
                self.pools.entry((kind, name)).or_default().1 = Some(parse(count)?);
            }
            _ => return Err(UNSUPPORTED),
        }
        Ok(())
    }

    /// Returns a rule with the addresses of its pools.
    fn resolve(&self, site: &mut Site, rule: &Rule<'a>) -> Result<SourceNat, Reason> {
        rule.reason.map_or(Ok(()), Err)?;
        let (origin, sources) = (rule.origins[0].clone(), rule.sources.clone());
        if rule.internal.is_empty() && rule.external.is_empty() {
            if rule.public.is_none() && !rule.is_masquerade {
                return Err("translates no address");
            }
            return Ok(SourceNat { origin, sources, public: rule.public, ports: rule.ports });
        }
        let pool = |kind, name| {
            let pool = self
                .pools
                .get(&(kind, name))
                .filter(|(ranges, _)| (1..=64).contains(&ranges.len()));
            pool.cloned().ok_or("each of its pools needs 1 to 64 ranges")
        };
        let ((sources, _), (ranges, ports)) =
            (pool("internal", rule.internal)?, pool("external", rule.external)?);
        let ranges = merged(ranges);
        if ranges.len() > 1 {
            site.skip(&origin, "only the largest of its public ranges is taken");
        }
        let public = ranges.into_iter().max_by_key(|range| range.count());
        // 2,000 ports are VyOS's default.
        Ok(SourceNat { origin, sources, public, ports: ports.or(Some(2000)) })
    }
}

pub(super) fn read(site: &mut Site, statements: &[Statement]) {
    let mut reader = Reader::default();
    for statement in statements {
        let origin = origin(statement, 3);
        let result = reader.statement(&origin, &words(&statement.path[1..]));
        site.or_skip(&origin, result);
    }
    for rule in reader.rules.values() {
        match reader.resolve(site, rule) {
            Ok(nat) => site.nat.push(nat),
            Err(reason) => rule.origins.iter().for_each(|origin| site.skip(origin, reason)),
        }
    }
}
