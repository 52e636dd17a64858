//! Capture of all control messages, for tshark to decode.

use crate::lab::netns::run;
use crate::lab::topology::WORK_DIR;
use crate::lab::wholesale::{LAC_LINK, Process};
use anyhow::{Result, ensure};
use l2tp::avp::kind::{CDN, HELLO, ICCN, ICRP, ICRQ, SCCCN, SCCRP, SCCRQ, STOP_CCN};
use std::collections::BTreeSet;

const CONTROL_MESSAGES: &str = "udp port 1701 and udp[8] & 0x80 != 0";
/// The severity of Wireshark's expert warnings. Malformed packets have a higher one.
const WARNING: u32 = 0x0060_0000;

pub(super) struct Capture(Process);

impl Capture {
    pub(super) async fn start() -> Result<Self> {
        let command =
            ["dumpcap", "-q", "-B", "16", "-i", LAC_LINK, "-f", CONTROL_MESSAGES, "-w", "-"];
        let process = Process::start("tdm-core", "control", &command)?;
        process.wait_for("File: ").await?;
        Ok(Self(process))
    }

    /// Checks that each message decodes without a warning, and that all types occur.
    pub(super) fn decode(self) -> Result<String> {
        drop(self.0);
        let file = format!("{WORK_DIR}/control.out");
        let fields =
            ["l2tp.Ns", "l2tp.avp.message_type", "_ws.expert.severity", "_ws.expert.message"];
        let mut args = vec!["-n", "-r", &file, "-T", "fields"];
        args.extend(fields.into_iter().flat_map(|field| ["-e", field]));
        let (decoded, mut kinds) = (run("tshark", &args)?, BTreeSet::new());
        for (n, line) in (1..).zip(decoded.lines()) {
            let mut fields = line.split('\t');
            let [ns, kind, severities] = std::array::from_fn(|_| fields.next().unwrap_or_default());
            let worst = severities.split(',').filter_map(|severity| severity.parse().ok()).max();
            ensure!(!ns.is_empty() && worst < Some(WARNING), "packet {n}: {line}");
            kinds.extend(kind.parse::<u16>());
        }
        let wanted = [SCCRQ, SCCRP, SCCCN, STOP_CCN, HELLO, ICRQ, ICRP, ICCN, CDN];
        ensure!(kinds.is_superset(&wanted.into()), "only the types {kinds:?} occur");
        Ok(format!("{} messages", decoded.lines().count()))
    }
}
