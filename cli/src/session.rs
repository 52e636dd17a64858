//! `bngctl session`: lists, shows, disconnects and rate-limits subscriber sessions.

mod past;
mod quality;
mod shared_limit;
pub(crate) mod troubleshooting;
mod unserved;

use crate::error::CliError;
use crate::format::{bytes, measured_rate, or_dash, rate, time};
use crate::global::Global;
use crate::output;
use api::ReadLevel;
use api::model::{MacAddr, SessionId, parse_rate};
use api::types::{
    RateRequest, SubscriberDetail, SubscriberOrder, SubscriberQuery, SubscriberSummary, TypeFilter,
};
use clap::{Args, Subcommand, ValueEnum};
use client::Client;
use past::{DisturbanceArgs, PastArgs};
use std::cmp::Reverse;
use std::net::IpAddr;

#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum Service {
    Pppoe,
    L2tp,
    Dhcp,
    Static,
}

impl From<Service> for TypeFilter {
    fn from(service: Service) -> Self {
        match service {
            Service::Pppoe => Self::Pppoe,
            Service::L2tp => Self::L2tp,
            Service::Dhcp => Self::Dhcp,
            Service::Static => Self::Static,
        }
    }
}

/// Sort order of a session list.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Order {
    /// Downloaded bytes, highest first.
    Down,
    /// Uploaded bytes, highest first.
    Up,
    /// Current traffic in both directions, highest first.
    Rate,
    /// Newest first.
    Since,
    /// By username.
    User,
}

impl Order {
    /// Returns the titles of the columns that show this order.
    fn titles(self) -> &'static [&'static str] {
        match self {
            Self::Down => &["RECEIVED"],
            Self::Up => &["SENT"],
            Self::Rate => &["DOWN NOW", "UP NOW"],
            Self::Since => &["SINCE"],
            Self::User => &["USER"],
        }
    }
}

#[derive(Args)]
pub(crate) struct ListArgs {
    /// Search text: an address with an optional public port, a network, a MAC address, a username prefix or part of a
    /// circuit ID.
    #[arg(value_name = "TEXT")]
    search: Option<String>,
    /// Let TEXT match any part of a username, a MAC address, or a customer's contact details, plan or note.
    #[arg(long, requires = "search")]
    partial: bool,
    /// Sort all sessions, then print the first --limit of them.
    #[arg(long, value_name = "ORDER", conflicts_with_all = ["after", "all"])]
    sort: Option<Order>,
    /// Only sessions of this type.
    #[arg(long = "type", value_name = "TYPE")]
    service: Option<Service>,
    /// Only sessions of this user.
    #[arg(long)]
    user: Option<String>,
    /// Only the session with this IPv4 or IPv6 address.
    #[arg(long)]
    ip: Option<IpAddr>,
    /// Only sessions with this MAC address.
    #[arg(long)]
    mac: Option<MacAddr>,
    /// Only sessions whose hosts are not in their group's `serve` any more.
    #[arg(long)]
    unserved: bool,
    /// Maximum number of entries, 1 to 1000.
    #[arg(long, default_value_t = SubscriberQuery::LIMIT_DEFAULT,
        value_parser = clap::value_parser!(u32).range(1..=i64::from(SubscriberQuery::LIMIT_MAX)))]
    limit: u32,
    /// Start after this session ID.
    #[arg(long, value_name = "ID", value_parser = parse_id)]
    after: Option<SessionId>,
    /// Fetch all pages; --limit is the page size. With --json, prints one body per page.
    #[arg(long)]
    all: bool,
    /// Read the node's local state, which works without a quorum but may be stale.
    #[arg(long)]
    local: bool,
}

