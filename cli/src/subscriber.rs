//! `bngctl subscriber`: local users, export, usage and refused logins.

mod import;

use crate::error::CliError;
use crate::format::{bytes, hours, or_dash, rate, time};
use crate::global::Global;
use crate::login::new_password;
use crate::output;
use api::model::parse_rate;
use api::types::local_user::{
    LocalUser, LocalUserQuery, LocalUserRequest, RefusedLogin, RefusedQuery, StateChanged,
    UsageDay, UsageQuery, UserState, host_mac,
};
use api::types::parse_timestamp;
use clap::{Args, Subcommand, ValueEnum};
use client::Client;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

#[derive(Subcommand)]
pub(crate) enum SubscriberCommand {
    /// List customers, sorted by name.
    ///
    /// Examples:
    ///   bngctl subscriber list
    ///   bngctl subscriber list gold --state suspended
    #[command(verbatim_doc_comment)]
    List {
        /// Search text for the username, name, contact details, address, plan or note.
        #[arg(value_name = "TEXT")]
        search: Option<String>,
        /// Only customers in this state: `active`, `suspended` or `restricted`.
        #[arg(long)]
        state: Option<UserState>,
        /// Maximum number of entries, 1 to 1000.
        #[arg(long, default_value_t = LocalUserQuery::LIMIT_DEFAULT,
            value_parser = clap::value_parser!(u32).range(1..=i64::from(LocalUserQuery::LIMIT_MAX)))]
        limit: u32,
        /// Start after this username.
        #[arg(long, value_name = "NAME")]
        after: Option<String>,
        /// Read the node's local state, which works without a quorum but may be stale.
        #[arg(long)]
        local: bool,
    },
    /// Show a customer's settings. For sessions, use `bngctl session show NAME`.
    ///
    /// Example: bngctl subscriber show alice@example.net
    Show {
        /// Username.
        name: String,
    },
    /// Add or update a customer. A plan, rates and routes apply at once, the rest from the next login.
    ///
    /// Settings that are not given are kept. The password of a new PPPoE user is prompted
    /// for, or read as the first line of standard input.
    ///
    /// Examples:
    ///   bngctl subscriber set alice@example.net --down 100M --up 20M --plan gold
    ///   bngctl subscriber set alice@example.net --password < password.txt
    ///   bngctl subscriber set 00-1A-2B-3C-4D-5E --address 100.65.0.9
    ///   bngctl subscriber set alice@example.net --without address
    #[command(verbatim_doc_comment, visible_alias = "add")]
    Set(SetArgs),
    /// Remove a customer, and end the sessions that its record has admitted.
    ///
    /// Example: bngctl subscriber remove alice@example.net
    #[command(visible_alias = "delete")]
    Remove {
        /// Username.
        name: String,
        /// Also end the sessions that RADIUS has authorised.
        #[arg(long)]
        disconnect: bool,
    },
    /// Suspend a customer and disconnect all their sessions.
    ///
    /// This also works for customers that only a RADIUS server knows. The name is a PPP username, or the MAC address or
    /// circuit ID with which a DHCP client authenticates.
    ///
    /// Example: bngctl subscriber disable alice@example.net
    #[command(visible_alias = "suspend")]
    Disable {
        /// Username.
        name: String,
    },
    /// Put a customer in the walled garden. Their sessions stay up.
    ///
    /// Like `disable`, this also works for customers that only a RADIUS server knows.
    ///
    /// Example: bngctl subscriber restrict alice@example.net
    Restrict {
        /// Username.
        name: String,
    },
    /// Reactivate a suspended or restricted customer.
    ///
    /// Example: bngctl subscriber enable alice@example.net
    Enable {
        /// Username.
        name: String,
    },
    /// Add and update customers from a file, all or nothing.
    ///
    /// The file is a CSV table, an .xlsx workbook, chap-secrets, dhcpd.conf, or from RouterOS,
    /// VyOS or FreeRADIUS. Fields without a column and customers that are not in the file are
    /// unchanged. If something is missing or contested, the command asks at a terminal, and
    /// otherwise names the options that settle it.
    ///
    /// Examples:
    ///   bngctl subscriber import customers.csv --dry-run
    ///   bngctl subscriber import export.rsc
    ///   bngctl subscriber import list.csv --rate-unit k --column Contract=username
    #[command(verbatim_doc_comment)]
    Import(import::ImportArgs),
    /// Export all customers as CSV, without passwords.
    ///
    /// Example: bngctl subscriber export > customers.csv
    Export,
    /// Show daily traffic per customer, across all sessions.
    ///
    /// Days follow `system.timezone`. At least the last 63 days are kept.
    ///
    /// Examples:
    ///   bngctl subscriber usage alice@example.net
    ///   bngctl subscriber usage --from 2026-12-01 --to 2026-12-31 --total --csv
    #[command(verbatim_doc_comment)]
    Usage {
        /// Only this customer.
        name: Option<String>,
        /// First day, such as 2026-12-01; default: the oldest retained day. A day that is no longer kept is an error.
        #[arg(long, value_name = "DAY")]
        from: Option<String>,
        /// Last day; default: today.
        #[arg(long, value_name = "DAY")]
        to: Option<String>,
        /// Print one total per customer, highest traffic first.
        #[arg(long)]
        total: bool,
    },
    /// List recently refused logins with their reasons.
    ///
    /// Example: bngctl subscriber refused alice
    Refused {
        /// Search text for the username, MAC address or circuit ID.
        #[arg(value_name = "TEXT")]
        search: Option<String>,
        /// Maximum number of entries, 1 to 1000.
        #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1000))]
        limit: u32,
    },
}

