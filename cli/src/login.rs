//! `bngctl login` and `logout`, token refresh and password prompts.

use crate::error::CliError;
use crate::global::Global;
use crate::profile::{Profile, Refresh};
use crate::{format, output};
use api::model::Secret;
use api::types::config::OperatorLoginConfig;
use api::types::{LoginRequest, TokenAnswer, TotpLoginRequest};
use clap::Args;
use client::{Answer, Client, ClientError, TlsTrust};
use std::io::{BufRead, IsTerminal};
use std::path::PathBuf;
use std::time::Duration;

/// Maximum length of a password or code read from standard input, in bytes.
const PASSWORD_BYTES_MAX: u64 = 1024;

/// Seconds before expiry at which the access token is refreshed.
const REFRESH_MARGIN_S: u64 = 60;

/// Arguments of `bngctl login`.
#[derive(Args)]
pub(crate) struct LoginArgs {
    /// Login name.
    #[arg(long, short, env = "BNGCTL_USERNAME", default_value = "admin")]
    username: String,
    /// Password. If absent, it is prompted for, or read as the first line of standard input.
    #[arg(long, env = "BNGCTL_PASSWORD", hide_env_values = true, hide = true)]
    password: Option<String>,
    /// 2FA or recovery code. If needed and absent, it is prompted for, or read as the next line of standard input.
    #[arg(long, env = "BNGCTL_CODE", hide_env_values = true)]
    code: Option<String>,
}

/// Reads a secret without echo; `what` is `password` or `code`.
pub(crate) fn read_secret(what: &str, prompt: &str) -> Result<String, CliError> {
    let failed = |e: std::io::Error| CliError::Usage(format!("cannot read the {what}: {e}"));
    if std::io::stdin().is_terminal() {
        return rpassword::prompt_password(prompt).map_err(failed);
    }
    let mut line = String::new();
    let mut input = std::io::Read::take(std::io::stdin().lock(), PASSWORD_BYTES_MAX);
    input.read_line(&mut line).map_err(failed)?;
    Ok(line.trim_end_matches(['\r', '\n']).to_owned())
}

/// Prompts for a user's new password, twice on a terminal.
pub(crate) fn new_password(username: &str) -> Result<Secret, CliError> {
    let password = read_secret("password", &format!("New password for {username}: "))?;
    if std::io::stdin().is_terminal() && read_secret("password", "Repeat password: ")? != password {
        return Err(CliError::Usage("the passwords do not match: nothing was changed".to_owned()));
    }
    Ok(Secret::new(password))
}

/// Revokes the login on the cluster, then deletes the stored profile.
pub(crate) async fn logout(global: &Global) -> Result<(), CliError> {
    let done = global.client()?.logout().await;
    let is_logged_out = match &done {
        Ok(_) => true,
        // A token that the cluster rejects is already logged out.
        Err(error) => error.code() == Some("unauthorized"),
    };
    if is_logged_out && !global.has_token() {
        Profile::forget()?;
    }
    output::answer(global.json, &done?, |_| "logged out")
}

/// Returns the local time in Unix seconds.
#[expect(
    clippy::disallowed_methods,
    reason = "the CLI has no clock module and only needs the wall time"
)]
pub(crate) fn now_s() -> u64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    since.map_or(0, |since| since.as_secs())
}

fn refresh_state(answer: &TokenAnswer) -> Option<Refresh> {
    let due_at = now_s() + answer.expires_in;
    answer.refresh_token.clone().map(|token| Refresh { token, due_at })
}

/// Returns the stored profile if its access token is about to expire.
fn profile_due_for_refresh() -> Option<Profile> {
    let profile = Profile::load().ok().flatten()?;
    let is_due = profile.refresh.as_ref()?.due_at <= now_s() + REFRESH_MARGIN_S;
    if is_due { Some(profile) } else { None }
}

/// Refreshes the stored access token if it is about to expire. Errors are ignored: the command itself then reports
/// them.
pub(crate) async fn refresh(global: &Global) {
    if global.has_token() || profile_due_for_refresh().is_none() {
        return;
    }
    let Some(_lock) = Profile::lock() else { return };
    // Another command may have refreshed it while this one waited for the lock.
    let Some(profile) = profile_due_for_refresh() else { return };
    let Some(Refresh { token, .. }) = profile.refresh.clone() else { return };
    let urls = global.urls(Some(&profile));
    let trust = global.trust().ok().flatten().unwrap_or_else(|| profile.trust.clone());
    let Ok(client) = global.connect(urls, None, trust) else { return };
    if let Ok(answer) = client.refresh(&token).await {
        let token = answer.data.access_token.clone();
        let refresh = refresh_state(&answer.data);
        let _best_effort = Profile { token, refresh, ..profile }.save();
    }
}

/// Shows the login banner on an interactive terminal.
async fn show_banner(client: &Client) {
    if !std::io::stdin().is_terminal() {
        return;
    }
    // The login itself reports an unreachable node.
    let Ok(health) = client.health().await else { return };
    let is_printable = |c: &char| !c.is_control() || *c == '\n';
    let banner: String = health.data.banner.chars().filter(is_printable).collect();
    if !banner.is_empty() {
        eprintln!("{}", banner.trim_end());
    }
}

/// Logs in, and stores the token. Returns the response and the path of the file.
pub(crate) async fn log_in(
    global: &Global,
    (urls, trust): (Vec<String>, TlsTrust),
    username: &str,
    password: Secret,
    code: Option<String>,
) -> Result<(Answer<TokenAnswer>, PathBuf), CliError> {
    let client = global.connect(urls.clone(), None, trust.clone())?;
    // A RADIUS server may wait for a push approval, which `--timeout` does not count.
    let timeout = Duration::from_secs(global.timeout) + OperatorLoginConfig::LOGIN_TIME_MAX;
    let client = client.with_timeout(timeout);
    let request = LoginRequest { username: username.to_owned(), password };
    let answer = match client.login(&request).await {
        Err(ClientError::CodeNeeded { challenge, prompt }) => {
            let code = match code {
                Some(code) => code,
                None => read_secret("code", &format!("{} ", prompt.as_deref().unwrap_or("Code:")))?,
            };
            let request = TotpLoginRequest {
                challenge: Some(challenge),
                code: Some(Secret::new(code.trim())),
                ..TotpLoginRequest::default()
            };
            client.totp_login(&request).await?
        }
        other => other?,
    };
    let token = answer.data.access_token.clone();
    let refresh = refresh_state(&answer.data);
    let username = Some(request.username);
    let path = Profile { token, urls, trust, refresh, username }.save()?;
    Ok((answer, path))
}

pub(crate) async fn run(global: &Global, args: LoginArgs) -> Result<(), CliError> {
    // An unreadable stored profile must not prevent a new login.
    let old = Profile::load().unwrap_or(None);
    let urls = global.urls(old.as_ref());
    let trust = global.trust()?.or(old.map(|p| p.trust)).unwrap_or(TlsTrust::System);
    let client = global.connect(urls.clone(), None, trust.clone())?;
    let password = match args.password {
        Some(password) => password,
        None => {
            show_banner(&client).await;
            read_secret("password", "Password: ")?
        }
    };
    let (answer, path) =
        log_in(global, (urls, trust), &args.username, Secret::new(password), args.code).await?;
    output::answer(global.json, &answer, |token| {
        let until = format::time(token.access_expires_at);
        let role = &token.role;
        let name = &args.username;
        format!("logged in as {name} ({role}) until {until}; token stored in {}", path.display())
    })
}
