//! `bngctl setup`: from an installed package to a running gateway, or to a new member of one.

mod change;
pub(crate) mod console_access;
pub(crate) mod error;
pub(crate) mod first_settings;
pub(crate) mod host;
mod host_firewall;
mod managers;
mod operator;
mod plan;
pub(crate) mod prompt;
pub(crate) mod service;
#[cfg(test)]
mod tests;

use crate::cluster::Role;
use crate::error::CliError;
use crate::global::Global;
use crate::{login, output, status};
use api::JoinTicket;
use api::model::{Fence, Secret};
use api::types::JoinRequest;
use api::types::local_user::LocalUserRequest;
use api::types::operations::RejoinRequest;
use api::types::problem::ProblemSeverity;
use change::Answers;
use client::{Client, TlsTrust};
use host::Host;
use plan::{Customer, GatewayPlan, NodePlan};
use prompt::Prompt;
use serde_json::json;
use service::NodeFile;
use std::fmt::Display;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

const ADMIN: &str = "admin";
/// Time for a new node to start forwarding, before the checks say why it does not.
const FORWARDING_TIMEOUT: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(200);

const NODE: &str = "This node";
const NEW: &str = "A new gateway";

/// Set up this machine as a gateway, or as a further node of one.
///
/// Lists the interfaces, asks up to six questions, starts the service, logs in and runs
/// `doctor`. The result is one server with PPPoE and DHCP for known customers, and CGNAT on
/// its own address. If another gateway answers on an access interface, it serves nobody yet.
/// Nothing changes until all answers are valid. On a node that is set up, it
/// starts the service, logs in, adds missing customers, and applies a new --access, --uplink,
/// --address or --profile, which restarts the service.
///
/// Examples:
///   bngctl setup
///   bngctl setup --yes --access eth1 --customer alice --customer 02:00:00:00:00:01
///   bngctl setup --name bng2 --join tandem1.eyJzZWNyZXQi...
///   bngctl setup --access eth2
///   bngctl setup --address 10.255.0.7
#[derive(clap::Args, Default)]
#[command(verbatim_doc_comment)]
pub(crate) struct SetupArgs {
    /// Ask nothing, and take the default of each missing answer.
    #[arg(long, short)]
    yes: bool,
    /// Interface towards the Internet (`dataplane.core`). Default: that of the default route.
    #[arg(long, value_name = "INTERFACE", visible_alias = "core", help_heading = NODE)]
    uplink: Option<String>,
    /// Interfaces towards the subscribers, comma-separated. They must have no static addresses. `none` if
    /// all subscribers arrive by L2TP.
    #[arg(long, value_name = "INTERFACES", help_heading = NODE)]
    access: Option<String>,
    /// Address for the console and for other nodes. Default: that of your SSH connection, of a third interface, or of the
    /// uplink.
    #[arg(long, help_heading = NODE)]
    address: Option<IpAddr>,
    /// Node name. Default: the host name.
    #[arg(long, help_heading = NODE)]
    name: Option<String>,
    /// Timer profile, the same on all nodes.
    #[arg(long, value_parser = ["fastest", "fast", "default", "wan"], help_heading = NODE)]
    profile: Option<String>,
    /// The group that the access interfaces serve. Default: `main`.
    #[arg(long, value_name = "NAME", help_heading = NODE)]
    group: Option<String>,
    /// Join a cluster. `bngctl cluster add` on a member prints the whole command.
    #[arg(long, value_name = "TOKEN", help_heading = NODE, conflicts_with = "Gateway")]
    join: Option<String>,
    /// Role of a joining node. Default: `data`.
    #[arg(long, value_enum, requires = "join", help_heading = NODE)]
    role: Option<Role>,
    /// A first customer: a PPPoE username, or the MAC address of a DHCP client. Repeat it for more. A missing password is
    /// generated.
    #[arg(long, value_name = "NAME[=PASSWORD]", help_heading = NEW)]
    customer: Vec<String>,
    /// Password of the user `admin`. Default: a generated one.
    #[arg(long, env = "BNGCTL_PASSWORD", hide_env_values = true, value_name = "PASSWORD", help_heading = NEW)]
    admin_password: Option<String>,
    /// Shared secret of the RADIUS servers. If absent, it is prompted for.
    #[arg(long, env = "BNGCTL_RADIUS_SECRET", hide_env_values = true, value_name = "SECRET", help_heading = NEW)]
    radius_secret: Option<String>,
    #[command(flatten)]
    gateway: Gateway,
}