#[derive(Subcommand)]
pub(crate) enum SessionCommand {
    /// List sessions, sorted by ID.
    ///
    /// Examples:
    ///   bngctl session list --type pppoe --limit 20
    ///   bngctl session list alice
    ///   bngctl session list 203.0.113.17:40123
    ///   bngctl session list --sort rate --limit 10
    ///   bngctl session list --all --json
    #[command(verbatim_doc_comment)]
    List(ListArgs),
    /// Show the details of a session.
    ///
    /// Examples:
    ///   bngctl session show 42
    ///   bngctl session show alice@example.net
    #[command(verbatim_doc_comment)]
    Show {
        /// Session ID, or a search text as in `session list` that matches one session.
        #[arg(value_name = "SESSION")]
        id: String,
        /// Read the node's local state, which works without a quorum but may be stale.
        #[arg(long)]
        local: bool,
    },
    /// List ended sessions with their termination reason and traffic, newest first.
    ///
    /// The last 20 sessions of each customer are kept.
    ///
    /// Examples:
    ///   bngctl session past alice@example.net
    ///   bngctl session past --since '2026-12-24 18:00 Europe/Berlin'
    #[command(verbatim_doc_comment)]
    Past(PastArgs),
    /// Show 24 hours of a customer's line in 5-minute steps: traffic, LCP echo round-trip time and loss.
    ///
    /// Example: bngctl session line alice@example.net
    Line {
        /// Accounting username, or the MAC address of a DHCP client.
        #[arg(value_name = "USER")]
        username: String,
    },
    /// Show a subscriber's logins as they happen: PPPoE, PPP, DHCP, RADIUS and the reason for a refusal.
    ///
    /// Example: bngctl session trace alice@example.net
    Trace(troubleshooting::TraceArgs),
    /// Capture a subscriber's packets as pcapng, including those on the fast path.
    ///
    /// Examples:
    ///   bngctl session capture alice@example.net -w alice.pcapng
    ///   bngctl session capture alice@example.net -w - | wireshark -k -i -
    #[command(verbatim_doc_comment)]
    Capture(troubleshooting::CaptureArgs),
    /// Rank the places, or the lines, by their latency and loss.
    ///
    /// Example: bngctl session quality --lines
    Quality(quality::QualityArgs),
    /// List access outages: ports and VLANs that lost many sessions at once.
    ///
    /// Example: bngctl session disturbances
    Disturbances(DisturbanceArgs),
    /// Disconnect a session.
    ///
    /// The subscriber can reconnect at once; use `bngctl subscriber disable` to prevent that.
    ///
    /// Examples:
    ///   bngctl session disconnect 42
    ///   bngctl session disconnect alice@example.net
    ///   bngctl session disconnect --unserved
    #[command(verbatim_doc_comment)]
    Disconnect {
        /// Session ID, or a search text as in `session list` that matches one session.
        #[arg(value_name = "SESSION", required_unless_present = "unserved")]
        id: Option<String>,
        /// Disconnect the PPPoE sessions whose hosts are not in their group's `serve` any more, 50 a second.
        #[arg(long, conflicts_with = "id")]
        unserved: bool,
    },
    /// Set the rate limits of a session.
    ///
    /// Example: bngctl session rate 42 --down 100M --up 20M
    Rate {
        /// Session ID, or a search text as in `session list` that matches one session.
        #[arg(value_name = "SESSION")]
        id: String,
        /// Download rate in bits per second with the suffix k, M or G, or `unlimited`.
        #[arg(long, value_parser = parse_rate, required_unless_present = "reset")]
        down: Option<u64>,
        /// Upload rate, in the same format.
        #[arg(long, value_parser = parse_rate, required_unless_present = "reset")]
        up: Option<u64>,
        /// Return to the rates of its plan, its customer or RADIUS.
        #[arg(long, conflicts_with_all = ["down", "up"])]
        reset: bool,
    },
}

pub(crate) fn parse_id(text: &str) -> Result<SessionId, String> {
    text.parse().map(SessionId).map_err(|_| format!("{text:?} is not a session id"))
}

pub(crate) fn level(local: bool) -> ReadLevel {
    if local { ReadLevel::Local } else { ReadLevel::Linearizable }
}

pub(crate) async fn run(global: &Global, command: SessionCommand) -> Result<(), CliError> {
    let client = global.client()?;
    match command {
        SessionCommand::List(args) => list(global, args).await,
        SessionCommand::Show { id, local } => {
            let id = resolve(&client, &id, level(local)).await?;
            let answer = client.subscriber(id, level(local)).await?;
            output::answer(global.json, &answer, show)
        }
        SessionCommand::Past(args) => past::past(global, args).await,
        SessionCommand::Line { username } => past::line(global, &username).await,
        SessionCommand::Trace(args) => troubleshooting::trace(global.json, &client, args).await,
        SessionCommand::Capture(args) => troubleshooting::capture(global.json, &client, args).await,
        SessionCommand::Quality(args) => quality::run(global, args).await,
        SessionCommand::Disturbances(args) => past::disturbances(global, args.since).await,
        SessionCommand::Disconnect { id: None, .. } => {
            unserved::disconnect(global.json, &client).await
        }
        SessionCommand::Disconnect { id: Some(id), .. } => {
            let id = resolve(&client, &id, ReadLevel::Linearizable).await?;
            let answer = client.disconnect(id).await?;
            output::answer(global.json, &answer, |d| format!("session {} ended", d.id))
        }
        SessionCommand::Rate { id, down, up, reset: _ } => {
            let id = resolve(&client, &id, ReadLevel::Linearizable).await?;
            let answer = match down.zip(up) {
                Some((rate_down, rate_up)) => {
                    client.set_rate(id, &RateRequest { rate_down, rate_up }).await?
                }
                None => client.reset_rate(id).await?,
            };
            output::answer(global.json, &answer, |r| {
                format!("session {id}: {} down, {} up", rate(r.rate_down), rate(r.rate_up))
            })
        }
    }
}

