//! `bngctl plugin`: the built-in plugins.

use crate::error::CliError;
use crate::format::{time, yes_no};
use crate::global::Global;
use crate::output;
use api::types::plugin::PluginToggle;
use clap::Subcommand;

#[derive(Subcommand)]
pub(crate) enum PluginCommand {
    /// List the plugins.
    ///
    /// Example: bngctl plugin list
    List,
    /// Enable a plugin, with its settings in the section `plugins`.
    ///
    /// Example: bngctl plugin enable logging
    Enable {
        /// The plugin's name.
        name: String,
    },
    /// Disable a plugin.
    ///
    /// Example: bngctl plugin disable logging
    Disable {
        /// The plugin's name.
        name: String,
    },
    /// Show a plugin's log on the responding node.
    ///
    /// Example: bngctl plugin log logging
    Log {
        /// The plugin's name.
        name: String,
    },
}

pub(crate) async fn run(global: &Global, command: PluginCommand) -> Result<(), CliError> {
    let client = global.client()?;
    let json = global.json;
    let enabled = matches!(command, PluginCommand::Enable { .. });
    match command {
        PluginCommand::List => output::answer(json, &client.plugins().await?, |list| {
            let mut table = output::table(&["NAME", "ENABLED", "DESCRIPTION"]);
            for one in &list.plugins {
                table.add_row([&one.name, yes_no(one.enabled), &one.description]);
            }
            output::rows(&table)
        }),
        PluginCommand::Enable { name } | PluginCommand::Disable { name } => {
            let answer = client.toggle_plugin(&PluginToggle { name, enabled }).await?;
            output::answer(json, &answer, |one| {
                format!("{} is {}", one.name, if one.enabled { "enabled" } else { "disabled" })
            })
        }
        PluginCommand::Log { name } => {
            output::answer(json, &client.plugin_log(&name).await?, |log| {
                let mut table = output::table(&["TIME", "MESSAGE"]);
                for entry in &log.entries {
                    table.add_row([&time(entry.at), &entry.message]);
                }
                output::rows(&table)
            })
        }
    }
}