/// A customer setting that can be cleared.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Part {
    /// Individual rates; the pool defaults then apply.
    Rate,
    /// Fixed address; addresses are then assigned dynamically.
    Address,
    /// Pool; any pool of the group is then used.
    Pool,
    /// The fixed prefix.
    Prefix,
    /// The routed networks.
    Routes,
    /// Service plan.
    Plan,
    /// Operator's note.
    Note,
    /// The password, which leaves the login to RADIUS.
    Password,
    /// The customer's own limit of sessions.
    MaxSessions,
}

#[derive(Args)]
pub(crate) struct SetArgs {
    /// PPP username, or the MAC address of a DHCP client.
    name: String,
    /// Prompt for a new password.
    #[arg(long)]
    password: bool,
    /// Download rate in bits per second, such as 100M, or `unlimited`.
    #[arg(long, value_name = "RATE", value_parser = parse_rate)]
    down: Option<u64>,
    /// Upload rate. Give both rates unless the customer already has individual rates.
    #[arg(long, value_name = "RATE", value_parser = parse_rate)]
    up: Option<u64>,
    /// A fixed address, inside a pool.
    #[arg(long)]
    address: Option<Ipv4Addr>,
    /// A pool other than the group's first.
    #[arg(long, value_name = "NAME")]
    pool: Option<String>,
    /// A fixed delegated IPv6 prefix.
    #[arg(long)]
    prefix: Option<String>,
    /// IPv4 networks to route to the customer; comma-separated.
    #[arg(long, value_name = "NETWORK", value_delimiter = ',')]
    routes: Option<Vec<String>>,
    /// Service plan, which must exist.
    #[arg(long, value_name = "WORDS", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    plan: Option<String>,
    /// Operator's note.
    #[arg(long, value_name = "WORDS")]
    note: Option<String>,
    /// Name of the person or company; an empty text removes it.
    #[arg(long, alias = "name", value_name = "WORDS")]
    full_name: Option<String>,
    /// Phone number; an empty text removes it.
    #[arg(long, value_name = "NUMBER")]
    phone: Option<String>,
    /// Email address; an empty text removes it.
    #[arg(long, value_name = "WORDS")]
    email: Option<String>,
    /// Street address; an empty text removes it.
    #[arg(long, value_name = "WORDS")]
    street_address: Option<String>,
    /// How many sessions the customer may have at a time. The default is 1, unless RADIUS decides.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    max_sessions: Option<u16>,
    /// Clear these settings; comma-separated.
    #[arg(long, value_name = "PART", value_delimiter = ',')]
    without: Vec<Part>,
}

