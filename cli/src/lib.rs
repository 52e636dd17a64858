//! `bngctl`: the command-line client of the Tandem API. [`main`] runs it.

mod acme;
mod args;
mod audit;
mod auth;
mod bundle;
mod ca;
mod cluster;
mod completion;
mod config;
mod config_import;
mod error;
mod events;
mod firewall;
mod flow_export;
mod format;
mod global;
mod group;
mod help;
mod ids;
mod import_file;
mod key;
mod l2tp;
mod lease;
mod limit;
mod login;
mod machine;
mod mail;
mod nat;
mod node;
mod opnsense;
mod output;
mod paths;
mod plan;
mod plugin;
mod policy;
mod pool;
mod problem;
mod profile;
mod radius;
#[cfg(test)]
mod reference;
mod role;
mod routing;
mod s3;
mod service;
mod session;
mod setup;
mod snmp;
mod status;
mod subscriber;
mod synopsis;
mod system;
mod top;
mod uplinks;
mod user;
mod vpn;
mod webhook;

use args::{Cli, Command};
use clap::FromArgMatches as _;
use error::CliError;
use output::Style;
use std::io::Write;
use std::process::ExitCode;

/// Runs the command on the process's command line. `version` is the text for `--version`.
pub fn main(version: &'static str) -> ExitCode {
    completion::answer_shell(version);
    run_command(version)
}

#[tokio::main(flavor = "current_thread")]
async fn run_command(version: &'static str) -> ExitCode {
    let mut command = args::command(version);
    let cli = match Cli::from_arg_matches(&command.get_matches_mut()) {
        Ok(cli) => cli,
        Err(error) => error.format(&mut command).exit(),
    };
    match run(cli, version).await {
        // A closed pipe, as with `| head`, is not a failure.
        Ok(()) | Err(CliError::OutputClosed) => ExitCode::SUCCESS,
        Err(e) => {
            if e.wants_json()
                && let Some(body) = e.body()
            {
                let _closed = writeln!(std::io::stdout(), "{body}");
            }
            output::notice(format!("bngctl: {e}"));
            ExitCode::from(e.exit_code())
        }
    }
}

async fn run(cli: Cli, version: &'static str) -> Result<(), CliError> {
    let json = cli.global.json;
    output::set_style(Style {
        csv: cli.global.csv,
        columns: cli.global.columns.clone(),
        terminal_width: output::terminal_width(),
    });
    if !matches!(cli.command, Command::Login(_) | Command::Completions { .. } | Command::Man { .. })
    {
        login::refresh(&cli.global).await;
    }
    let done = match cli.command {
        Command::Setup(args) => setup::run(&cli.global, *args).await,
        Command::Login(args) => login::run(&cli.global, args).await,
        Command::Logout => login::logout(&cli.global).await,
        Command::User(command) => user::run(&cli.global, command).await,
        Command::Key(command) => key::run(&cli.global, command).await,
        Command::Role(command) => role::run(&cli.global, command).await,
        Command::Auth(command) => auth::run(&cli.global, command).await,
        Command::Audit(args) => audit::run(&cli.global, args).await,
        Command::Cluster(command) => cluster::run(&cli.global, command).await,
        Command::Node(command) => node::run(&cli.global, command).await,
        Command::Group(command) => group::run(&cli.global, command).await,
        Command::Session(command) => session::run(&cli.global, command).await,
        Command::Subscriber(command) => subscriber::run(&cli.global, command).await,
        Command::L2tp(command) => l2tp::run(&cli.global, command).await,
        Command::Lease(command) => lease::run(&cli.global, command).await,
        Command::Plan(command) => plan::run(&cli.global, command).await,
        Command::Limit(command) => limit::run(&cli.global, command).await,
        Command::Pool(command) => pool::run(&cli.global, command).await,
        Command::Nat(command) => nat::run(&cli.global, command).await,
        Command::Policy(command) => policy::run(&cli.global, command).await,
        Command::Radius(command) => radius::run(&cli.global, command).await,
        Command::Firewall(command) => firewall::run(&cli.global, command).await,
        Command::Config(command) => config::run(&cli.global, command).await,
        Command::Routing(command) => routing::run(&cli.global, command).await,
        Command::Service(command) => service::run(&cli.global, command).await,
        Command::Vpn(command) => vpn::run(&cli.global, command).await,
        Command::Uplink(command) => uplinks::run(&cli.global, command).await,
        Command::Machine(command) => machine::run(&cli.global, command).await,
        Command::Time(command) => service::time(&cli.global, command).await,
        Command::Snmp(command) => snmp::run(&cli.global, command).await,
        Command::Dns(command) => service::dns(&cli.global, command).await,
        Command::Events(command) => events::run(&cli.global, command).await,
        Command::Webhook(command) => webhook::run(&cli.global, command).await,
        Command::Ca(command) => ca::run(&cli.global, command).await,
        Command::FlowExport(command) => flow_export::run(&cli.global, command).await,
        Command::Mail(command) => mail::run(&cli.global, command).await,
        Command::Acme(command) => acme::run(&cli.global, command).await,
        Command::Ids(command) => ids::run(&cli.global, command).await,
        Command::Plugin(command) => plugin::run(&cli.global, command).await,
        Command::S3(command) => s3::run(&cli.global, command).await,
        Command::Status => status::run(&cli.global).await,
        Command::Doctor => status::doctor(&cli.global).await,
        Command::Problem(command) => problem::run(&cli.global, command).await,
        Command::Top(args) => top::run(&cli.global, args).await,
        Command::SupportBundle(args) => bundle::run(&cli.global, args).await,
        Command::Version => system::version(&cli.global, version).await,
        Command::Completions { shell } => completion::print_script(shell),
        Command::Man { dir } => system::man(&dir, version),
    };
    output::report_hidden_columns();
    done.map_err(|e| e.in_json(json))?;
    // Formatting a table cannot fail, so an unknown name in `--columns` is reported only now.
    match output::take_column_error() {
        Some(text) => Err(CliError::Usage(text)),
        None => Ok(()),
    }
}
