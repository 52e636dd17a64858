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
    let read = |path| std::fs::read_to_string(path);
    parse_console(&read(GRUB).or_else(|_| read("/proc/cmdline")).unwrap_or_default())
}

/// Parses the `console=` parameters of a kernel command line.
fn parse_console(line: &str) -> ConsoleSettings {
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
    // A serial port without a speed uses the kernel's default.
    ConsoleSettings { kind, baud: speed.unwrap_or(if serial.is_some() { 9600 } else { 115_200 }) }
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