pub(crate) async fn run(global: &Global, command: SubscriberCommand) -> Result<(), CliError> {
    let client = global.client()?;
    let json = global.json;
    match command {
        SubscriberCommand::List { search, state, limit, after, local } => {
            let query =
                LocalUserQuery { limit: Some(limit), after, search, state, ..Default::default() };
            let answer = client.local_users_at(&query, crate::session::level(local)).await?;
            output::answer(json, &answer, |list| table(&list.users))?;
            output::more(answer.data.next);
            Ok(())
        }
        SubscriberCommand::Show { name } => {
            output::answer(json, &client.local_user(&name).await?, show)
        }
        SubscriberCommand::Set(args) => set(json, &client, args).await,
        SubscriberCommand::Remove { name, disconnect } => {
            remove(json, &client, &name, disconnect).await
        }
        SubscriberCommand::Disable { name } => {
            block(json, &client, &name, UserState::Suspended).await
        }
        SubscriberCommand::Restrict { name } => {
            block(json, &client, &name, UserState::Restricted).await
        }
        SubscriberCommand::Enable { name } => {
            let answer = client.set_user_state(&name, UserState::Active).await?;
            output::answer(json, &answer, changed)
        }
        SubscriberCommand::Import(args) => import::run(json, &client, args).await,
        SubscriberCommand::Export => export(json, &client).await,
        SubscriberCommand::Usage { name, from, to, total } => {
            let query = UsageQuery { username: name, from, to, limit: Some(1000), after: None };
            usage(json, &client, query, total).await
        }
        SubscriberCommand::Refused { search, limit } => {
            let query = RefusedQuery { limit: Some(limit), search };
            let answer = client.refused_logins(&query).await?;
            output::answer(json, &answer, |list| refused(&list.refused))
        }
    }
}

async fn remove(json: bool, client: &Client, name: &str, disconnect: bool) -> Result<(), CliError> {
    if disconnect {
        // A suspension ends all sessions, and keeps the router from reconnecting until the record is gone. It would add
        // a record for a misspelt name, so the name is looked up first.
        let customer = client.local_user(name).await?.data;
        client.set_user_state(&customer.username, UserState::Suspended).await?;
    }
    let answer = client.remove_local_user(name).await?;
    output::answer(json, &answer, |done| format!("subscriber {} removed", done.id))
}

/// Suspends or restricts a customer. An unknown name may be one that only RADIUS knows, or a misspelling.
async fn block(json: bool, client: &Client, name: &str, state: UserState) -> Result<(), CliError> {
    let is_new =
        client.local_user(name).await.is_err_and(|error| error.code() == Some("not_found"));
    let answer = client.set_user_state(name, state).await?;
    output::answer(json, &answer, changed)?;
    let may_be_misspelt = is_new && answer.data.ended == 0 && answer.data.username == name;
    if may_be_misspelt {
        output::notice(format!(
            "bngctl: there was no customer {name}, so a record was added. If the name is misspelt, remove it with \
             `bngctl subscriber remove`."
        ));
    }
    Ok(())
}

async fn set(json: bool, client: &Client, args: SetArgs) -> Result<(), CliError> {
    let existing = match client.local_user(&args.name).await {
        Ok(answer) => Some(answer.data),
        Err(error) if error.code() == Some("not_found") => None,
        Err(error) => return Err(error.into()),
    };
    // Two groups of decimal digits are more likely a customer number.
    let is_number = args.name.len() == 13 && !args.name.contains(char::is_alphabetic);
    let is_host = (host_mac(&args.name).is_some() && !is_number)
        || args.name.parse::<std::net::Ipv4Addr>().is_ok();
    // DHCP clients and static subscribers need no password.
    let is_new_ppp_user = existing.is_none() && !is_host;
    let mut password = None;
    if args.password {
        password = Some(new_password(&args.name)?);
    } else if is_new_ppp_user {
        // The cluster refuses a new user without a password, unless RADIUS checks the logins.
        let typed = new_password(&format!("{} (none if RADIUS checks it)", args.name))?;
        if !typed.expose().is_empty() {
            password = Some(typed);
        }
    }
    let mut kept = existing.unwrap_or_default();
    let mut plan = args.plan;
    let mut note = args.note;
    let mut prefix = args.prefix;
    let mut routes = args.routes;
    let mut max_sessions = args.max_sessions;
    for part in args.without {
        match part {
            Part::Rate => {
                kept.rate_down = None;
                kept.rate_up = None;
            }
            Part::Address => kept.address = None,
            Part::Pool => kept.pool = None,
            Part::Prefix => prefix = Some(String::new()),
            Part::Routes => routes = Some(Vec::new()),
            Part::Plan => plan = Some(String::new()),
            Part::Note => note = Some(String::new()),
            Part::Password => password = Some(api::model::Secret::default()),
            Part::MaxSessions => max_sessions = Some(0),
        }
    }
    let down = args.down.or(kept.rate_down);
    let up = args.up.or(kept.rate_up);
    if down.is_some() != up.is_some() {
        let message = format!("{} has no individual rates: give both --down and --up", args.name);
        return Err(CliError::Usage(message));
    }
    let request = LocalUserRequest {
        password,
        rate_down: down,
        rate_up: up,
        address: args.address.or(kept.address).map(|address| address.to_string()),
        pool: args.pool.or(kept.pool),
        prefix,
        routes,
        state: None,
        plan,
        note,
        full_name: args.full_name,
        phone: args.phone,
        email: args.email,
        street_address: args.street_address,
        max_sessions,
    };
    let answer = client.put_local_user(&args.name, &request).await?;
    if let Some(plan) = &request.plan
        && !plan.is_empty()
        && let Ok(list) = client.plans().await
        && list.data.plans.iter().all(|known| known.name != *plan)
    {
        output::notice(format!(
            "warning: there is no plan {plan}, so it sets no rate. See `bngctl plan list`."
        ));
    }
    output::answer(json, &answer, |user| {
        let warning = if user.rate_down.is_some() && !user.plan.is_empty() {
            "\nThe customer's own rates override the plan's. Remove them with `--without rate`."
        } else {
            ""
        };
        format!(
            "{}\n\nA plan, rates and routes apply at once, other changes from the next login.{warning}",
            show(user)
        )
    })
}

