//! A file's settings in terms that all formats share, and the lines that are left out.

use super::Conversion;
use super::garden::Garden;
use super::l2tp::Lns;
use super::nat::SourceNat;
use super::pools::Pool;
use super::radius::{CoaSender, RadiusServer};
use super::wireguard::Tunnel;
use crate::syntax::file_error;
use Reason::{Access, Other};
use api::ApiError;
use api::types::config::{GroupConfig, ServiceName, path};
use api::types::convert::{ConvertReport, SkippedSetting};
use api::types::{Configuration, FieldError};
use model::Ipv4Range;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::str::FromStr;

/// Maximum number of settings that a reader keeps. Customers do not count.
const SETTINGS_MAX: usize = 200_000;
/// Maximum number of differently named settings in a report, and of the lines of one.
const SKIPPED_MAX: usize = 1000;
/// Validation reports errors in stages, and at most 100 at a time.
const VALIDATIONS_MAX: usize = 16;
const KEYWORD_BYTES_MAX: usize = 40;

/// Why a setting is not taken, and whether that concerns access.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reason<Text = &'static str> {
    /// Without the setting, somebody whom the old gateway blocks gets online, somebody whom it admits does not, or
    /// somebody loses a rate limit. The import needs an acknowledgement.
    Access(Text),
    /// The same subscribers are online without the setting, with the same rate limits.
    Other(Text),
}

impl Reason {
    /// Returns the same reason, for a setting that concerns access whatever is wrong with it.
    pub(super) fn about_access(self) -> Self {
        let (Access(text) | Other(text)) = self;
        Access(text)
    }
}

pub(super) const UNSUPPORTED: Reason = Other("has no equivalent");
pub(super) const INVALID: Reason = Other("has a value that is not understood");
pub(super) const DISABLED: Reason = Other("is disabled");
pub(super) const PORT: Reason =
    Other("access ports are set in bngd.toml, and serve all their VLANs");
pub(super) const OTHER_SUBJECT: Reason = Other("is not a setting of subscriber access");
pub(super) const ROUTING: Reason = Other("set up routing again, under `routes`, `bgp` and `ospf`");
pub(super) const FIREWALL: Reason = Other("is not converted: see `firewall`");
pub(super) const TUNNEL: Reason = Other("VPN servers are not converted");
pub(super) const NOT_OPEN: &str = "A DHCP server without a login of its own, beside a server that checks its clients, would give free access on \
    all ports. It now admits only known customers. To admit every client, set its pool's `vlans` and remove `on_request`.";
pub(super) const SCRIPT: Reason = Other("scripts are not run: use webhooks");
pub(super) const QUEUE: Reason =
    Access("queues are not converted, so they limit nobody: use plans and shared limits");

pub(super) const UNSEEN_SCRIPT: Reason =
    Access("scripts are not run, so whoever this one blocks now has access: see `walled_garden`");

/// The place of a setting in the file.
#[derive(Clone, Debug, Default)]
pub(super) struct Origin {
    pub(super) line: u64,
    /// Its name, without any value.
    pub(super) setting: String,
}

impl Origin {
    /// Returns the origin of one of the setting's members.
    pub(super) fn below(&self, key: &str) -> Self {
        Self { line: self.line, setting: format!("{} {}", self.setting, keyword(key)) }
    }
}

/// Returns a word of the file if it has the form of a setting's name, and otherwise a placeholder.
pub(super) fn keyword(word: &str) -> &str {
    let is_plain = word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    if is_plain && word.len() <= KEYWORD_BYTES_MAX { word } else { "…" }
}

/// Parses the first word of a value. A comment may follow it.
pub(super) fn parse<T: FromStr>(text: &str) -> Result<T, Reason> {
    text.split_whitespace().next().and_then(|word| word.parse().ok()).ok_or(INVALID)
}

#[derive(Default)]
pub(super) struct Site {
    pub(super) services: BTreeSet<ServiceName>,
    pub(super) ac_name: Option<(Origin, String)>,
    /// Whether PPPoE must accept every service name.
    pub(super) accepts_any_service: bool,
    pub(super) pools: Vec<Pool>,
    pub(super) lns: Option<Lns>,
    pub(super) nat: Vec<SourceNat>,
    /// Whether a rule translates some sources on their way to the Internet, even a rule that is not converted.
    pub(super) has_source_nat: bool,
    pub(super) servers: Vec<RadiusServer>,
    pub(super) senders: Vec<CoaSender>,
    /// The addresses whose traffic the firewall drops.
    pub(super) blocked: Vec<Ipv4Range>,
    pub(super) garden: Garden,
    /// Whether the PPP server has no pool of its own, so that any address may be a subscriber's.
    pub(super) has_only_assigned_addresses: bool,
    pub(super) tunnels: Vec<Tunnel>,
    pub(super) customers: usize,
    /// The customers' fixed addresses.
    pub(super) fixed: BTreeSet<Ipv4Addr>,
    /// A value without an origin stays even if it is invalid, and then prevents a commit.
    values: BTreeMap<Vec<String>, (Option<Origin>, Value)>,
    skipped: BTreeMap<(String, String), SkippedSetting>,
    access_notes: Vec<String>,
    notes: Vec<String>,
    settings: usize,
}