/// Resolves a session ID or search text to exactly one session.
async fn resolve(client: &Client, text: &str, level: ReadLevel) -> Result<SessionId, CliError> {
    if let Ok(id) = parse_id(text) {
        return Ok(id);
    }
    let search = Some(text.to_owned());
    let query = SubscriberQuery { search, limit: Some(10), ..SubscriberQuery::default() };
    let mut found = client.subscribers(&query, level).await?.data.sessions;
    if found.len() > 1 {
        // The session with exactly this name may be on a later page of the matches.
        let query = SubscriberQuery {
            username: Some(text.to_owned()),
            limit: Some(10),
            ..SubscriberQuery::default()
        };
        let named = client.subscribers(&query, level).await?.data.sessions;
        if !named.is_empty() {
            found = named;
        }
    }
    match &found[..] {
        [one] => Ok(one.id),
        [] => {
            let why = match past::why_offline(client, text, level).await {
                Some(why) => why,
                None => "`bngctl session list --partial TEXT` finds customers by name or phone"
                    .to_owned(),
            };
            let advice = "`bngctl subscriber refused` lists refused logins";
            Err(CliError::NotFound(format!("no session matches {text:?}; {why}; {advice}")))
        }
        several => {
            let each =
                |s: &SubscriberSummary| format!("\n  {}  {}  {}", s.id, s.username, s.ip_address);
            let all: String = several.iter().map(each).collect();
            Err(CliError::Usage(format!(
                "{text:?} matches several sessions; select one by ID:{all}"
            )))
        }
    }
}

/// Returns whether a page's cursor is beyond that of its request. Following any other would loop forever.
fn advances(query: &SubscriberQuery, next: SessionId) -> bool {
    query.after.is_none_or(|after| next > after)
}

/// Fetches all matching sessions, sorts them and prints the first `limit`.
async fn sorted(
    global: &Global,
    mut query: SubscriberQuery,
    order: Order,
    level: ReadLevel,
) -> Result<(), CliError> {
    let client = global.client()?;
    let shown = usize::try_from(query.limit()).unwrap_or(usize::MAX);
    query.limit = Some(SubscriberQuery::LIMIT_MAX);
    let mut answer = client.subscribers(&query, level).await?;
    let mut all = std::mem::take(&mut answer.data.sessions);
    while let Some(next) = answer.data.next
        && advances(&query, next)
    {
        query.after = Some(next);
        answer = client.subscribers(&query, level).await?;
        all.append(&mut answer.data.sessions);
    }
    match order {
        Order::Down => all.sort_by_key(|s| Reverse(s.bytes_out)),
        Order::Up => all.sort_by_key(|s| Reverse(s.bytes_in)),
        // Already sorted by the node.
        Order::Rate => {}
        Order::Since => all.sort_by_key(|s| Reverse(s.started_at)),
        Order::User => all.sort_by(|a, b| a.username.cmp(&b.username)),
    }
    all.truncate(shown);
    if global.json {
        output::line(serde_json::json!({ "sessions": all }))
    } else {
        let mut table = table(&all);
        table.request(order.titles());
        output::text(output::rows(&table))
    }
}

