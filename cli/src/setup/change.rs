//! Changes earlier answers in the `bngd.toml` of a member.
//!
//! Only values are replaced, so the operator's comments and further keys stay.

use super::SetupArgs;
use super::host::Host;
use super::plan::{access_entry, parse_access, quoted, refused};
use super::service::NodeFile;
use crate::error::CliError;
use toml::de::DeTable;

/// The answers that a later run can change, besides the address.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Answers {
    pub(super) uplink: Option<String>,
    pub(super) access: Vec<String>,
    pub(super) profile: String,
}

impl Answers {
    /// Returns the answers of a file, with those of the flags in their place.
    pub(super) fn ask(args: &SetupArgs, host: &Host, file: &NodeFile) -> Result<Self, CliError> {
        let mut answers = file.answers();
        if answers.access.is_empty() && (args.uplink.is_some() || args.access.is_some()) {
            return Err(refused("--role")("a witness has no --uplink and no --access"));
        }
        if let Some(uplink) = &args.uplink
            && answers.uplink.as_ref() != Some(uplink)
        {
            host.check_uplink(uplink).map_err(refused("--uplink"))?;
            answers.uplink = Some(uplink.clone());
        }
        let uplink = answers.uplink.as_deref().unwrap_or_default();
        if let Some(names) = &args.access {
            answers.access = parse_access(host, uplink, names).map_err(refused("--access"))?;
        } else if answers.access.iter().any(|name| name == uplink) {
            return Err(refused("--uplink")(format!(
                "{uplink} is an access port; give --access too"
            )));
        }
        if let Some(profile) = &args.profile {
            answers.profile.clone_from(profile);
        }
        Ok(answers)
    }

    /// Returns the text of a file with these answers, or `None` if its layout needs an editor.
    pub(super) fn apply(&self, text: &str, file: &NodeFile) -> Option<String> {
        let old = file.answers();
        let mut text = text.to_owned();
        if self.uplink != old.uplink {
            text = with_value(&text, "dataplane", "core", self.uplink.as_deref()?)?;
        }
        if self.profile != old.profile {
            text = with_value(&text, "cluster", "profile", &self.profile)?;
        }
        if self.access != old.access {
            text = with_access(text, &old.access, &self.access, file.only_group())?;
        }
        if NodeFile::parse(&text).ok()?.answers() == *self { Some(text) } else { None }
    }
}

fn with_value(text: &str, table: &str, key: &str, value: &str) -> Option<String> {
    let file = DeTable::parse(text).ok()?;
    let span = file.get_ref().get(table)?.get_ref().get(key)?.span();
    Some([&text[..span.start], quoted(value).as_str(), &text[span.end..]].concat())
}

/// Replaces the access interfaces in their order, so that each port keeps its number and its sessions.
fn with_access(
    mut text: String,
    old: &[String],
    new: &[String],
    group: Option<&str>,
) -> Option<String> {
    for (port, name) in (1..).zip(old).skip(new.len()) {
        text = text.replacen(&access_entry(name, group?, port), "", 1);
    }

    let mut replacements = Vec::new();
    let file = DeTable::parse(&text).ok()?;
    let entries = file.get_ref().get("dataplane")?.get_ref().get("access")?.get_ref().as_array()?;
    for entry in entries.iter() {
        let interface = entry.get_ref().get("interface")?;
        let at = old.iter().position(|name| Some(name.as_str()) == interface.get_ref().as_str())?;
        replacements.push((interface.span(), quoted(new.get(at)?)));
    }
    drop(file);
    // The last comes first, so that the positions of the others stay valid.
    for (span, name) in replacements.into_iter().rev() {
        text.replace_range(span, &name);
    }

    for (port, name) in (1..).zip(new).skip(old.len()) {
        text += &access_entry(name, group?, port);
    }
    Some(text)
}
