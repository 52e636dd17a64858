//! Fuzz target for port probes.

use model::MacAddr;
use port_probe::Probe;

const KEY: [u8; 32] = [7; 32];
const SOURCE: MacAddr = MacAddr([2, 0, 0, 0, 0, 1]);

pub(crate) fn payload(data: &[u8]) {
    let Ok(probe) = Probe::parse(data, &KEY, SOURCE) else { return };
    assert!(data.starts_with(&probe.emit(&KEY, SOURCE)), "a changed probe was accepted");
}
