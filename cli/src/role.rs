//! `bngctl role`: roles and permissions.

use crate::error::CliError;
use crate::format::yes_no;
use crate::global::Global;
use crate::output;
use api::types::{RoleCreate, RoleInfo, RoleUpdate};
use clap::Subcommand;

#[derive(Subcommand)]
pub(crate) enum RoleCommand {
    /// List all roles with their permissions.
    ///
    /// Example: bngctl role list
    List,
    /// List all permissions.
    ///
    /// Example: bngctl role permissions
    Permissions,
    /// Create a role.
    ///
    /// Example: bngctl role add noc --allow subscribers:read --allow cluster:write
    Add {
        /// Role name.
        name: String,
        /// Permission to grant; repeatable.
        #[arg(long, value_name = "PERMISSION", required = true)]
        allow: Vec<String>,
        /// Free-text description.
        #[arg(long, default_value = "")]
        description: String,
    },
    /// Replace a role's permissions; takes effect with its users' next request.
    ///
    /// Example: bngctl role allow noc subscribers:read subscribers:write
    Allow {
        /// Role name.
        name: String,
        /// The complete new list of permissions.
        #[arg(required = true)]
        permissions: Vec<String>,
    },
    /// Remove a role that no user has.
    ///
    /// Example: bngctl role remove noc
    Remove {
        /// Role name.
        name: String,
    },
}

pub(crate) async fn run(global: &Global, command: RoleCommand) -> Result<(), CliError> {
    let client = global.client()?;
    let json = global.json;
    match command {
        RoleCommand::List => {
            output::answer(json, &client.roles().await?, |list| table(&list.roles))
        }
        RoleCommand::Permissions => output::answer(json, &client.permissions().await?, |list| {
            let names: Vec<_> = list.permissions.iter().map(|p| p.key.as_str()).collect();
            names.join("\n")
        }),
        RoleCommand::Add { name, allow, description } => {
            let request = RoleCreate { name, permissions: allow, description };
            output::answer(json, &client.create_role(&request).await?, summary)
        }
        RoleCommand::Allow { name, permissions } => {
            let request = RoleUpdate { permissions: Some(permissions), ..RoleUpdate::default() };
            output::answer(json, &client.update_role(&name, &request).await?, summary)
        }
        RoleCommand::Remove { name } => {
            output::answer(json, &client.delete_role(&name).await?, |done| {
                format!("role {} removed", done.id)
            })
        }
    }
}

fn summary(role: &RoleInfo) -> String {
    format!("role {} allows {}", role.name, role.all_permissions().names().join(", "))
}

fn table(roles: &[RoleInfo]) -> String {
    let mut table = output::table(&["ROLE", "BUILT IN", "PERMISSIONS", "DESCRIPTION"]);
    for role in roles {
        let allowed = role.all_permissions().names();
        let shown = if allowed.len() > 4 {
            format!("{} permissions", allowed.len())
        } else {
            allowed.join(",")
        };
        table.add_row([
            role.name.clone(),
            yes_no(role.builtin).to_owned(),
            shown,
            role.description.clone(),
        ]);
    }
    output::rows(&table)
}
