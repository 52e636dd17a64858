//! SSH server and system console settings of the host.

use super::jobs;
use api::ApiError;
use api::types::updates::{ConsoleKind, ConsoleSettings, SshSettings};
use context::NodeContext;

/// GRUB drop-in that the console job writes.
const GRUB: &str = "/etc/default/grub.d/tandem.cfg";

/// Returns sshd's effective settings. Needs a root job, because only root can read some of its files.
pub async fn ssh(context: &NodeContext) -> Result<SshSettings, ApiError> {
    jobs::run(context, "look", &[]).await?;
    let output = jobs::output("ssh");
    let value =
        |key: &str| output.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(' '));
    Ok(SshSettings {
        enabled: value("state") == Some("active"),
        port: value("port").and_then(|port| port.parse().ok()).unwrap_or(22),
        password_auth: value("passwordauthentication") == Some("yes"),
        permit_root_login: value("permitrootlogin").is_some_and(|how| how != "no"),
    })
}

/// Returns the console for the next boot: the configured one, or else the current one.
pub fn console() -> ConsoleSettings {
    let line = std::fs::read_to_string(GRUB).or_else(|_| std::fs::read_to_string("/proc/cmdline"));
    parse_console(&line.unwrap_or_default())
}

/// Returns the speed of a serial console such as `ttyS0,115200n8`.
fn baud_of(device: &str) -> Option<u32> {
    let (_, options) = device.split_once(',')?;
    options.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
}

/// Parses the `console=` parameters of a kernel command line.
fn parse_console(line: &str) -> ConsoleSettings {
    let words = line.split([' ', '"', '\n']);
    let devices: Vec<&str> = words.filter_map(|word| word.strip_prefix("console=")).collect();
    let serial = devices.iter().find(|device| device.starts_with("ttyS"));
    let has_video = devices.contains(&"tty0") || devices.contains(&"tty1");
    let kind = match (serial, has_video) {
        (None, _) => ConsoleKind::Video,
        (Some(_), true) => ConsoleKind::Dual,
        (Some(_), false) => ConsoleKind::Serial,
    };
    let baud = match serial {
        // A serial port without a speed uses the kernel's default.
        Some(device) => baud_of(device).unwrap_or(9600),
        None => 115_200,
    };
    ConsoleSettings { kind, baud }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_console_is_parsed_from_the_kernel_command_line() {
        for (line, kind, baud) in [
            ("root=/dev/sda1 quiet", ConsoleKind::Video, 115_200),
            ("console=ttyS0", ConsoleKind::Serial, 9600),
            (
                "GRUB_CMDLINE_LINUX=\"$GRUB_CMDLINE_LINUX console=tty0 console=ttyS0,57600n8\"\n",
                ConsoleKind::Dual,
                57_600,
            ),
        ] {
            assert_eq!(parse_console(line), ConsoleSettings { kind, baud }, "{line}");
        }
    }
}