fn table(users: &[LocalUser]) -> String {
    let titles = ["USER", "STATE", "DOWN", "UP", "ADDRESS", "POOL", "PLAN", "NOTE"];
    let mut table = output::table(&titles).with_extra(&["CUSTOMER", "PHONE", "EMAIL", "STREET"]);
    for user in users {
        table.add_row([
            user.username.clone(),
            user.state.to_string(),
            or_dash(user.rate_down.map(rate)),
            or_dash(user.rate_up.map(rate)),
            or_dash(user.address),
            or_dash(user.pool.as_ref()),
            user.plan.clone(),
            user.note.clone(),
            user.full_name.clone(),
            user.phone.clone(),
            user.email.clone(),
            user.street_address.clone(),
        ]);
    }
    output::rows(&table)
}

fn show(user: &LocalUser) -> String {
    let rates = match (user.rate_down, user.rate_up) {
        (Some(down), Some(up)) => format!("{} down, {} up", rate(down), rate(up)),
        _ if user.plan.is_empty() => "pool default".to_owned(),
        _ => "plan or pool default".to_owned(),
    };
    let mut all = vec![
        ("user", user.username.clone()),
        ("state", user.state.to_string()),
        ("rate", rates),
        ("address", or_dash(user.address)),
        ("pool", or_dash(user.pool.as_ref())),
    ];
    let prefix = user.prefix.clone().unwrap_or_default();
    let routes = user.routes.join(", ");
    let labels = [
        ("prefix", &prefix),
        ("routes", &routes),
        ("plan", &user.plan),
        ("name", &user.full_name),
        ("phone", &user.phone),
        ("email", &user.email),
        ("street", &user.street_address),
        ("note", &user.note),
    ];
    for (what, text) in labels {
        if !text.is_empty() {
            all.push((what, text.clone()));
        }
    }
    if let Some(count) = user.max_sessions {
        all.push(("max sessions", count.to_string()));
    }
    if let Some(other) = &user.address_used_by {
        all.push(("warning", format!("{other} has this address now; disconnect that session")));
    }
    if let Some(batch) = &user.batch {
        all.push(("batch", batch.clone()));
    }
    if let Some(day) = &user.last_day {
        all.push(("last day", day.clone()));
    }
    output::pairs(&all)
}

/// Describes a cause of restriction.
fn restriction(label: &str) -> &str {
    match label {
        "filter" => "a filter of the walled garden, which RADIUS or the plan has set",
        "plan" => "a restricted plan",
        "pool" => "a restricted pool",
        "quota" => "a quota that is used up",
        "reject" => "a reject from RADIUS",
        "unusable" => "a reply from RADIUS that cannot be honoured",
        "customer" => "another customer record of the same session",
        "disallowed" => "`policy disallow`, which `bngctl policy allow` lifts",
        "banned" => "a ban of its address",
        other => other,
    }
}

