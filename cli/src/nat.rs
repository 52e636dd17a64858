//! `bngctl nat`: CGNAT port blocks and subscriber lookup.

use crate::cluster::clock::offset_text;
use crate::error::CliError;
use crate::format::{or_dash, time};
use crate::global::Global;
use crate::output;
use crate::session::parse_id;
use api::model::SessionId;
use api::types::address::{NatHolder, NatHolders, NatQuery};
use api::types::network::{CgnatSession, PageQuery};
use clap::Subcommand;
use std::net::{AddrParseError, IpAddr, SocketAddr};

/// Cluster time offset, in seconds, from which a lookup prints a warning.
const OFFSET_MIN_S: i64 = 5;

#[derive(Subcommand)]
pub(crate) enum NatCommand {
    /// List CGNAT sessions with their public addresses and port blocks.
    ///
    /// Example: bngctl nat list --limit 20
    List {
        /// Maximum number of entries, 1 to 1000.
        #[arg(long, default_value_t = PageQuery::LIMIT_DEFAULT,
            value_parser = clap::value_parser!(u32).range(1..=i64::from(PageQuery::LIMIT_MAX)))]
        limit: u32,
        /// Start after this session ID.
        #[arg(long, value_name = "ID", value_parser = parse_id)]
        after: Option<SessionId>,
    },
    /// Find the subscriber who has, or had, an address and port, with or without CGNAT.
    ///
    /// With --at, the assignment log is searched; otherwise only running and recent sessions.
    /// A note below the table says how far back the records go, and whether they are complete.
    ///
    /// Examples:
    ///   bngctl nat lookup 203.0.113.17 40123
    ///   bngctl nat lookup 203.0.113.17 40123 --at '2026-11-02 14:05 Europe/Berlin'
    ///   bngctl nat lookup 2001:db8:100:7::1 --at 2026-11-02T13:05:00Z
    #[command(verbatim_doc_comment)]
    Lookup {
        /// The IPv4 or IPv6 address, also as `ADDRESS:PORT`.
        #[arg(value_parser = parse_endpoint)]
        address: (IpAddr, Option<u16>),
        /// The public port; default: all subscribers behind the address.
        port: Option<u16>,
        /// The second, minute or day of use: ISO 8601, Unix seconds, or as in a mail header or web log. It needs an offset or
        /// a zone name unless it is in `system.timezone`. Default: any time.
        #[arg(long, value_name = "TIME")]
        at: Option<String>,
    },
}

fn parse_endpoint(text: &str) -> Result<(IpAddr, Option<u16>), AddrParseError> {
    match text.parse::<SocketAddr>() {
        Ok(endpoint) => Ok((endpoint.ip(), Some(endpoint.port()))),
        Err(_) => Ok((text.parse()?, None)),
    }
}

pub(crate) async fn run(global: &Global, command: NatCommand) -> Result<(), CliError> {
    let client = global.client()?;
    match command {
        NatCommand::List { limit, after } => {
            let answer = client.cgnat_sessions(&PageQuery { limit: Some(limit), after }).await?;
            output::answer(global.json, &answer, |list| sessions(&list.sessions))?;
            output::more(answer.data.next);
            Ok(())
        }
        NatCommand::Lookup { address: (address, attached), port, at } => {
            if attached.is_some() && port.is_some() {
                return Err(CliError::Usage("the port is given twice".to_owned()));
            }
            let port = port.or(attached);
            let answer = client.nat_holders(address, NatQuery { port, at, zone: None }).await?;
            output::answer(global.json, &answer, |found| holders(&found.holders))?;
            if let Some(since) = answer.data.known_since {
                output::notice(format!(
                    "sessions that ended before {} are not retained",
                    time(since)
                ));
            }
            answer.data.notes().into_iter().for_each(output::notice);
            // Nodes record a wrong cluster time within ten seconds, and older ones never. If the response has no
            // offset, the records may therefore still be off. This is only a warning, so errors are ignored.
            let clock = client.clock().await.ok().and_then(|clock| clock.data.offset_s);
            let is_uncorrected = answer.data.clock_offset_s.is_none();
            if is_uncorrected
                && let Some(offset_s) = clock
                && offset_s.abs() >= OFFSET_MIN_S
            {
                output::notice(format!(
                    "warning: the cluster's time is {} now (`bngctl cluster clock`)",
                    offset_text(Some(-offset_s))
                ));
            }
            output::notice(log_coverage(&answer.data));
            if answer.data.holders.is_empty() && !global.json {
                return Err(CliError::NotFound(format!(
                    "no subscriber is known to have used {address} at that time"
                )));
            }
            Ok(())
        }
    }
}

/// Returns the note on how far back the assignment log goes, and whether it is complete for the time that was searched.
fn log_coverage(found: &NatHolders) -> String {
    let Some(since) = found.logged_since.map(time) else {
        return "there is no assignment log".to_owned();
    };
    let Some(at) = found.searched.map(|period| period.text(time)) else {
        return format!("with --at, the assignment log answers for any time since {since}");
    };
    if found.complete {
        format!("the assignment log is complete for {at}; it begins {since}")
    } else {
        format!("warning: the records for {at} are incomplete; the assignment log begins {since}")
    }
}

fn sessions(sessions: &[CgnatSession]) -> String {
    let mut table = output::table(&["SESSION", "USER", "PRIVATE", "PUBLIC", "PORTS", "POOL"]);
    for s in sessions {
        let mut ports = vec![format!("{}-{}", s.first_port, s.last_port)];
        ports.extend_from_slice(&s.further_ports);
        table.add_row([
            s.id.to_string(),
            s.username.clone(),
            s.private_ip.to_string(),
            s.public_ip.to_string(),
            ports.join(","),
            s.pool.clone(),
        ]);
    }
    output::rows(&table)
}

fn holders(holders: &[NatHolder]) -> String {
    let mut table = output::table(&[
        "USER",
        "MAC",
        "PRIVATE",
        "PORTS",
        "FROM",
        "UNTIL",
        "SESSION",
        "CIRCUIT ID",
    ]);
    for h in holders {
        table.add_row([
            h.username.clone(),
            if h.is_l2tp { "-".to_owned() } else { h.mac_address.to_string() },
            h.private_ip.to_string(),
            format!("{}-{}", h.first_port, h.last_port),
            time(h.from),
            or_dash(
                h.until.map(|until| time(until) + if h.lasted_longer { " or later" } else { "" }),
            ),
            h.id.to_string(),
            if h.circuit_id.is_empty() { "-".to_owned() } else { h.circuit_id.clone() },
        ]);
    }
    output::rows(&table)
}