/// The flags that become the cluster's first configuration.
#[derive(clap::Args, Default, PartialEq)]
struct Gateway {
    /// Public addresses for CGNAT: the server's own, a spare one in the uplink's network, or a range that the router sends
    /// here. Default: the core address.
    #[arg(long, value_name = "ADDRESSES", help_heading = NEW)]
    nat: Option<String>,
    /// A spare address in the uplink's network, which can move to a standby. Default: the server's own.
    #[arg(long, value_name = "ADDRESS", help_heading = NEW)]
    core_address: Option<Ipv4Addr>,
    /// DNS servers for subscribers, comma-separated. Default: this machine's.
    #[arg(long, value_name = "ADDRESSES", help_heading = NEW)]
    dns: Option<String>,
    /// An IPv6 prefix of /48 or shorter for the subscribers.
    #[arg(long, value_name = "PREFIX", help_heading = NEW)]
    ipv6: Option<ipnet::Ipv6Net>,
    /// RADIUS servers for authentication, accounting and CoA, comma-separated. Local PPPoE customers come first.
    #[arg(long, value_name = "ADDRESSES", value_delimiter = ',', help_heading = NEW)]
    radius: Vec<IpAddr>,
    /// Networks that may connect to the console and the API (`api.allowed`), comma-separated, or `any`. Default: the
    /// management network and the address that you are connected from.
    #[arg(long, value_name = "NETWORKS", help_heading = NEW)]
    allow: Option<String>,
    /// Time zone of billing days and schedules (`system.timezone`), such as Europe/Berlin. Default: this machine's.
    #[arg(long, value_name = "ZONE", help_heading = NEW)]
    timezone: Option<String>,
    /// Serve every host at once, without looking for another gateway on the access interfaces.
    #[arg(long, help_heading = NEW)]
    serve_all: bool,
    /// The group's VRID. Default: one that follows from the uplink's MAC address.
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..), help_heading = NEW)]
    vrid: Option<u8>,
}

pub(crate) async fn run(global: &Global, args: SetupArgs) -> Result<(), CliError> {
    service::require_root()?;
    let mut host = Host::read()?;
    for name in prompt::items(args.access.as_deref().unwrap_or_default()) {
        host.disregard_learned(name);
    }
    let prompt = Prompt::new(args.yes);
    let file = NodeFile::read()?;
    if file.is_none() && service::has_default_identity() {
        let why =
            "this machine is a cluster member, but /etc/tandem/bngd.toml is missing; restore it";
        return Err(CliError::Refused(why.to_owned()));
    }
    if let Some(file) = &file
        && file.is_member()
    {
        return resume(global, &args, &host, file, prompt).await;
    }
    let towards_cluster = match &args.join {
        Some(token) => {
            let ticket = JoinTicket::decode(token)
                .map_err(|error| CliError::Usage(format!("--join: {error}")))?;
            Some(host::address_towards(&ticket.api_addrs)?)
        }
        None => None,
    };
    let is_witness = matches!(args.role, Some(Role::Witness));
    if !is_witness && args.access.is_none() {
        host.sense_carriers();
    }
    if !global.json && !is_witness {
        output::text(host.table())?;
    }
    let node = NodePlan::ask(&args, &host, towards_cluster, prompt)?;
    // An interrupted run may have taken other ports.
    let former = file.map(|file| file.answers().access).unwrap_or_default();
    if let Some(token) = &args.join {
        let (file, client) = start(global, &host, &node, &former).await?;
        return join(global, &file, &client, token).await;
    }
    if !args.gateway.serve_all {
        host.other_gateway = find_other_gateway(node.access())?;
    }
    let plan = GatewayPlan::ask(&args, &host, &node, prompt)?;
    let (file, client) = start(global, &host, &node, &former).await?;
    create(global, &file, &client, &plan).await
}