fn changed(done: &StateChanged) -> String {
    let StateChanged { username, state, ended, restricted_by } = done;
    match (state, ended) {
        (UserState::Suspended, 0) => format!("{username} is suspended; no session had to end"),
        (UserState::Suspended, 1) => format!("{username} is suspended; its session has ended"),
        (UserState::Suspended, n) => {
            format!("{username} is suspended; its {n} sessions have ended")
        }
        (UserState::Restricted, _) => format!("{username} is restricted to the walled garden"),
        (UserState::Active, _) if restricted_by.is_empty() => format!("{username} is active"),
        (UserState::Active, _) => {
            let causes = Vec::from_iter(restricted_by.iter().map(|label| restriction(label)));
            format!("{username} is enabled, but still restricted by {}", causes.join(", and by "))
        }
    }
}

async fn export(json: bool, client: &Client) -> Result<(), CliError> {
    let mut query =
        LocalUserQuery { limit: Some(LocalUserQuery::LIMIT_MAX), ..LocalUserQuery::default() };
    loop {
        let answer = client.local_users(&query).await?;
        if json {
            output::line(&answer.body)?;
        }
        let page = answer.data;
        let mut table = output::table(&LocalUser::EXPORT_TITLES);
        let is_first = query.after.is_none();
        table.continued(!is_first);
        for user in &page.users {
            table.add_row(user.export_row(rate));
        }
        // The first page has the heading even if there are no customers.
        let has_output = is_first || !page.users.is_empty();
        if !json && has_output {
            output::line(output::csv(&table))?;
        }
        match page.next {
            Some(next) => query.after = Some(next),
            None => return Ok(()),
        }
    }
}

async fn usage(
    json: bool,
    client: &Client,
    mut query: UsageQuery,
    total: bool,
) -> Result<(), CliError> {
    let mut days = Vec::new();
    loop {
        let page = client.usage(&query).await?.data;
        // A total with missing days looks like a whole one, and would be billed.
        if let (Some(from), Some(kept_from)) = (&query.from, &page.kept_from)
            && parse_timestamp(from) < parse_timestamp(kept_from)
        {
            return Err(CliError::Refused(format!(
                "usage before {kept_from} is no longer kept; use --from {kept_from} or later"
            )));
        }
        days.extend(page.days);
        match page.next {
            Some(next) => query.after = Some(next),
            None => break,
        }
    }
    if total {
        days = totals(days);
    }
    if json {
        return output::line(serde_json::json!({ "days": days }));
    }
    let what = if total { "DAYS" } else { "DAY" };
    let mut table = output::table(&["USER", what, "RECEIVED", "SENT", "ONLINE"]);
    for day in &days {
        table.add_row([
            day.username.clone(),
            day.day.clone(),
            bytes(day.octets_down),
            bytes(day.octets_up),
            hours(day.seconds),
        ]);
    }
    output::text(output::rows(&table))
}

/// Sums usage per customer; `day` then holds the number of days.
fn totals(days: Vec<UsageDay>) -> Vec<UsageDay> {
    let mut all: BTreeMap<String, (u64, UsageDay)> = BTreeMap::new();
    for day in days {
        let zero = UsageDay {
            username: day.username.clone(),
            day: String::new(),
            octets_down: 0,
            octets_up: 0,
            seconds: 0,
        };
        let (count, sum) = all.entry(day.username.clone()).or_insert((0, zero));
        *count += 1;
        sum.octets_down += day.octets_down;
        sum.octets_up += day.octets_up;
        sum.seconds += day.seconds;
    }
    let row = |(count, sum): (u64, UsageDay)| UsageDay { day: count.to_string(), ..sum };
    let mut all: Vec<UsageDay> = all.into_values().map(row).collect();
    all.sort_by_key(|sum| Reverse(sum.octets_down + sum.octets_up));
    all
}

fn refused(all: &[RefusedLogin]) -> String {
    let mut table = output::table(&[
        "WHEN",
        "ATTEMPTS",
        "USER",
        "MAC",
        "INTERFACE",
        "CIRCUIT ID",
        "REASON",
        "NODE",
    ])
    .csv_title("ATTEMPTS", "TIMES")
    .csv_title("CIRCUIT ID", "LINE");
    for login in all {
        table.add_row([
            time(login.at),
            login.times.to_string(),
            login.username.clone(),
            if api::model::l2tp::is_call(&login.interface) {
                "-".to_owned()
            } else {
                login.mac_address.to_string()
            },
            login.interface.clone(),
            login.circuit_id.clone(),
            login.reason.clone(),
            login.node.clone(),
        ]);
    }
    output::rows(&table)
}
