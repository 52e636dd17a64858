//! VyOS's source NAT and CGNAT.

use super::super::nat::{CONDITION, SourceNat, Translation, addresses, block_size};
use super::super::pools::merged;
use super::super::site::{DISABLED, Origin, Reason, Site, UNSUPPORTED, parse};
use super::{origin, words};
use crate::syntax::vyos::Statement;
use model::Ipv4Range;
use std::collections::BTreeMap;

/// A rule. If it has a reason, none of its lines is taken.
#[derive(Default)]
struct Rule<'a> {
    origins: Vec<Origin>,
    reason: Option<Reason>,
    sources: Vec<Ipv4Range>,
    interface: Option<String>,
    translation: Option<Translation>,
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
            ["translation", "address", "masquerade"] => {
                self.translation = self.translation.or(Some(Translation::Masquerade))
            }
            ["outbound-interface", .., name] => {
                self.interface = Some(name.to_owned()).filter(|name| name != "any")
            }
            ["description" | "log", ..] | ["protocol", "all"] | ["translation", "options", ..] => {}
            ["translation", "address", text] => {
                self.translation = self.translation.or(Some(Translation::To(addresses(text)?)))
            }
            ["translation", "port", text] => self.ports = block_size(text),
            ["disable"] => return Err(DISABLED),
            ["exclude"] => self.translation = Some(Translation::Exempt),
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
        let (origins, interface) = (rule.origins.clone(), rule.interface.clone());
        if rule.internal.is_empty() && rule.external.is_empty() {
            let (sources, translation) =
                (rule.sources.clone(), rule.translation.ok_or("translates no address")?);
            return Ok(SourceNat { origins, sources, interface, translation, ports: rule.ports });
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
            site.skip(&origins[0], "only the largest of its public ranges is taken");
        }
        let translation = Translation::To(
            ranges.into_iter().max_by_key(|range| range.count()).ok_or(UNSUPPORTED)?,
        );
        // 2,000 ports are VyOS's default.
        Ok(SourceNat { origins, sources, interface, translation, ports: ports.or(Some(2000)) })
    }
}

pub(super) fn read(site: &mut Site, statements: &[Statement]) {
    let mut reader = Reader::default();
    for statement in statements {
        let path = words(&statement.path[1..]);
        let mut origin = origin(statement, 3);
        if let ["cgnat", "pool", _, _, key, ..] = *path {
            origin = origin.below(key);
        }
        let result = reader.statement(&origin, &path);
        site.or_skip(&origin, result);
    }
    for rule in reader.rules.values() {
        match reader.resolve(site, rule) {
            Ok(nat) => site.nat.push(nat),
            Err(reason) => rule.origins.iter().for_each(|origin| site.skip(origin, reason)),
        }
    }
}