async fn list(global: &Global, args: ListArgs) -> Result<(), CliError> {
    let client = global.client()?;
    let mut query = SubscriberQuery {
        service: args.service.map(TypeFilter::from),
        limit: Some(args.limit),
        after: args.after,
        username: args.user,
        ip: match args.ip {
            Some(IpAddr::V4(address)) => Some(address),
            Some(IpAddr::V6(_)) | None => None,
        },
        ipv6: match args.ip {
            Some(IpAddr::V6(address)) => Some(address),
            Some(IpAddr::V4(_)) | None => None,
        },
        mac: args.mac,
        search: args.search,
        order: if args.sort == Some(Order::Rate) { Some(SubscriberOrder::Rate) } else { None },
        partial: args.partial,
        unserved: args.unserved,
        ..SubscriberQuery::default()
    };
    if let Some(order) = args.sort {
        return sorted(global, query, order, level(args.local)).await;
    }
    loop {
        let answer = client.subscribers(&query, level(args.local)).await?;
        let is_continuation = query.after != args.after;
        // An empty last page would only add a blank line to the table.
        let is_empty_continuation = is_continuation && answer.data.count == 0;
        if global.json || !is_empty_continuation {
            output::answer(global.json, &answer, |list| {
                let mut table = table(&list.sessions);
                table.continued(is_continuation);
                output::rows(&table)
            })?;
        }
        if answer.data.count == 0 && !is_continuation && query.search.is_some() && !query.partial {
            output::notice(
                "With --partial, the text may also be a customer's name or phone number.",
            );
        }
        let Some(next) = answer.data.next else { return Ok(()) };
        if !args.all {
            output::notice(format!("there may be more: --after {next}, or --all"));
            return Ok(());
        }
        if !advances(&query, next) {
            return Ok(());
        }
        query.after = Some(next);
    }
}

fn table(sessions: &[SubscriberSummary]) -> output::Table {
    let mut table = output::table(&[
        "ID",
        "TYPE",
        "USER",
        "ADDRESS",
        "MAC",
        "INTERFACE",
        "GROUP",
        "DOWN",
        "UP",
        "STATE",
        "SINCE",
        "RECEIVED",
        "SENT",
        "DOWN NOW",
        "UP NOW",
    ])
    .with_extra(&["CUSTOMER", "PLAN", "RESTRICTED BY"]);
    for s in sessions {
        table.add_row([
            s.id.to_string(),
            s.session_type.to_string(),
            s.name().to_owned(),
            s.ip_address.to_string(),
            s.mac_address.to_string(),
            s.interface.clone(),
            s.group.clone(),
            rate(s.rate_down),
            rate(s.rate_up),
            s.state.clone(),
            time(s.started_at),
            bytes(s.bytes_out),
            bytes(s.bytes_in),
            measured_rate(s.bps_out),
            measured_rate(s.bps_in),
            or_dash(s.full_name.as_ref()),
            or_dash(s.plan.as_ref()),
            or_dash(s.restricted.as_ref()),
        ]);
    }
    table
}

/// Formats the session's shaper and overhead profile.
fn shaper(s: &SubscriberDetail) -> String {
    match (&s.shaper, &s.overhead_profile) {
        (Some(shaper), Some(line)) => format!("{shaper}, overhead profile {line}"),
        (shaper, _) => or_dash(shaper.as_ref()),
    }
}

fn traffic(bytes: u64, packets: u64, dropped: u64) -> String {
    match dropped {
        0 => format!("{bytes} bytes, {packets} packets"),
        _ => format!("{bytes} bytes, {packets} packets, {dropped} dropped (rate or shared limit)"),
    }
}

fn forwarding(s: &SubscriberDetail) -> String {
    let path = or_dash(s.forwarding.as_ref());
    match s.flow_limit_packets {
        0 => path,
        packets => format!("{path}, {packets} packets dropped (flow limit)"),
    }
}

fn port_blocks(s: &SubscriberDetail) -> Option<String> {
    let first = s.nat?;
    let mut drops = String::new();
    for (packets, cause) in [
        (s.refused_packets, "block full"),
        (
            s.tunnel_conflict_packets,
            "a neighbour on this address has a tunnel to the same VPN server",
        ),
    ] {
        if packets > 0 {
            drops += &format!(", {packets} packets dropped ({cause})");
        }
    }
    let blocks = [first].into_iter().chain(s.extra_blocks.iter().copied());
    let ranges: Vec<_> = blocks.map(|b| format!("{}-{}", b.first_port, b.last_port)).collect();
    Some(format!("{} ports {}{drops}", first.public, ranges.join(", ")))
}

fn line_rate(s: &SubscriberDetail) -> Option<String> {
    let sources = s.sources.as_ref()?;
    if sources.line_down_bps.is_none() && sources.line_up_bps.is_none() {
        return None;
    }
    let [down, up] = [sources.line_down_bps, sources.line_up_bps].map(|bps| or_dash(bps.map(rate)));
    Some(format!("{down} down, {up} up"))
}

fn vlans(s: &SubscriberDetail) -> String {
    match (s.vlan_outer, s.vlan_inner) {
        (0, _) => "untagged".to_owned(),
        (outer, 0) => outer.to_string(),
        (outer, inner) => format!("{outer}.{inner}"),
    }
}

