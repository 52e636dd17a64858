//! `bngctl user`: API users.

mod reset;

use crate::error::CliError;
use crate::format::{or_dash, time, yes_no};
use crate::global::Global;
use crate::login::new_password;
use crate::output;
use api::model::Secret;
use api::types::{UserCreate, UserInfo, UserUpdate};
use clap::Subcommand;
use client::Client;

#[derive(Subcommand)]
pub(crate) enum UserCommand {
    /// List all API users.
    ///
    /// Example: bngctl user list
    List,
    /// Add an API user.
    ///
    /// The password is prompted for, or read as the first line of standard input.
    ///
    /// Examples:
    ///   bngctl user add oli --role operator
    ///   bngctl user add eve --password-hash '$2b$12$...'
    #[command(verbatim_doc_comment)]
    Add {
        /// Login name.
        name: String,
        /// Role: admin, engineer, operator, viewer, support or a custom role.
        #[arg(long, default_value = "viewer")]
        role: String,
        /// Import this bcrypt or argon2id hash instead of setting a password.
        #[arg(long, value_name = "HASH")]
        password_hash: Option<String>,
    },
    /// Set a user's password and revoke all their logins.
    ///
    /// Example: bngctl user passwd oli < password.txt
    Passwd {
        /// Login name.
        name: String,
    },
    /// Reset a lost password, as root on a member. Needs no login.
    ///
    /// Also ends the user's logins, and the login lockout on this node. The audit log records it.
    ///
    /// Example: sudo bngctl user reset admin
    Reset(reset::ResetArgs),
    /// Change a user's role; takes effect with their next request.
    ///
    /// Example: bngctl user role oli engineer
    Role {
        /// Login name.
        name: String,
        /// The new role.
        role: String,
    },
    /// Keep a user from logging in, and refuse their tokens and API keys.
    ///
    /// Example: bngctl user disable oli
    Disable {
        /// Login name.
        name: String,
    },
    /// Let a disabled user log in again.
    ///
    /// Example: bngctl user enable oli
    Enable {
        /// Login name.
        name: String,
    },
    /// Remove a user with their API keys and tokens.
    ///
    /// A user of RADIUS or single sign-on is created again at the next login; use `disable` to keep them out.
    ///
    /// Example: bngctl user remove oli
    Remove {
        /// Login name.
        name: String,
    },
}

pub(crate) async fn run(global: &Global, command: UserCommand) -> Result<(), CliError> {
    let json = global.json;
    match command {
        UserCommand::List => {
            output::answer(json, &global.client()?.users().await?, |list| table(&list.users))
        }
        UserCommand::Add { name, role, password_hash } => {
            let (password, password_hash) = match password_hash {
                Some(hash) => (None, Some(Secret::new(hash))),
                None => (Some(new_password(&name)?), None),
            };
            let role = Some(role);
            let request = UserCreate { username: name, password, password_hash, role };
            output::answer(json, &global.client()?.create_user(&request).await?, |user| {
                format!("user {} added with role {}", user.username, user.role)
            })
        }
        UserCommand::Passwd { name } => {
            let password = Some(new_password(&name)?);
            let request = UserUpdate { password, ..UserUpdate::default() };
            output::answer(json, &global.client()?.update_user(&name, &request).await?, |user| {
                format!("user {} has a new password; existing logins are revoked", user.username)
            })
        }
        UserCommand::Reset(args) => reset::run(global, args).await,
        UserCommand::Role { name, role } => {
            let request = UserUpdate { role: Some(role), ..UserUpdate::default() };
            let answer = global.client()?.update_user(&name, &request).await?;
            note_external(&answer.data, "sets the role again at the next login");
            output::answer(json, &answer, |user| {
                format!("user {} has role {}", user.username, user.role)
            })
        }
        UserCommand::Disable { name } => set_enabled(json, &global.client()?, &name, false).await,
        UserCommand::Enable { name } => set_enabled(json, &global.client()?, &name, true).await,
        UserCommand::Remove { name } => {
            let client = global.client()?;
            // The caller may be allowed to remove users but not to list them.
            let users = client.users().await.map(|answer| answer.data.users).unwrap_or_default();
            let answer = client.delete_user(&name).await?;
            if let Some(user) = users.iter().find(|user| user.username == name) {
                note_external(
                    user,
                    "creates the user again at the next login, unlike after `bngctl user disable`",
                );
            }
            output::answer(json, &answer, |done| format!("user {} removed", done.id))
        }
    }
}

fn note_external(user: &UserInfo, effect: &str) {
    if user.auth_provider != "local" {
        output::notice(format!("note: {} {effect}", user.auth_provider));
    }
}

async fn set_enabled(
    json: bool,
    client: &Client,
    name: &str,
    is_enabled: bool,
) -> Result<(), CliError> {
    let request = UserUpdate { enabled: Some(is_enabled), ..UserUpdate::default() };
    output::answer(json, &client.update_user(name, &request).await?, |user| {
        format!("user {} is {}", user.username, if user.enabled { "enabled" } else { "disabled" })
    })
}

fn table(users: &[UserInfo]) -> String {
    let mut table = output::table(&["USER", "ROLE", "ENABLED", "2FA", "ADDED", "LOGIN"])
        .csv_title("2FA", "SECOND FACTOR");
    for user in users {
        table.add_row([
            user.username.clone(),
            user.role.to_string(),
            yes_no(user.enabled).to_owned(),
            yes_no(user.totp_enabled || user.radius_challenge).to_owned(),
            or_dash(user.created_at.map(time)),
            user.auth_provider.clone(),
        ]);
    }
    output::rows(&table)
}
