//! `bngctl radius map`.

use crate::error::CliError;
use crate::{config, output};
use api::types::config::{DeleteRequest, SetRequest};
use client::Client;
use serde_json::Value;

#[derive(clap::Args)]
pub(crate) struct MapArgs {
    /// The value, as `bngctl status` shows it.
    #[arg(allow_hyphen_values = true)]
    value: String,
    /// What it means.
    meaning: Meaning,
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Meaning {
    /// It blocks the subscriber.
    WalledGarden,
    /// It is harmless, and the session does without it.
    Ignore,
}

/// The list in the configuration that holds the values of each meaning.
const LISTS: [(Meaning, &str, &str); 2] =
    [(Meaning::WalledGarden, "walled_garden", "filters"), (Meaning::Ignore, "radius", "ignored")];

/// Returns the lists that must change so that only the list of `meaning` has the value. Null deletes a list.
fn changes(config: &Value, MapArgs { value, meaning }: &MapArgs) -> Vec<(String, Value)> {
    let value = Value::from(value.as_str());
    let mut changes = Vec::new();
    for (own_meaning, section, key) in LISTS {
        let mut list = config[section][key].as_array().cloned().unwrap_or_default();
        match (own_meaning == *meaning, list.contains(&value)) {
            (true, false) => list.push(value.clone()),
            (false, true) => list.retain(|other| *other != value),
            (true, true) | (false, false) => continue,
        }
        let list = if list.is_empty() { Value::Null } else { list.into() };
        changes.push((format!("{section}.{key}"), list));
    }
    changes
}

pub(super) async fn run(json: bool, client: &Client, args: MapArgs) -> Result<(), CliError> {
    let candidate = client.config_candidate().await?;
    if !candidate.data.pending {
        let changes = changes(&candidate.data.config, &args);
        let comment = "radius map".to_owned();
        let answer = config::commit_values(client, changes, comment).await?;
        return output::answer(json, &answer, config::committed);
    }
    // A migration is rehearsed on the candidate, which must not be committed yet.
    for (path, value) in changes(&candidate.data.config, &args) {
        if value.is_null() {
            client.config_delete(&DeleteRequest { path }).await?;
        } else {
            client.config_set(&SetRequest { path, value }).await?;
        }
    }
    let answer = client.config_compare().await?;
    output::answer(json, &answer, |_| {
        "added to the candidate's other changes; it applies after `bngctl config commit`".to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_value_moves_to_the_list_of_its_new_meaning() {
        let config =
            json!({"radius": {"ignored": ["late"]}, "walled_garden": {"filters": ["old"]}});
        let map = |meaning| changes(&config, &MapArgs { value: "late".to_owned(), meaning });
        let want = [
            ("walled_garden.filters".to_owned(), json!(["old", "late"])),
            ("radius.ignored".to_owned(), Value::Null),
        ];
        assert_eq!(map(Meaning::WalledGarden), want);
        assert_eq!(map(Meaning::Ignore), []);
    }
}
