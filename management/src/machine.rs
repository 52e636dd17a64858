//! Changes of the machine below the node. Its own services carry them out and keep them, so that there is one place to look
//! for them, with the daemon and without.

pub mod access;
pub mod jobs;
pub mod packages;
pub mod power;

use api::ApiError;
use api::types::machine::MachineChange;
use dataplane::{DataplaneError, host};
use std::fs::OpenOptions;
use std::io::Write as _;
use std::path::Path;

/// Our message of the day, which pam_motd(8) shows below `/etc/motd`. The package makes the file and lets the daemon write it.
const MOTD: &str = "/etc/motd.d/tandem";
/// The most that pam_motd(8) shows, in octets.
const MOTD_OCTETS_MAX: usize = 64 << 10;
/// Longest host name, in octets. RFC 1035 §2.3.4.
const HOSTNAME_OCTETS_MAX: usize = 63;

/// Something on the machine, and what is said when it is not there.
type Needed = (&'static str, &'static str);

const SERVICES: &[Needed] = &[
    ("/run/systemd/system", "systemd does not run on it"),
    ("/run/dbus/system_bus_socket", "its system bus does not run (package dbus)"),
];
/// What lets a daemon that is not root ask these services.
const LEAVE: &[Needed] = &[
    ("/usr/lib/polkit-1/polkitd", "polkit is missing (package polkitd)"),
    (
        "/usr/share/polkit-1/rules.d/tandem.rules",
        "polkit does not know the rule for bngd, /usr/share/polkit-1/rules.d/tandem.rules of its package",
    ),
];

fn missing(needed: &[Needed]) -> Vec<&'static str> {
    let gone = needed.iter().filter(|(path, _)| !Path::new(path).exists());
    gone.map(|(_, words)| *words).collect()
}

/// Refuses what no machine would take.
fn check(change: &MachineChange) -> Result<(), ApiError> {
    let is_host_name = |name: &String| {
        let plain = |b: u8| b.is_ascii_alphanumeric() || b == b'-';
        (1..=HOSTNAME_OCTETS_MAX).contains(&name.len())
            && name.bytes().all(plain)
            && !(name.starts_with('-') || name.ends_with('-'))
    };
    if !change.hostname.as_ref().is_none_or(is_host_name) {
        let why = "is no host name: 1 to 63 of letters, digits and '-', without the domain";
        return Err(ApiError::invalid("hostname", why));
    }
    if change.timezone.as_ref().is_some_and(|zone| !super::host::timezones().contains(zone)) {
        let why = "is no time zone that this machine knows: see /api/v1/system/timezones";
        return Err(ApiError::invalid("timezone", why));
    }
    // Others would reach the terminals of those who log in.
    let is_text = |c: char| !c.is_control() || matches!(c, '\n' | '\t');
    if change.motd.as_ref().is_some_and(|m| m.len() > MOTD_OCTETS_MAX || !m.chars().all(is_text)) {
        let why = format!("is not plain text of at most {MOTD_OCTETS_MAX} octets");
        return Err(ApiError::invalid("motd", why));
    }
    Ok(())
}

fn refused(node: &str, error: &DataplaneError) -> ApiError {
    let why = [&[error.to_string().as_str()], &missing(LEAVE)[..]].concat().join("; ");
    ApiError::conflict(format!("the machine of node {node} stays as it is: {why}"))
}

/// Changes the machine: all of it, or nothing.
///
/// # Errors
/// [`ApiError::Invalid`], and [`ApiError::Conflict`] with what the machine lacks.
pub async fn change(node: &str, change: &MachineChange) -> Result<(), ApiError> {
    check(change)?;
    if let Some(text) = &change.motd {
        write_motd(Path::new(MOTD), text).map_err(|error| {
            ApiError::conflict(format!(
                "{MOTD} of node {node} cannot be written ({error}): the package makes it, and bngd may write it from its next start on"
            ))
        })?;
    }
    if change.hostname.is_none() && change.timezone.is_none() {
        return Ok(());
    }
    let lacks = missing(SERVICES);
    if !lacks.is_empty() {
        let why = lacks.join(", ");
        return Err(ApiError::conflict(format!(
            "the machine of node {node} stays as it is: {why}"
        )));
    }
    let zone_before = super::host::timezone();
    if let Some(zone) = &change.timezone {
        host::set_timezone(zone).await.map_err(|error| refused(node, &error))?;
    }
    if let Some(name) = &change.hostname {
        // A name with its domain keeps the domain.
        let before = super::host::hostname();
        let domain = before.split_once('.').map(|(_, domain)| format!(".{domain}"));
        let name = format!("{name}{}", domain.unwrap_or_default());
        if let Err(error) = host::set_hostname(&name).await {
            if change.timezone.is_some()
                && let Err(error) = host::set_timezone(&zone_before).await
            {
                tracing::warn!(%error, zone_before, "the time zone could not be set back");
            }
            return Err(refused(node, &error));
        }
    }
    Ok(())
}

/// Writes the file in its place: its folder is not ours.
fn write_motd(path: &Path, text: &str) -> std::io::Result<()> {
    let mut file = OpenOptions::new().write(true).truncate(true).open(path)?;
    file.write_all(text.as_bytes())
}

/// What people see after they have logged in to the machine: ours, or what its administrator wrote.
pub fn motd() -> String {
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    Some(read(MOTD)).filter(|ours| !ours.is_empty()).unwrap_or_else(|| read("/etc/motd"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_no_machine_would_take_is_refused() {
        let name = |name: &str| MachineChange { hostname: Some(name.into()), ..Default::default() };
        let motd = |text: &str| MachineChange { motd: Some(text.into()), ..Default::default() };
        let zone = |zone: &str| MachineChange { timezone: Some(zone.into()), ..Default::default() };
        for good in [name("bng1"), name("BNG-1"), motd("Hi\n\tthere"), motd(""), zone("UTC")] {
            assert_eq!(check(&good), Ok(()), "{good:?}");
        }
        let long = "a".repeat(64);
        let bad = [name(""), name("-a"), name("a.b"), name(&long), motd("\u{1b}[2J"), zone("Moon")];
        for bad in bad {
            assert!(matches!(check(&bad), Err(ApiError::Invalid { .. })), "{bad:?}");
        }
    }

    #[test]
    fn what_a_machine_lacks_is_named() {
        let needed = [("/", "no root"), ("/there/is/no/such", "no such")];
        assert_eq!(missing(&needed), ["no such"]);
    }

    #[test]
    fn a_message_of_the_day_is_written_only_where_the_package_has_made_its_file() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("tandem");
        assert!(write_motd(&path, "Hi").is_err());
        std::fs::write(&path, "a longer one").unwrap();
        write_motd(&path, "Hi").unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "Hi");
    }
}
