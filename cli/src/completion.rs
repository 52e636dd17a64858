//! Shell completion. The shell calls `bngctl` for each Tab, so names can come from the cluster.

use crate::args::{self, Cli};
use crate::error::CliError;
use crate::global::Global;
use crate::{login, output};
use api::ReadLevel;
use api::types::local_user::LocalUserQuery;
use clap::{Arg, Command, Parser as _};
use clap_complete::env::Shells;
use clap_complete::{ArgValueCompleter, CompleteEnv, CompletionCandidate, Shell};
use std::ffi::OsStr;
use std::time::Duration;

/// The environment variable by which a shell asks for completions.
const VARIABLE: &str = "BNGCTL_COMPLETE";
const PROGRAM: &str = "bngctl";
/// A cluster that takes longer offers no names.
const TIMEOUT: Duration = Duration::from_secs(2);
const CUSTOMERS_MAX: u32 = 200;
/// Makes the first Tab work when zsh loads the script from its `fpath`.
const ZSH_AUTOLOAD: &str =
    "if [[ ${funcstack[1]} == _bngctl ]]; then _clap_dynamic_completer_bngctl; fi\n";

#[derive(Clone, Copy)]
enum Names {
    Nodes,
    Groups,
    Pools,
    Plans,
    Limits,
    Customers,
}

impl Names {
    /// Returns what an argument names. `family` is the first word of its command.
    fn of(family: &str, argument: &Arg) -> Option<Self> {
        let value_name =
            argument.get_value_names().and_then(<[_]>::first).map_or("", |name| name.as_str());
        match (family, argument.get_id().as_str(), value_name) {
            ("setup", ..) => None,
            (_, "node", _) | (_, _, "NODE") => Some(Self::Nodes),
            (_, "group", _) => Some(Self::Groups),
            (_, "pool", _) => Some(Self::Pools),
            (_, "plan", _) => Some(Self::Plans),
            ("plan", _, "NAME") => Some(Self::Plans),
            ("limit", _, "NAME" | "LIMIT") => Some(Self::Limits),
            ("subscriber" | "session" | "limit", _, "NAME" | "USER" | "SESSION") => {
                Some(Self::Customers)
            }
            _ => None,
        }
    }

    async fn fetch(self, global: &Global, prefix: &str) -> Result<Vec<String>, CliError> {
        login::refresh(global).await;
        let client = global.client()?;
        Ok(match self {
            Self::Nodes => {
                client.members().await?.data.members.into_iter().map(|one| one.name).collect()
            }
            Self::Groups => {
                client.groups().await?.data.groups.into_iter().map(|one| one.name).collect()
            }
            Self::Pools => client
                .pools(ReadLevel::Local)
                .await?
                .data
                .pools
                .into_iter()
                .map(|one| one.name)
                .collect(),
            Self::Plans => {
                client.plans().await?.data.plans.into_iter().map(|one| one.name).collect()
            }
            Self::Limits => {
                client.limits().await?.data.limits.into_iter().map(|one| one.name).collect()
            }
            Self::Customers => {
                // The sorted list begins after the prefix, so a customer of exactly that name is fetched separately.
                let exact = client.local_user(prefix).await.ok().map(|answer| answer.data);
                let after = if prefix.is_empty() { None } else { Some(prefix.to_owned()) };
                let query =
                    LocalUserQuery { after, limit: Some(CUSTOMERS_MAX), ..Default::default() };
                let later = client.local_users(&query).await?.data.users;
                exact.into_iter().chain(later).map(|one| one.username).collect()
            }
        })
    }

    /// Fetches the names with the stored login. Returns `None` on any error, or after [`TIMEOUT`].
    fn fetch_blocking(self, prefix: &str) -> Option<Vec<String>> {
        // Any command without flags yields the global options of the environment.
        let global = Cli::try_parse_from([PROGRAM, "version"]).ok()?.global;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok()?;
        let fetch = async { tokio::time::timeout(TIMEOUT, self.fetch(&global, prefix)).await };
        let in_time = runtime.block_on(fetch).ok()?;
        in_time.ok()
    }

    /// Returns the names that begin with `typed`, or none if the cluster does not answer.
    fn complete(self, typed: &OsStr) -> Vec<CompletionCandidate> {
        let prefix = typed.to_string_lossy();
        let names = self.fetch_blocking(&prefix).unwrap_or_default();
        names
            .into_iter()
            .filter(|name| name.starts_with(&*prefix) && is_safe_unquoted(name))
            .map(CompletionCandidate::new)
            .collect()
    }
}

/// Returns whether a name may be offered, given that bash inserts it without quoting it.
fn is_safe_unquoted(name: &str) -> bool {
    name.chars().all(|c| c.is_alphanumeric() || "@._:+-".contains(c))
}

fn with_names(command: Command, family: &str) -> Command {
    let add = |argument: Arg| match Names::of(family, &argument) {
        Some(names) => {
            argument.add(ArgValueCompleter::new(move |typed: &OsStr| names.complete(typed)))
        }
        None => argument,
    };
    command.mut_args(add).mut_subcommands(|inner| with_names(inner, family))
}

/// If a shell asks for completions, prints them and exits. Must run before any thread starts.
pub(crate) fn answer_shell(version: &'static str) {
    let command = || {
        args::command(version).mut_subcommands(|family| {
            let name = family.get_name().to_owned();
            with_names(family, &name)
        })
    };
    CompleteEnv::with_factory(command).var(VARIABLE).complete();
}

/// Prints the script that makes a shell ask.
pub(crate) fn print_script(shell: Shell) -> Result<(), CliError> {
    let shells = Shells::builtins();
    let mut script = Vec::new();
    let unsupported = || CliError::Usage(format!("there is no completion for {shell}"));
    let completer = shells.completer(&shell.to_string()).ok_or_else(unsupported)?;
    completer
        .write_registration(VARIABLE, PROGRAM, PROGRAM, PROGRAM, &mut script)
        .map_err(|_| unsupported())?;
    let autoload = if shell == Shell::Zsh { ZSH_AUTOLOAD } else { "" };
    output::line(format!("{}{autoload}", String::from_utf8_lossy(&script).trim_start()))
}
