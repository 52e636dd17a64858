//! Metrics of the places' line quality. Single lines have none, since there are too many.

use super::{Rows, Text, label};
use gateway::member::Member;

pub(super) fn write(text: &mut Text, member: &Member) {
    let mut lines = Rows::new();
    let mut silent = Rows::new();
    let mut outages = Rows::new();
    let mut loss = Rows::new();
    let mut rtt = Rows::new();
    for place in member.line_history.survey().places.values() {
        let labels = label("place", &place.name);
        lines.push((labels.clone(), place.lines.into()));
        silent.push((labels.clone(), place.silent.into()));
        outages.push((labels.clone(), u64::from(place.outage_since.is_some())));
        loss.push((labels.clone(), place.loss_permille.into()));
        if let Some(rtt_ms) = place.rtt_ms {
            rtt.push((labels, rtt_ms.into()));
        }
    }
    text.gauge("tandem_place_lines", "Measurable lines of a place.", lines);
    text.gauge(
        "tandem_place_silent_lines",
        "Lines of a place that have stopped answering probes.",
        silent,
    );
    text.gauge(
        "tandem_place_outage",
        "Whether most lines of a place have fallen silent together.",
        outages,
    );
    text.gauge(
        "tandem_place_loss_permille",
        "Thousandths of the probes that a place's lines lose.",
        loss,
    );
    text.gauge("tandem_place_rtt_milliseconds", "Median round-trip time of a place's lines.", rtt);
}
