//! A core port that is so slow that a small flood fills it. A flood at a real port's speed would take all CPUs.

use super::cluster::NodeName;
use super::netns::run;
use anyhow::Result;
use serde_json::Value;

/// The speed towards the node.
pub(crate) const BPS: u64 = 3_000_000;

/// The switch's end of a node's core link, while it is limited to [`BPS`].
pub(crate) struct NarrowPort(NodeName);

impl NarrowPort {
    pub(crate) fn begin(node: NodeName) -> Result<Self> {
        let add = format!("qdisc add dev core-{node}");
        tc(&format!("{add} root handle 1: tbf rate {BPS}bit burst 4kb limit 24kb"))?;
        // A queue that counts packets drops small frames, such as probes, as often as large ones.
        tc(&format!("{add} parent 1:1 pfifo limit 20"))?;
        Ok(Self(node))
    }

    /// Removes the limit, and returns the number of frames that it has dropped.
    pub(crate) fn end(self) -> Result<u64> {
        let root = format!("dev core-{} root", self.0);
        let qdiscs: Value = serde_json::from_str(&tc(&format!("-s -j qdisc show {root}"))?)?;
        tc(&format!("qdisc del {root}"))?;
        Ok(qdiscs[0]["drops"].as_u64().unwrap_or(0))
    }
}

/// Runs `tc` on the switch.
fn tc(arguments: &str) -> Result<String> {
    let mut words = vec!["-n", "tdm-sw"];
    words.extend(arguments.split(' '));
    run("tc", &words)
}
