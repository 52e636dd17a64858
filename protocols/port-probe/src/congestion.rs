//! Congestion detection: tells a full port from a broken one.
//!
//! Both lose probes and the hosts' answers. The queue that overflows is usually in a switch, where the node can see
//! neither its length nor the link's speed. So the port is judged by what still arrives:
//!
//! | port | traffic | peers' requests | answers |
//! |---|---|---|---|
//! | dead | none | none | none |
//! | cannot send | arrives | all | none |
//! | congested | arrives | some | some |

/// The packets in a round from which a port counts as busy: 1.5 Mbit/s of large packets.
const BUSY_PACKETS: u32 = 25;
/// Unanswered rounds of queries that count as loss. A router may just take longer than one round to answer.
const LOST_QUERIES: u32 = 2;
/// Rounds for which a loss is remembered.
const LINGER_ROUNDS: u32 = 40;
/// With this many missed answers in those rounds, a single one counts as loss too. That is a fifth, which no slow router
/// explains.
const FREQUENT_MISSES: u32 = LINGER_ROUNDS / 5;
/// Unanswered rounds of queries after which congestion is no explanation, since even a full port passes some frames.
pub(crate) const UNANSWERED_MAX: u32 = 150;
/// Selects the last five rounds in [`Congestion::requests`].
const RECENT_ROUNDS: u8 = 0b1_1111;
/// Requests arrive in at least this many of them if none is lost. One may be empty, because the nodes' rounds drift.
const STEADY_REQUESTS: u32 = 4;

/// The congestion detector of one port.
#[derive(Debug, Default)]
pub(crate) struct Congestion {
    /// The packets that arrived in the last round.
    arrivals: u32,
    /// A bit for each round in which a peer's request arrived. The lowest is the current round.
    requests: u8,
    /// Rounds of host queries since the last answer.
    unanswered: u32,
    /// A bit for each of the last [`LINGER_ROUNDS`] rounds in which the busy port missed an answer.
    misses: u64,
    /// Whether a frame has arrived in this round after earlier ones were lost.
    has_loss: bool,
    /// Rounds for which the last loss on the busy port is still remembered.
    linger: u32,
    /// Whether losses have recurred. A single loss may be the restart of a peer or of the router.
    is_lossy: bool,
    /// Whether the port has lost everything but traffic in the last rounds.
    is_swamped: bool,
}

impl Congestion {
    /// Records a peer's request.
    pub(crate) fn on_request(&mut self) {
        self.requests |= 1;
    }

    /// Records a frame that shows that earlier ones were lost.
    pub(crate) fn on_loss(&mut self) {
        self.has_loss = true;
    }

    /// Records a round of queries to hosts that must answer.
    pub(crate) fn on_query(&mut self) {
        self.unanswered = self.unanswered.saturating_add(1);
    }

    /// Records that the queries have been answered, or need no answer any more.
    pub(crate) fn on_answer(&mut self) {
        // Under a moderate overload, several answers in a row are seldom lost.
        let has_missed_again = self.unanswered > 1 && self.misses.count_ones() >= FREQUENT_MISSES;
        if self.unanswered > LOST_QUERIES || has_missed_again {
            self.on_loss();
        }
        self.unanswered = 0;
    }

    /// Evaluates a round in which `arrivals` packets of traffic have arrived. `expects_requests` says that the peers'
    /// probes are known to reach this port.
    pub(crate) fn round(&mut self, arrivals: u32, expects_requests: bool) {
        self.arrivals = arrivals;
        let is_waiting = self.is_busy() && self.awaits_answer();
        self.misses = (self.misses << 1 | u64::from(is_waiting)) % (1 << LINGER_ROUNDS);

        if self.has_loss && self.is_busy() {
            self.is_lossy |= self.linger > 0;
            self.linger = LINGER_ROUNDS;
        }
        self.has_loss = false;
        self.linger = self.linger.saturating_sub(1);
        // Under a heavy overload, answers may be further apart than a loss is remembered.
        if self.linger == 0 && !is_waiting {
            self.is_lossy = false;
        }

        // A sudden overload may let no answer through before the port would be silent. It loses the peers' requests
        // too, which a port that only cannot send does not.
        let recent_requests = (self.requests & RECENT_ROUNDS).count_ones();
        let loses_requests = expects_requests && recent_requests < STEADY_REQUESTS;
        self.is_swamped = is_waiting && self.unanswered >= LOST_QUERIES && loses_requests;
        self.requests <<= 1;
    }

    /// Returns whether the port is congested, or was a few seconds ago.
    pub(crate) fn is_congested(&self) -> bool {
        self.is_lossy || self.is_swamped
    }

    /// Returns whether missing answers prove nothing. That ends with the traffic, so a dead port is found without delay.
    pub(crate) fn explains_silence(&self) -> bool {
        self.is_congested() && self.is_busy()
    }

    /// Returns whether to query the hosts in every round, so that some answers get through and show the loss.
    pub(crate) fn needs_queries(&self) -> bool {
        self.is_busy() && (self.awaits_answer() || self.linger > 0 || self.misses != 0)
    }

    /// Returns whether traffic has arrived in the last round.
    pub(crate) fn is_busy(&self) -> bool {
        self.arrivals >= BUSY_PACKETS
    }

    fn awaits_answer(&self) -> bool {
        (1..=UNANSWERED_MAX).contains(&self.unanswered)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether a busy port counts as congested in each round of two minutes. Every `period`th answer is lost.
    fn verdicts(period: u32) -> Vec<bool> {
        let mut congestion = Congestion::default();
        let mut verdicts = Vec::new();
        for round in 1..=600_u32 {
            congestion.on_query();
            if !round.is_multiple_of(period) {
                congestion.on_answer();
            }
            congestion.round(BUSY_PACKETS, false);
            verdicts.push(congestion.is_congested());
        }
        verdicts
    }

    #[test]
    fn single_lost_answers_are_congestion_only_if_they_are_frequent() {
        for period in [2, 3, 4] {
            assert!(!verdicts(period)[50..].contains(&false), "one in {period}");
        }
        for period in [10, 30] {
            assert!(!verdicts(period).contains(&true), "one in {period}");
        }
    }
}
