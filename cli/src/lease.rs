//! `bngctl lease`: DHCP leases.

use crate::error::CliError;
use crate::format::time;
use crate::global::Global;
use crate::output;
use crate::session::parse_id;
use api::model::SessionId;
use api::types::address::LeaseInfo;
use api::types::network::PageQuery;
use clap::Subcommand;
use std::net::Ipv4Addr;

#[derive(Subcommand)]
pub(crate) enum LeaseCommand {
    /// List DHCP leases with their expiry times.
    ///
    /// Example: bngctl lease list --limit 20
    List {
        /// Maximum number of entries, 1 to 1000.
        #[arg(long, default_value_t = PageQuery::LIMIT_DEFAULT,
            value_parser = clap::value_parser!(u32).range(1..=i64::from(PageQuery::LIMIT_MAX)))]
        limit: u32,
        /// Start after this session ID.
        #[arg(long, value_name = "ID", value_parser = parse_id)]
        after: Option<SessionId>,
    },
    /// Terminate a lease. The client's renewal is rejected and it requests a new lease.
    ///
    /// Example: bngctl lease end 100.65.0.9
    End {
        /// The leased address.
        address: Ipv4Addr,
    },
}

pub(crate) async fn run(global: &Global, command: LeaseCommand) -> Result<(), CliError> {
    let client = global.client()?;
    match command {
        LeaseCommand::List { limit, after } => {
            let answer = client.leases(&PageQuery { limit: Some(limit), after }).await?;
            output::answer(global.json, &answer, |list| table(&list.leases))?;
            output::more(answer.data.next);
            Ok(())
        }
        LeaseCommand::End { address } => {
            let answer = client.end_lease(address).await?;
            output::answer(global.json, &answer, |_| format!("lease of {address} ended"))
        }
    }
}

fn table(leases: &[LeaseInfo]) -> String {
    let mut table = output::table(&[
        "ADDRESS",
        "MAC",
        "HOST NAME",
        "UNTIL",
        "INTERFACE",
        "GROUP",
        "POOL",
        "SESSION",
    ]);
    for lease in leases {
        table.add_row([
            lease.ip_address.to_string(),
            lease.mac_address.to_string(),
            lease.hostname.clone(),
            time(lease.expires_at),
            lease.interface.clone(),
            lease.group.clone(),
            lease.pool.clone(),
            lease.id.to_string(),
        ]);
    }
    output::rows(&table)
}
