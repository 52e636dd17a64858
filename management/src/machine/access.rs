//! How people get to the machine: its SSH server and its console.

use super::jobs;
use api::ApiError;
use api::types::updates::{ConsoleKind, ConsoleSettings, SshSettings};
use gateway::peer::NodeContext;

/// What the job for the console writes.
const GRUB: &str = "/etc/default/grub.d/tandem.cfg";

/// As sshd itself understands its files, some of which only root may read.
pub async fn ssh(local: &NodeContext) -> Result<SshSettings, ApiError> {
    jobs::run(local, "look", &[]).await?;
    let said = jobs::said("ssh");
    let value = |key: &str| said.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(' '));
    Ok(SshSettings {
        enabled: value("state") == Some("active"),
        port: value("port").and_then(|port| port.parse().ok()).unwrap_or(22),
        password_auth: value("passwordauthentication") == Some("yes"),
        permit_root_login: value("permitrootlogin").is_some_and(|how| how != "no"),
    })
}

/// What the next start has: as it was set here, or else as this one.
pub fn console() -> ConsoleSettings {
    let read = |path| std::fs::read_to_string(path);
    console_in(&read(GRUB).or_else(|_| read("/proc/cmdline")).unwrap_or_default())
}

/// Reads the words `console=` of a kernel's command line.
fn console_in(line: &str) -> ConsoleSettings {
    let named = || line.split([' ', '"', '\n']).filter_map(|word| word.strip_prefix("console="));
    let serial = named().find(|device| device.starts_with("ttyS"));
    let speed = serial.and_then(|device| {
        device.split_once(',')?.1.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
    });
    let kind = match (serial, named().any(|device| device == "tty0" || device == "tty1")) {
        (None, _) => ConsoleKind::Video,
        (Some(_), true) => ConsoleKind::Dual,
        (Some(_), false) => ConsoleKind::Serial,
    };
    // A port without a speed has the kernel's.
    ConsoleSettings { kind, baud: speed.unwrap_or(if serial.is_some() { 9600 } else { 115_200 }) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_console_is_read_off_the_kernels_words() {
        for (line, kind, baud) in [
            ("root=/dev/sda1 quiet", ConsoleKind::Video, 115_200),
            ("console=ttyS0", ConsoleKind::Serial, 9600),
            (
                "GRUB_CMDLINE_LINUX=\"$GRUB_CMDLINE_LINUX console=tty0 console=ttyS0,57600n8\"\n",
                ConsoleKind::Dual,
                57_600,
            ),
        ] {
            assert_eq!(console_in(line), ConsoleSettings { kind, baud }, "{line}");
        }
    }
}