/// Describes the first other gateway that answers on one of the access ports.
fn find_other_gateway(access: &[String]) -> Result<Option<String>, CliError> {
    for name in access {
        output::notice(format!("Looking for another gateway on {name} ..."));
        let found = host::find_other_gateway(name).map_err(|error| {
            CliError::Host(format!(
                "{error}\nIf no other gateway is on {name}, add --serve-all. Nothing was changed."
            ))
        })?;
        if found.is_some() {
            return Ok(found);
        }
    }
    Ok(None)
}

/// Takes the access ports from the host's network configuration.
fn take_ports(host: &Host, access: &[String]) -> Result<(), CliError> {
    access.iter().flat_map(|name| host.link(name)).try_for_each(managers::take)
}

/// Returns those of the `former` access ports to the host that are not among `access`.
fn give_back_ports(former: &[String], access: &[String]) -> Result<(), CliError> {
    let mut unused = former.iter().filter(|name| !access.contains(name));
    unused.try_for_each(|name| managers::give_back(name))
}

/// Shows the numbers of several access ports, since each network needs the same number on every node.
fn show_port_numbers(file: &NodeFile) {
    let ports = file.port_numbers();
    if ports.len() > 1 {
        let each =
            Vec::from_iter(ports.iter().map(|(name, port)| format!("{name} is port {port}")));
        output::notice(format!(
            "{}. Each network needs the same number on every data node. To change one, edit `port` in /etc/tandem/bngd.toml and restart bngd.",
            each.join(", ")
        ));
    }
}

/// Writes the node's file, and starts a daemon that uses it.
async fn start(
    global: &Global,
    host: &Host,
    node: &NodePlan,
    former_access: &[String],
) -> Result<(NodeFile, Client), CliError> {
    let client = global.bootstrap_client()?;
    service::check_api_port(&client, node.address).await?;
    let is_changed = service::install(&node.file())?;
    take_ports(host, node.access())?;
    give_back_ports(former_access, node.access())?;
    service::start(&client, is_changed).await?;
    let file = NodeFile::parse(&node.file())?;
    show_port_numbers(&file);
    Ok((file, client))
}

async fn join(
    global: &Global,
    file: &NodeFile,
    client: &Client,
    token: &str,
) -> Result<(), CliError> {
    let request = JoinRequest { token: Secret::new(token.trim()) };
    let answer = client.cluster_join(&request, &file.bootstrap_token()?).await?;
    output::answer(global.json, &answer, |done| joined(file, &done.cluster_id))?;
    host_firewall::advise();
    Ok(())
}

async fn rejoin(
    global: &Global,
    file: &NodeFile,
    client: &Client,
    token: &str,
) -> Result<(), CliError> {
    let request = RejoinRequest { token: Some(Secret::new(token.trim())) };
    let answer = client.rejoin(&request, &file.bootstrap_token()?).await?;
    output::answer(global.json, &answer, |done| joined(file, &done.cluster_id))?;
    host_firewall::advise();
    Ok(())
}

fn joined(file: &NodeFile, cluster: &impl Display) -> String {
    format!("{} has joined the cluster {cluster}. Its console is at {}", file.name(), console(file))
}