fn ipv6_rows(s: &SubscriberDetail) -> Vec<(&'static str, String)> {
    let Some(ipv6) = &s.ipv6 else { return Vec::new() };
    let mut rows = vec![
        ("ipv6 link", or_dash(ipv6.link)),
        ("ipv6 address", or_dash(ipv6.address)),
        ("ipv6 delegated", or_dash(ipv6.delegated)),
    ];
    if let Some(at) = ipv6.lease_expires_at {
        rows.push(("ipv6 until", time(at)));
    }
    rows
}

fn authorisation_rows(s: &SubscriberDetail) -> Vec<(&'static str, String)> {
    let Some(authorisation) = &s.authorisation else { return Vec::new() };
    let mut timeouts = Vec::new();
    if let Some(seconds) = authorisation.session_timeout_s {
        timeouts.push(format!("session {seconds} s"));
    }
    if let Some(seconds) = authorisation.idle_timeout_s {
        timeouts.push(format!("idle {seconds} s"));
    }
    let timeouts = if timeouts.is_empty() { "-".to_owned() } else { timeouts.join(", ") };
    let mut all = vec![("accounted as", authorisation.username.clone()), ("timeouts", timeouts)];
    if let Some(at) = authorisation.timeout_at {
        all.push(("times out at", time(at)));
    }
    if let Some(volume) = authorisation.volume {
        all.push(("volume", volume.to_string()));
    }
    let lists = [
        ("filters", &authorisation.filters),
        ("routes", &authorisation.routes),
        ("services", &authorisation.services),
    ];
    for (what, list) in lists {
        if !list.is_empty() {
            all.push((what, list.join(", ")));
        }
    }
    all
}

fn show(s: &SubscriberDetail) -> String {
    let mut all = vec![
        ("id", s.id.to_string()),
        ("type", s.session_type.to_string()),
        ("state", s.state.clone()),
        ("user", s.username.clone()),
        ("address", s.ip_address.to_string()),
        ("gateway", or_dash(s.gateway)),
        ("pool", s.pool.clone()),
        ("nat", or_dash(port_blocks(s))),
        ("mac", s.mac_address.to_string()),
        ("interface", s.access_interface.clone()),
        ("vlans", vlans(s)),
        ("group", s.group.clone()),
        ("node", or_dash(s.node.as_ref())),
        ("rate", format!("{} down, {} up", rate(s.rate_down_bps), rate(s.rate_up_bps))),
        ("shaper", shaper(s)),
        ("forwarding", forwarding(s)),
        ("from subscriber", traffic(s.bytes_in, s.packets_in, s.dropped_in)),
        ("to subscriber", traffic(s.bytes_out, s.packets_out, s.dropped_out)),
        ("since", time(s.started_at)),
        ("accounting id", s.acct_session_id.clone()),
    ];
    if let Some(call) = &s.l2tp {
        all.retain(|(name, _)| !["mac", "vlans"].contains(name));
        all.extend(crate::l2tp::call_rows(call));
    }
    if let Some(id) = s.pppoe_session_id {
        all.push(("pppoe session", id.to_string()));
    }
    if let Some(at) = s.lease_expires_at {
        all.push(("lease until", time(at)));
    }
    if let Some(name) = &s.hostname {
        all.push(("host name", name.clone()));
    }
    all.extend(s.warnings.iter().map(|warning| ("warning", warning.clone())));
    if !s.routes.is_empty() {
        all.push(("routed networks", s.routes.join(", ")));
    }
    let optional_rows = [
        ("rate from", s.sources.as_ref().map(|sources| sources.rates())),
        ("line rate", line_rate(s)),
        ("plan", s.plan.clone()),
        ("plan from", s.sources.as_ref().and_then(|sources| sources.plan.clone())),
        ("quota", if s.over_quota { Some("used up".to_owned()) } else { None }),
        ("restricted by", s.restricted.clone()),
        ("circuit id", s.circuit_id.clone()),
        ("remote id", s.remote_id.clone()),
    ];
    for (what, text) in optional_rows {
        if let Some(text) = text {
            all.push((what, text));
        }
    }
    if let Some(line) = &s.quality {
        all.extend(quality::rows(line));
    }
    if let Some(limit) = &s.shared_limit {
        all.extend(shared_limit::rows(limit));
    }
    if let Some(mac) = s.router_mac {
        all.push(("behind router", mac.to_string()));
    }
    all.extend(authorisation_rows(s));
    all.extend(ipv6_rows(s));
    all.push(("revision", format!("{} (created at {})", s.modified_revision, s.created_revision)));
    output::pairs(&all)
}
