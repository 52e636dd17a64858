//! Metrics of everything that runs out.

use super::{Text, label};
use crate::monitoring::resources;
use gateway::member::Member;

pub(super) fn write(text: &mut Text, member: &Member) {
    let now = member.context.store.now().as_secs();
    let mut amounts = Vec::new();
    let mut times = Vec::new();
    for resource in resources::all(member) {
        let labels = label("kind", resource.kind.label()).and("name", &resource.name);
        if let Some(amount) = resource.amount {
            amounts.push((labels.clone(), amount.left));
        }
        if let Some(deadline) = resource.deadline {
            times.push((labels, deadline.at.cast_signed() - now.cast_signed()));
        }
    }
    text.signed_gauges(
        "tandem_resource_left",
        "Amount that is left of something that runs out.",
        amounts,
    );
    let help = "Time until something expires or runs out; negative afterwards.";
    text.signed_gauges("tandem_resource_left_seconds", help, times);
}