impl Site {
    /// Counts settings that a reader keeps in memory.
    pub(super) fn count(&mut self, settings: usize) -> Result<(), ApiError> {
        self.settings += settings;
        if self.settings > SETTINGS_MAX {
            let why = format!("has more than {SETTINGS_MAX} settings besides its customers");
            return Err(file_error(why));
        }
        Ok(())
    }

    /// Lists a setting as not taken. Lines with the same setting and reason share an entry.
    pub(super) fn skip(&mut self, origin: &Origin, reason: Reason<impl Into<String>>) {
        let (text, concerns_access) = match reason {
            Access(text) => (text.into(), true),
            Other(text) => (text.into(), false),
        };
        let mut key = (origin.setting.clone(), text);
        if self.skipped.len() >= SKIPPED_MAX && !self.skipped.contains_key(&key) {
            let setting =
                if concerns_access { "further settings about access" } else { "further settings" };
            key = (setting.to_owned(), "are too many to name".to_owned());
        }
        let entry =
            self.skipped.entry(key).or_insert_with_key(|(setting, reason)| SkippedSetting {
                setting: setting.clone(),
                reason: reason.clone(),
                lines: Vec::new(),
                count: 0,
                concerns_access: false,
            });
        entry.concerns_access |= concerns_access;
        if entry.lines.last() != Some(&origin.line) {
            entry.count += 1;
            if entry.count <= SKIPPED_MAX {
                entry.lines.push(origin.line);
            }
        }
    }

    /// Returns the value, or lists the setting with the reason why there is none.
    pub(super) fn or_skip<T>(&mut self, origin: &Origin, result: Result<T, Reason>) -> Option<T> {
        result.map_err(|reason| self.skip(origin, reason)).ok()
    }

    pub(super) fn note(&mut self, text: impl Into<String>) {
        let text = text.into();
        if self.notes.len() < SKIPPED_MAX && !self.notes.contains(&text) {
            self.notes.push(text);
        }
    }

    /// Adds a note about who is admitted, refused or restricted after the import.
    pub(super) fn note_access(&mut self, text: impl Into<String>) {
        let text = text.into();
        if self.access_notes.len() < SKIPPED_MAX && !self.access_notes.contains(&text) {
            self.access_notes.push(text);
        }
    }

    /// Whether RADIUS admits some of the subscribers.
    pub(super) fn uses_radius(&self) -> bool {
        self.has(&["radius", "login"]) || self.has(&["radius", "dhcp"])
    }

    /// Sets a value, unless an earlier line has set it or a commit would refuse it.
    pub(super) fn set(&mut self, origin: &Origin, keys: &[&str], value: impl Serialize) {
        let keys = owned(keys);
        let value = json!(value);
        match self.values.get(&keys) {
            Some((_, earlier)) if *earlier == value => {}
            Some(_) => self.skip(origin, Other(format!("an earlier line has set {}", path(&keys)))),
            None => {
                self.values.insert(keys, (Some(origin.clone()), value));
            }
        }
    }

    /// Like [`Self::set`], for a number in the file's text.
    pub(super) fn set_number(
        &mut self,
        origin: &Origin,
        keys: &[&str],
        text: &str,
    ) -> Result<(), Reason> {
        parse::<u32>(text).map(|number| self.set(origin, keys, number))
    }

    /// Sets a value that stays even if it is invalid, such as one without which the wrong subscribers would be admitted.
    pub(super) fn require(&mut self, keys: &[&str], value: impl Serialize) {
        self.values.insert(owned(keys), (None, json!(value)));
    }

    pub(super) fn get(&self, keys: &[&str]) -> Option<&Value> {
        self.values.get(&owned(keys)).map(|(_, value)| value)
    }

    pub(super) fn has(&self, keys: &[&str]) -> bool {
        self.values.contains_key(&owned(keys))
    }

