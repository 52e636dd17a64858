use crate::audit::AuditArgs;
use crate::auth::AuthCommand;
use crate::bundle::BundleArgs;
use crate::cluster::ClusterCommand;
use crate::config::ConfigCommand;
use crate::events::EventsCommand;
use crate::firewall::FirewallCommand;
use crate::global::Global;
use crate::group::GroupCommand;
use crate::key::KeyCommand;
use crate::lease::LeaseCommand;
use crate::login::LoginArgs;
use crate::machine::MachineCommand;
use crate::nat::NatCommand;
use crate::node::NodeCommand;
use crate::policy::PolicyCommand;
use crate::pool::PoolCommand;
use crate::radius::RadiusCommand;
use crate::role::RoleCommand;
use crate::service::{DnsCommand, ServiceCommand, TimeCommand};
use crate::session::SessionCommand;
use crate::subscriber::SubscriberCommand;
use crate::top::TopArgs;
use crate::uplinks::UplinkCommand;
use crate::user::UserCommand;
use crate::vpn::VpnCommand;
use crate::webhook::WebhookCommand;
use clap::{Parser, Subcommand};
use std::path::PathBuf;

const AFTER_HELP: &str = "\
Examples:
  bngctl --url https://192.0.2.1:8443 --ca ca.pem login --username ann
  bngctl cluster status
  bngctl session list --user alice@example.net
  bngctl group failover south --to bng2 --wait
  bngctl node drain bng2
  bngctl top

Exit codes:
  0  done
  1  failed
  2  wrong usage
  3  no node reachable, no leader, or overloaded: nothing was done
  4  not logged in, not allowed, or locked out
  5  what was named does not exist
  6  refused: the request is wrong, or the state does not allow it
  7  no answer in time: a change may or may not have been done";

/// Shows and changes a Tandem cluster.
#[derive(Parser)]
#[command(name = "bngctl", version, after_help = AFTER_HELP, max_term_width = 100)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Get an access token and keep it for one hour.
    ///
    /// Example: bngctl --url https://192.0.2.1:8443,https://192.0.2.2:8443 --ca ca.pem login
    Login(LoginArgs),
    /// End the login: its tokens are worth nothing any more, on all nodes.
    ///
    /// Example: bngctl logout
    Logout,
    /// Users of the API.
    #[command(subcommand)]
    User(UserCommand),
    /// API keys, for programs.
    #[command(subcommand)]
    Key(KeyCommand),
    /// What users may do.
    #[command(subcommand)]
    Role(RoleCommand),
    /// How logins work.
    #[command(subcommand)]
    Auth(AuthCommand),
    Audit(AuditArgs),
    /// Members of the cluster.
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Maintenance of one node.
    #[command(subcommand)]
    Node(NodeCommand),
    /// Redundancy groups: who owns what.
    #[command(subcommand)]
    Group(GroupCommand),
    /// Subscriber sessions.
    #[command(subcommand)]
    Session(SessionCommand),
    /// Users that the cluster itself lets in, with their rates and addresses.
    #[command(subcommand)]
    Subscriber(SubscriberCommand),
    /// DHCP leases.
    #[command(subcommand)]
    Lease(LeaseCommand),
    /// Address pools.
    #[command(subcommand)]
    Pool(PoolCommand),
    /// Who is behind which public address.
    #[command(subcommand)]
    Nat(NatCommand),
    /// Static subscribers, bans, and sources that wait to be let in.
    #[command(subcommand)]
    Policy(PolicyCommand),
    /// Users, sessions and outcomes that RADIUS servers share through the cluster.
    #[command(subcommand)]
    Radius(RadiusCommand),
    /// Firewall rules as they run; they are changed as `firewall` of the configuration.
    #[command(subcommand)]
    Firewall(FirewallCommand),
    /// The configuration of the cluster: candidate, commit, archive.
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Daemons that run beside `bngd` on every data node.
    #[command(subcommand)]
    Service(ServiceCommand),
    /// The time service; its settings are `time` of the configuration.
    #[command(subcommand)]
    Time(TimeCommand),
    /// The name service of subscribers; its settings are `dns` of the configuration.
    #[command(subcommand)]
    Dns(DnsCommand),
    /// Tunnels of WireGuard and IPsec; their settings are `vpn` of the configuration.
    #[command(subcommand)]
    Vpn(VpnCommand),
    /// Several ways out; their settings are `uplinks` of the configuration.
    #[command(subcommand)]
    Uplink(UplinkCommand),
    /// Packages and power of the machine below the node that answers.
    #[command(subcommand)]
    Machine(MachineCommand),
    /// What happens to subscribers.
    #[command(subcommand)]
    Events(EventsCommand),
    /// URLs that events are posted to.
    #[command(subcommand)]
    Webhook(WebhookCommand),
    Top(TopArgs),
    SupportBundle(BundleArgs),
    /// Print a completion script.
    ///
    /// Example: bngctl completions bash > /etc/bash_completion.d/bngctl
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
    /// Write the manual pages, as roff, into a folder.
    #[command(hide = true)]
    Man {
        /// Where to; it must exist.
        dir: PathBuf,
    },
    /// Versions of bngctl and of the node.
    ///
    /// Example: bngctl version
    Version,
}

#[cfg(test)]
mod tests {
    use super::Cli;
    use clap::CommandFactory;

    /// The commands that do something, with how they are called.
    fn leaves(command: &clap::Command, path: &str, found: &mut Vec<(String, String)>) {
        let path = format!("{path} {}", command.get_name());
        let shown: Vec<_> = command.get_subcommands().filter(|sub| !sub.is_hide_set()).collect();
        for sub in &shown {
            leaves(sub, &path, found);
        }
        if shown.is_empty() {
            let about = command.get_long_about().or(command.get_about());
            found.push((path, about.map(ToString::to_string).unwrap_or_default()));
        }
    }

    #[test]
    fn every_command_has_an_example_that_calls_it() {
        let mut found = Vec::new();
        leaves(&Cli::command(), "", &mut found);
        assert!(found.len() > 70, "{}", found.len());
        let lacking: Vec<_> = found
            .iter()
            .filter(|(path, about)| {
                let name = path.rsplit(' ').next().unwrap_or(path);
                !about.contains("Example")
                    || !about.lines().any(|l| l.contains("bngctl") && l.contains(name))
            })
            .map(|(path, _)| path.as_str())
            .collect();
        assert_eq!(lacking, [] as [&str; 0]);
    }
}