async fn create(
    global: &Global,
    file: &NodeFile,
    client: &Client,
    plan: &GatewayPlan,
) -> Result<(), CliError> {
    if let Err(error) = plan.cluster.create(client, &file.bootstrap_token()?).await {
        return Err(if error.code() == Some("already_initialised") {
            CliError::Refused(format!(
                "an interrupted run has just set up this node, so its answers and its password of {ADMIN} apply. Run this again with that password."
            ))
        } else {
            error.into()
        });
    }
    log_in(global, file, plan.cluster.request.admin.password.clone()).await?;
    finish(global, file, &plan.customers).await
}

/// Applies a new --access, --uplink or --profile to a member. Returns the new file, if it differs.
async fn change_answers(
    args: &SetupArgs,
    host: &Host,
    file: &NodeFile,
    client: &Client,
) -> Result<Option<NodeFile>, CliError> {
    let old = file.answers();
    let new = Answers::ask(args, host, file)?;
    let checked = if new == old { None } else { Some(file.with_answers(&new)?) };
    // Also for the same ports: an older release, or an operator, may have left them to a DHCP client.
    if args.access.is_some() {
        take_ports(host, &new.access)?;
    }
    let Some(checked) = checked else { return Ok(None) };
    let changed = checked.restart(client).await?;
    give_back_ports(&old.access, &new.access)?;
    if new.profile != old.profile {
        output::notice("Give the other nodes the same --profile, one at a time.");
    }
    if new.uplink != old.uplink {
        output::notice(
            "If the new uplink is in another network, move each group there with `bngctl group set-address GROUP ADDRESS`.",
        );
    }
    Ok(Some(changed))
}

/// Completes an interrupted run, or changes earlier answers.
async fn resume(
    global: &Global,
    args: &SetupArgs,
    host: &Host,
    file: &NodeFile,
    prompt: Prompt,
) -> Result<(), CliError> {
    file.check_same(args)?;
    let customers = plan::customers(&args.customer)
        .map_err(|why| CliError::Usage(format!("--customer: {why}")))?;
    let client = global.bootstrap_client()?;
    if let Some(token) = &args.join {
        service::start(&client, false).await?;
        // A node that was removed keeps its identity, and so seems to be set up.
        if client.health().await?.data.out_of_service {
            let changed = change_answers(args, host, file, &client).await?;
            return rejoin(global, changed.as_ref().unwrap_or(file), &client, token).await;
        }
    }
    output::notice(format!(
        "{} is set up already. --access, --uplink, --address and --profile change those answers.",
        file.name()
    ));
    if args.gateway != Gateway::default() {
        output::notice(
            "Its configuration stays as it is, whatever the flags say. Change it with `bngctl config`.",
        );
    }
    if let Some(address) = args.address {
        host.check_address(address).map_err(plan::refused("--address"))?;
    }
    let changed = change_answers(args, host, file, &client).await?;
    let file = changed.as_ref().unwrap_or(file);
    if args.access.is_some() {
        show_port_numbers(file);
    }
    let moved;
    let address = args.address.or_else(|| file.confirmed_address());
    let file = match address {
        Some(address) if !file.is_known_at(address) => {
            moved = file.move_to(&client, address).await?;
            &moved
        }
        Some(_) | None => {
            service::start(&client, false).await?;
            file
        }
    };
    if !is_logged_in(global).await {
        let password = match &args.admin_password {
            Some(password) => password.clone(),
            None if prompt.is_interactive() && args.join.is_none() => {
                login::read_secret("password", &format!("Password of {ADMIN}: "))?
            }
            None if !customers.is_empty() => {
                return Err(CliError::Usage("adding customers needs --admin-password".to_owned()));
            }
            None if global.json => return output::line(json!({ "console": console(file) })),
            None => return output::text(format!("Console: {}", console(file))),
        };
        log_in(global, file, Secret::new(password)).await?;
    } else if args.admin_password.is_some() {
        output::notice(format!(
            "The password of {ADMIN} stays as it is. Change it with `bngctl user passwd {ADMIN}`."
        ));
    }
    finish(global, file, &customers).await
}