    /// Returns the group that gets the pools.
    fn group<'a>(
        &self,
        name: Option<&str>,
        candidate: &'a Configuration,
    ) -> Result<(&'a String, &'a GroupConfig), ApiError> {
        let groups = &candidate.groups;
        let needs_name = groups.len() > 1
            && (!self.pools.is_empty() || self.ac_name.is_some() || self.lns.is_some());
        let group = match name.filter(|name| !name.is_empty()) {
            Some(name) => groups.get_key_value(name),
            None if needs_name => None,
            None => groups.first_key_value(),
        };
        group.ok_or_else(|| {
            let names = Vec::from_iter(groups.keys().map(String::as_str)).join(", ");
            let why = match groups.len() {
                0 => "there is none yet: add one under `groups` first".to_owned(),
                _ => format!("name the one that gets the pools with --group: {names}"),
            };
            ApiError::invalid("group", why)
        })
    }

    /// Returns the keys of the value that has an error, if that value may be left out.
    fn culprit(&self, error: &FieldError) -> Option<Vec<String>> {
        let place = error.path.replace('"', "");
        let above = self.values.keys().filter(|keys| leads_to(keys, &place));
        let keys = above.max_by_key(|keys| keys.join(".").len())?;
        let (origin, _) = &self.values[keys];
        if origin.is_some() { Some(keys.clone()) } else { None }
    }

    /// Returns `base` with all values set.
    fn tree(&self, mut base: Value) -> Value {
        for (keys, (_, value)) in &self.values {
            *keys.iter().fold(&mut base, |at, key| &mut at[key]) = value.clone();
        }
        base
    }

    /// Leaves out the values that a commit would refuse. Conflicts with other settings remain for the operator.
    fn drop_invalid(&mut self, base: &Value) {
        for _ in 0..VALIDATIONS_MAX {
            let tree = self.tree(base.clone());
            let errors = Configuration::check(&tree).err().unwrap_or_default();
            let culprits = errors.iter().filter_map(|error| Some((self.culprit(error)?, error)));
            let culprits = Vec::from_iter(culprits);
            if culprits.is_empty() {
                return;
            }
            for (keys, FieldError { path, message }) in culprits {
                if let Some((Some(origin), _)) = self.values.remove(&keys) {
                    let why = format!("{path} {message}");
                    self.skip(
                        &origin,
                        if decides_access(&keys) { Access(why) } else { Other(why) },
                    );
                }
                self.values.retain(|other, _| !other.starts_with(&keys));
            }
        }
    }

    /// Turns the pools, NAT rules and servers into values for a group of `candidate`, and returns all values.
    pub(super) fn finish(
        mut self,
        group: Option<&str>,
        candidate: &Configuration,
    ) -> Result<Conversion, ApiError> {
        let (name, group) = self.group(group, candidate)?;
        let missing = self.services.iter().filter(|service| !group.services.contains(service));
        let services = Vec::from_iter(group.services.iter().chain(missing).copied());
        if services != group.services && !self.pools.is_empty() {
            self.require(&["groups", name, "services"], services);
        }
        if let Some((origin, ac_name)) = self.ac_name.take() {
            self.set(&origin, &["groups", name, "ac_name"], ac_name);
        }

        if self.accepts_any_service && !candidate.pppoe.services.is_empty() {
            self.require(&["pppoe", "services"], Value::Null);
        }

        let pools = super::pools::add(&mut self, name);
        let by_firewall = super::nat::add(&mut self, &pools, group, candidate);
        let nas_address = super::radius::add(&mut self, group, candidate);
        let has_lns = self.lns.is_some();
        if let Some(lns) = self.lns.take() {
            lns.finish(&mut self, name, candidate);
        }

        super::garden::add(&mut self, candidate);
        super::wireguard::add(&mut self, candidate);

        self.drop_invalid(
            &json!({ "groups": { name: group }, "radius": { "nas_address": nas_address } }),
        );
        let taken = self.tree(json!({}));
        super::old_networks::add(&mut self, &taken, group, candidate);
        super::radius::remove_earlier(&mut self, candidate);
        if has_lns {
            super::l2tp::remove_earlier(&mut self, candidate);
        }
        super::notes::add(&mut self, &pools, &by_firewall, name, candidate);
        Ok(self.into_conversion())
    }

    /// Returns the values as they are, with the report.
    pub(super) fn into_conversion(self) -> Conversion {
        let mut skipped = Vec::from_iter(self.skipped.into_values());
        for setting in &mut skipped {
            setting.lines.sort_unstable();
        }
        skipped.sort_by_key(|setting| (!setting.concerns_access, setting.lines.first().copied()));
        let access = self.access_notes;
        let notes = [access.clone(), self.notes].concat();
        let customers = self.customers;
        Conversion {
            values: self.values.into_iter().map(|(keys, (_, value))| (keys, value)).collect(),
            report: ConvertReport { access, skipped, notes, customers, ..ConvertReport::default() },
        }
    }
}

/// Whether the value at `keys` admits, restricts or limits subscribers.
fn decides_access(keys: &[String]) -> bool {
    let keys = Vec::from_iter(keys.iter().map(String::as_str));
    matches!(
        keys[..],
        ["pools" | "plans", _]
            | ["pools", _, "nat"]
            | ["firewall", "nat", _]
            | ["pppoe", "services" | "auth"]
            | ["l2tp", "lacs", _]
            | ["radius", "authentication", "servers", _]
            | ["radius", "coa" | "attributes", ..]
            | ["radius", "formats", "dhcp_password"]
    )
}

/// Whether an error's path, without its quotes, names the value at `keys` or something inside that value.
fn leads_to(keys: &[String], path: &str) -> bool {
    let mut rest = path;
    for key in keys {
        let Some(after) = rest.strip_prefix(key.as_str()) else { return false };
        rest = match after.strip_prefix(['.', '[']) {
            Some(inside) => inside,
            None if after.is_empty() => after,
            None => return false,
        };
    }
    true
}

fn owned(keys: &[&str]) -> Vec<String> {
    keys.iter().map(|key| (*key).to_owned()).collect()
}
