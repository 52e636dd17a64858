//! Host settings: hostname, time zone and message of the day. The host's own services apply and persist them, so they
//! are found in the usual places whether or not the daemon runs.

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

/// Our message of the day, which pam_motd(8) shows after `/etc/motd`. The package creates the file and makes it
/// writable for the daemon.
const MOTD: &str = "/etc/motd.d/tandem";
/// Maximum size that pam_motd(8) displays.
const MOTD_BYTES_MAX: usize = 64 << 10;
/// Maximum length of a hostname. RFC 1035 §2.3.4.
const HOSTNAME_BYTES_MAX: usize = 63;

/// A path that must exist, and the message if it does not.
type Prerequisite = (&'static str, &'static str);

const SERVICES: &[Prerequisite] = &[
    ("/run/systemd/system", "systemd is not running"),
    ("/run/dbus/system_bus_socket", "the system bus is not running (package dbus)"),
];
/// Files that authorize the unprivileged daemon to call these services.
const POLKIT: &[Prerequisite] = &[
    ("/usr/lib/polkit-1/polkitd", "polkit is missing (package polkitd)"),
    (
        "/usr/share/polkit-1/rules.d/tandem.rules",
        "the package's polkit rule /usr/share/polkit-1/rules.d/tandem.rules is missing",
    ),
];

fn missing(needed: &[Prerequisite]) -> Vec<&'static str> {
    let absent = needed.iter().filter(|(path, _)| !Path::new(path).exists());
    absent.map(|(_, message)| *message).collect()
}

/// Whether a name is a single DNS label.
fn is_host_name(name: &str) -> bool {
    (1..=HOSTNAME_BYTES_MAX).contains(&name.len())
        && name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
        && !name.starts_with('-')
        && !name.ends_with('-')
}

/// Validates a change.
fn check(change: &MachineChange) -> Result<(), ApiError> {
    if let Some(name) = &change.hostname
        && !is_host_name(name)
    {
        let why = "must be 1 to 63 letters, digits or '-', without the domain";
        return Err(ApiError::invalid("hostname", why));
    }
    if let Some(zone) = &change.timezone
        && !crate::system::host::timezones().contains(zone)
    {
        let why = "is not a time zone known to this host: see /api/v1/system/timezones";
        return Err(ApiError::invalid("timezone", why));
    }
    // Other control characters would reach the terminals of users who log in.
    let is_text = |c: char| !c.is_control() || matches!(c, '\n' | '\t');
    if let Some(motd) = &change.motd
        && (motd.len() > MOTD_BYTES_MAX || !motd.chars().all(is_text))
    {
        let why = format!("must be plain text of at most {MOTD_BYTES_MAX} bytes");
        return Err(ApiError::invalid("motd", why));
    }
    Ok(())
}

fn refused(node: &str, error: &DataplaneError) -> ApiError {
    let why = [&[error.to_string().as_str()], &missing(POLKIT)[..]].concat().join("; ");
    ApiError::conflict(format!("cannot change the host of node {node}: {why}"))
}

/// Applies host settings. If setting the hostname fails, the time zone is restored.
///
/// # Errors
/// [`ApiError::Invalid`]; [`ApiError::Conflict`] naming what the host lacks.
pub async fn change(node: &str, change: &MachineChange) -> Result<(), ApiError> {
    check(change)?;
    if let Some(text) = &change.motd {
        write_motd(Path::new(MOTD), text).map_err(|error| {
            ApiError::conflict(format!(
                "cannot write {MOTD} on node {node} ({error}): the package creates it, and bngd can write it after its next restart"
            ))
        })?;
    }

    // Only the hostname and the time zone need the host's services.
    if change.hostname.is_none() && change.timezone.is_none() {
        return Ok(());
    }
    let lacks = missing(SERVICES);
    if !lacks.is_empty() {
        let why = lacks.join(", ");
        return Err(ApiError::conflict(format!("cannot change the host of node {node}: {why}")));
    }

    let zone_before = crate::system::host::timezone();
    if let Some(zone) = &change.timezone {
        host::set_timezone(zone).await.map_err(|error| refused(node, &error))?;
    }
    if let Some(name) = &change.hostname {
        // Keep the domain of a fully qualified hostname.
        let before = crate::system::host::hostname();
        let domain = before.split_once('.').map(|(_, domain)| format!(".{domain}"));
        let name = format!("{name}{}", domain.unwrap_or_default());
        if let Err(error) = host::set_hostname(&name).await {
            if change.timezone.is_some()
                && let Err(error) = host::set_timezone(&zone_before).await
            {
                tracing::warn!(%error, zone_before, "failed to restore the time zone");
            }
            return Err(refused(node, &error));
        }
    }
    Ok(())
}

/// Overwrites the file in place, because its directory is not writable.
fn write_motd(path: &Path, text: &str) -> std::io::Result<()> {
    let mut file = OpenOptions::new().write(true).truncate(true).open(path)?;
    file.write_all(text.as_bytes())
}

/// Returns our message of the day, or `/etc/motd` if ours is empty.
pub fn motd() -> String {
    let ours = std::fs::read_to_string(MOTD).unwrap_or_default();
    if ours.is_empty() { std::fs::read_to_string("/etc/motd").unwrap_or_default() } else { ours }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[test]
    fn invalid_settings_are_rejected() {
        let name = |name: &str| MachineChange { hostname: Some(name.into()), ..Default::default() };
        let motd = |text: &str| MachineChange { motd: Some(text.into()), ..Default::default() };
        let zone = |zone: &str| MachineChange { timezone: Some(zone.into()), ..Default::default() };
        for good in [name("bng1"), name("BNG-1"), motd("Hi\n\tthere"), motd(""), zone("UTC")] {
            assert_eq!(check(&good), Ok(()), "{good:?}");
        }
        let long = "a".repeat(64);
        let bad = [name(""), name("-a"), name("a.b"), name(&long), motd("\u{1b}[2J"), zone("Moon")];
        for bad in bad {
            assert_matches!(check(&bad), Err(ApiError::Invalid { .. }), "{bad:?}");
        }
    }

    #[test]
    fn missing_prerequisites_are_reported() {
        let needed = [("/", "no root"), ("/there/is/no/such", "no such")];
        assert_eq!(missing(&needed), ["no such"]);
    }

    #[test]
    fn motd_is_written_only_if_its_file_exists() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("tandem");
        assert!(write_motd(&path, "Hi").is_err());
        std::fs::write(&path, "a longer one").unwrap();
        write_motd(&path, "Hi").unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "Hi");
    }
}
