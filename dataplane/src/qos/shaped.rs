//! Reports how a session's rates are enforced.

use super::{Htb, Leaf};
use crate::config::Shaper;
use crate::config::overhead::Overhead;
use crate::ebpf::abi::has_class;
use crate::session_table::IndexedSession;

/// The rate enforcement programmed for a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shaped {
    /// `cake`, `htb` or `policer`.
    pub by: &'static str,
    /// Per-packet overhead that counts towards the rate.
    pub overhead: Overhead,
}

impl Shaped {
    const POLICED: Self = Self { by: "policer", overhead: Overhead::IP };

    /// Returns the enforcement of a session, or `None` if it is unlimited.
    pub(crate) fn of(placed: &IndexedSession, shaper: Shaper, htb: Option<Htb>) -> Option<Self> {
        let IndexedSession { entry, index } = placed;
        let rate_bps = entry.rate.down_bps.max(entry.rate.up_bps);
        if rate_bps == 0 {
            return None;
        }
        let Some(htb) = htb else { return Some(Self::POLICED) };
        // Even with HTB, L2TP sessions and sessions beyond the last class number are policed.
        if !has_class(entry.encapsulation.shaper(shaper), *index, rate_bps) {
            return Some(Self::POLICED);
        }
        let by = if htb.leaves.leaf(*index) == Leaf::Cake { "cake" } else { "htb" };
        Some(Self { by, overhead: htb.line })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ebpf::abi::CLASS_INDEX_MAX;
    use crate::qos::Leaves;
    use crate::qos::tests::placed;

    #[test]
    fn a_session_reports_its_programmed_shaper() {
        let line = "docsis".parse().unwrap();
        let has = |queues: &[Leaf]| Some(Htb { leaves: Leaves::of(queues, 8 << 30), line });
        let rows = [
            (has(&[Leaf::Cake, Leaf::FqCodel]), 1024, "cake"),
            // Not enough memory for more CAKE instances.
            (has(&[Leaf::Cake, Leaf::FqCodel]), 1025, "htb"),
            (has(&[Leaf::FqCodel]), 1, "htb"),
            (has(&[]), 1, "htb"),
            (has(&[]), CLASS_INDEX_MAX + 1, "policer"),
            (None, 1, "policer"),
        ];
        for (htb, index, by) in rows {
            let placed = IndexedSession { index, ..placed(8_000_000, 0) };
            let overhead = if by == "policer" { Overhead::IP } else { line };
            let shaped = Shaped::of(&placed, Shaper::Cake(line), htb);
            assert_eq!(shaped, Some(Shaped { by, overhead }), "{htb:?}, {index}");
        }
        assert_eq!(Shaped::of(&placed(0, 0), Shaper::Policer, None), None);
    }
}