/// Returns whether the cluster accepts the stored login or the given token.
async fn is_logged_in(global: &Global) -> bool {
    let Ok(client) = global.client() else { return false };
    client.members().await.is_ok()
}

async fn log_in(global: &Global, file: &NodeFile, password: Secret) -> Result<(), CliError> {
    let trust = TlsTrust::Ca { pem: file.ca_pem()? };
    login::log_in(global, (global.urls(None), trust), ADMIN, password, None).await.map(drop)
}

fn console(file: &NodeFile) -> String {
    format!("https://{}/", SocketAddr::new(file.address(), file.api_port()))
}

/// Adds the customers that do not exist, and returns them.
async fn add_customers<'a>(
    client: &Client,
    customers: &'a [Customer],
) -> Result<Vec<&'a Customer>, CliError> {
    let mut added = Vec::new();
    for customer in customers {
        match client.local_user(&customer.name).await {
            Ok(_) => {
                output::notice(format!("The customer {} exists, and is unchanged.", customer.name))
            }
            Err(error) if error.code() == Some("not_found") => {
                let request =
                    LocalUserRequest { password: customer.password.clone(), ..Default::default() };
                client.put_local_user(&customer.name, &request).await?;
                added.push(customer);
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(added)
}

/// Returns whether every group is served, and this node, unless it is a witness, could serve it.
async fn is_ready(client: &Client, node: &str) -> bool {
    let Ok(list) = client.groups().await else { return false };
    list.data.groups.iter().all(|group| {
        let own = group.nodes.iter().find(|own| own.name == node);
        let is_ready = own.is_none_or(|own| own.eligible || own.fence == Some(Fence::Open));
        group.fence == Some(Fence::Open) && is_ready
    })
}

/// Waits until [`is_ready`], for at most [`FORWARDING_TIMEOUT`]. The checks of a node that is starting prove nothing.
async fn await_forwarding(client: &Client, node: &str) {
    let wait = async {
        while !is_ready(client, node).await {
            tokio::time::sleep(POLL).await;
        }
    };
    let _ = tokio::time::timeout(FORWARDING_TIMEOUT, wait).await;
}

/// Returns a customer's password if it was generated. One that the operator gave is not printed.
fn generated_password(customer: &Customer) -> Option<&str> {
    match &customer.password {
        Some(password) if customer.is_generated => Some(password.expose()),
        Some(_) | None => None,
    }
}

fn added_line(customer: &Customer) -> String {
    let name = &customer.name;
    if let Some(password) = generated_password(customer) {
        format!("Added the PPPoE customer {name} with the password {password}")
    } else if customer.password.is_some() {
        format!("Added the PPPoE customer {name}")
    } else {
        format!("Added the DHCP client {name}")
    }
}

/// Adds the customers, runs the checks and prints the result.
async fn finish(global: &Global, file: &NodeFile, customers: &[Customer]) -> Result<(), CliError> {
    let client = global.client()?;
    let added = add_customers(&client, customers).await?;
    if !global.json {
        for customer in &added {
            output::text(added_line(customer))?;
        }
    }
    output::notice("Running the checks ...");
    await_forwarding(&client, file.name()).await;
    let found = client.diagnose().await?.data;
    if global.json {
        let added = added.iter().map(
            |one| json!({ "username": one.name, "generated_password": generated_password(one) }),
        );
        output::line(
            json!({ "console": console(file), "customers": Vec::from_iter(added), "doctor": found }),
        )?;
    } else {
        output::text(format!(
            "\n{}\n\nConsole: {} (user {ADMIN})",
            status::diagnosis(&found),
            console(file)
        ))?;
    }
    let is_critical =
        found.problems.iter().any(|problem| problem.severity == ProblemSeverity::Critical);
    if is_critical {
        Err(CliError::Unhealthy("a critical problem; after fixing it, run `bngctl doctor`"))
    } else {
        Ok(())
    }
}
