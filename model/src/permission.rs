//! Permissions, permission sets and built-in roles.

use crate::ApiRole;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::str::FromStr;

/// Declares each permission once, with its documentation, variant and name.
macro_rules! permissions {
    ($($(#[doc = $doc:literal])+ $name:ident = $text:literal,)+) => {
        /// A permission. The variant order defines the bits in tokens: append only.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Permission {
            $($(#[doc = $doc])+ $name,)+
        }

        impl Permission {
            /// All permissions, in bit order.
            pub const ALL: &[Self] = &[$(Self::$name,)+];

            /// Returns the name, such as `subscribers:read`.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$name => $text,)+ }
            }
        }
    };
}

permissions! {
    /// Status, versions, metrics.
    DashboardView = "dashboard:view",
    /// Firewall rules and schedules.
    RulesRead = "rules:read",
    /// Change firewall rules and schedules.
    RulesWrite = "rules:write",
    /// NAT rules.
    NatRead = "nat:read",
    /// Change NAT rules.
    NatWrite = "nat:write",
    /// VPN tunnels.
    VpnRead = "vpn:read",
    /// Change VPN tunnels.
    VpnWrite = "vpn:write",
    /// GeoIP rules.
    GeoipRead = "geoip:read",
    /// Change GeoIP rules.
    GeoipWrite = "geoip:write",
    /// Intrusion detection.
    IdsRead = "ids:read",
    /// Change intrusion detection.
    IdsWrite = "ids:write",
    /// DNS resolver.
    DnsRead = "dns:read",
    /// Change the DNS resolver.
    DnsWrite = "dns:write",
    /// DHCP leases and pools.
    DhcpRead = "dhcp:read",
    /// Change DHCP leases and pools.
    DhcpWrite = "dhcp:write",
    /// Firewall aliases.
    AliasesRead = "aliases:read",
    /// Change firewall aliases.
    AliasesWrite = "aliases:write",
    /// Interfaces and routes.
    InterfacesRead = "interfaces:read",
    /// Change interfaces and routes.
    InterfacesWrite = "interfaces:write",
    /// Tracked connections.
    ConnectionsView = "connections:view",
    /// Logs.
    LogsView = "logs:view",
    /// Users, roles, API keys and the audit log.
    UsersRead = "users:read",
    /// Change users, roles and keys.
    UsersWrite = "users:write",
    /// Authentication and node settings.
    SettingsRead = "settings:read",
    /// Change authentication and node settings.
    SettingsWrite = "settings:write",
    /// Plugins.
    PluginsRead = "plugins:read",
    /// Change plugins.
    PluginsWrite = "plugins:write",
    /// Available updates.
    UpdatesRead = "updates:read",
    /// Install updates.
    UpdatesInstall = "updates:install",
    /// The configuration, its archive, backups.
    BackupRead = "backup:read",
    /// Change and commit the configuration, make and restore backups. The sections `api` and `updates` need further
    /// permissions.
    BackupWrite = "backup:write",
    /// Restart a node.
    SystemReboot = "system:reboot",
    /// Reverse proxy.
    ProxyRead = "proxy:read",
    /// Change the reverse proxy.
    ProxyWrite = "proxy:write",
    /// Multi-WAN.
    MultiwanRead = "multiwan:read",
    /// Change multi-WAN settings.
    MultiwanWrite = "multiwan:write",
    /// Cluster membership: join tokens and node removal.
    HaManage = "ha:manage",
    /// Sessions, their events and local users.
    SubscribersRead = "subscribers:read",
    /// Disconnect sessions, change their rates and change local users.
    SubscribersWrite = "subscribers:write",
    /// Shaping profiles.
    QosRead = "qos:read",
    /// Change shaping profiles.
    QosWrite = "qos:write",
    /// RADIUS users and records.
    RadiusRead = "radius:read",
    /// Change RADIUS users and records.
    RadiusWrite = "radius:write",
    /// Webhooks.
    WebhooksRead = "webhooks:read",
    /// Change webhooks.
    WebhooksWrite = "webhooks:write",
    /// Members and redundancy groups.
    ClusterRead = "cluster:read",
    /// Fail over redundancy groups.
    ClusterWrite = "cluster:write",
    /// Access policies: bans, walled garden, isolation.
    PolicyRead = "policy:read",
    /// Change access policies.
    PolicyWrite = "policy:write",
    /// Trace a subscriber's logins.
    SubscribersTrace = "subscribers:trace",
    /// Capture a subscriber's packets.
    SubscribersCapture = "subscribers:capture",
}

// A set is a 64-bit mask, in memory and in tokens.
const _: () = assert!(Permission::ALL.len() <= 64);

impl Permission {
    const fn bit(self) -> u64 {
        1 << (self as u64)
    }

    /// Returns the part of the name before the colon.
    #[must_use]
    pub fn category(self) -> &'static str {
        self.as_str().split_once(':').map_or("", |(category, _)| category)
    }

    /// Returns the part of the name after the colon.
    #[must_use]
    pub fn action(self) -> &'static str {
        self.as_str().split_once(':').map_or("", |(_, action)| action)
    }

    /// Returns whether the permission is read-only.
    #[must_use]
    pub fn is_read(self) -> bool {
        matches!(self.action(), "read" | "view")
    }
}

impl fmt::Display for Permission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Error parsing a permission name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a permission; see GET /api/v1/auth/permissions")]
pub struct UnknownPermission(String);

impl FromStr for Permission {
    type Err = UnknownPermission;

    fn from_str(text: &str) -> Result<Self, UnknownPermission> {
        let found = Self::ALL.iter().copied().find(|p| p.as_str() == text);
        found.ok_or_else(|| UnknownPermission(text.chars().take(64).collect()))
    }
}

/// A set of permissions; serialised as a list of names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PermissionSet(u64);

impl PermissionSet {
    /// The empty set.
    pub const NONE: Self = Self(0);

    /// Returns the set of all permissions.
    #[must_use]
    pub fn all() -> Self {
        Permission::ALL.iter().copied().collect()
    }

    /// Returns the bit mask used in the token claim `perm`.
    #[must_use]
    pub fn bits(self) -> u64 {
        self.0
    }

    /// Returns whether the set contains `permission`.
    #[must_use]
    pub fn contains(self, permission: Permission) -> bool {
        self.0 & permission.bit() != 0
    }

    /// Returns whether `other` contains all permissions of this set.
    #[must_use]
    pub fn is_subset(self, other: Self) -> bool {
        self.0 & !other.0 == 0
    }

    /// Returns the permissions in both sets.
    #[must_use]
    pub fn intersection(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    /// Returns the permissions in either set.
    #[must_use]
    pub fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Returns the permissions that release 0.2.0 has. Its clients reject other names in a field that they know.
    #[must_use]
    pub fn original(self) -> Self {
        Self(self.0 & (Permission::SubscribersTrace.bit() - 1))
    }

    /// Returns the permissions that [`Self::original`] leaves out.
    #[must_use]
    pub fn newer(self) -> Self {
        Self(self.0 & !self.original().0)
    }

    /// Iterates over the permissions in bit order.
    pub fn iter(self) -> impl Iterator<Item = Permission> {
        Permission::ALL.iter().copied().filter(move |p| self.contains(*p))
    }

    /// Parses a list of names; duplicates are allowed.
    ///
    /// # Errors
    /// The index and error of the first unknown name.
    pub fn parse<S: AsRef<str>>(names: &[S]) -> Result<Self, (usize, UnknownPermission)> {
        let parsed = names.iter().enumerate().map(|(i, n)| n.as_ref().parse().map_err(|e| (i, e)));
        parsed.collect()
    }

    /// Returns the permission names.
    #[must_use]
    pub fn names(self) -> Vec<String> {
        self.iter().map(|p| p.as_str().to_owned()).collect()
    }
}

impl FromIterator<Permission> for PermissionSet {
    fn from_iter<I: IntoIterator<Item = Permission>>(all: I) -> Self {
        Self(all.into_iter().fold(0, |bits, p| bits | p.bit()))
    }
}

impl Serialize for PermissionSet {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter().map(Permission::as_str))
    }
}

impl<'de> Deserialize<'de> for PermissionSet {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let names = Vec::<String>::deserialize(deserializer)?;
        // A newer node may have more permissions.
        Ok(names.iter().filter_map(|name| name.parse().ok()).collect())
    }
}

/// A predefined, read-only role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BuiltinRole {
    /// Name.
    pub name: &'static str,
    /// Description of the role.
    pub description: &'static str,
    /// Permissions that the role grants.
    pub permissions: PermissionSet,
    /// Whether `subscribers:write` is limited to disconnecting sessions and changing rates.
    pub customers_locked: bool,
}

/// Returns the permissions that `keep` accepts.
fn permissions_where(keep: impl Fn(Permission) -> bool) -> PermissionSet {
    Permission::ALL.iter().copied().filter(|permission| keep(*permission)).collect()
}

/// Whether a permission concerns users, settings or the configuration, which a viewer may not read.
fn is_private(permission: Permission) -> bool {
    matches!(permission.category(), "users" | "settings" | "backup")
}

/// Whether an engineer lacks this permission.
fn is_administrative(permission: Permission) -> bool {
    use Permission as P;
    matches!(
        permission,
        P::UsersWrite | P::SettingsWrite | P::UpdatesInstall | P::SystemReboot | P::HaManage
    )
}

/// Returns the built-in roles. `operator` is read-only, as in the product whose dialect defines it.
#[must_use]
pub fn builtin_roles() -> [BuiltinRole; 4] {
    [
        BuiltinRole {
            name: ApiRole::ADMIN,
            description: "Everything",
            permissions: PermissionSet::all(),
            customers_locked: false,
        },
        BuiltinRole {
            name: ApiRole::OPERATOR,
            description: "Reads everything, changes nothing",
            permissions: permissions_where(Permission::is_read),
            customers_locked: false,
        },
        BuiltinRole {
            name: ApiRole::VIEWER,
            description: "Reads everything except users, settings and the configuration",
            permissions: permissions_where(|p| p.is_read() && !is_private(p)),
            customers_locked: false,
        },
        BuiltinRole {
            name: ApiRole::ENGINEER,
            description: "Reads and changes everything except users, keys, login and host settings, updates, reboots and cluster membership",
            permissions: permissions_where(|p| !is_administrative(p)),
            customers_locked: false,
        },
    ]
}

/// Returns the help desk role. Unlike the built-in roles, a custom role of the same name overrides it, because some
/// installations already have one.
#[must_use]
pub fn support_role() -> BuiltinRole {
    use Permission as P;
    let granted = [
        P::DashboardView,
        P::ClusterRead,
        P::SubscribersRead,
        P::SubscribersWrite,
        P::SubscribersTrace,
        P::PolicyRead,
        P::NatRead,
    ];
    BuiltinRole {
        name: "support",
        description: "Finds subscribers, also by public address, traces their logins, disconnects them and changes their rates",
        permissions: granted.into_iter().collect(),
        customers_locked: true,
    }
}

/// Returns the built-in role with this name.
#[must_use]
pub fn builtin_role(name: &str) -> Option<BuiltinRole> {
    builtin_roles().into_iter().find(|role| role.name == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_bits_are_frozen() {
        let names = "dashboard:view rules:read rules:write nat:read nat:write vpn:read vpn:write \
            geoip:read geoip:write ids:read ids:write dns:read dns:write dhcp:read dhcp:write \
            aliases:read aliases:write interfaces:read interfaces:write connections:view logs:view \
            users:read users:write settings:read settings:write plugins:read plugins:write \
            updates:read updates:install backup:read backup:write system:reboot proxy:read \
            proxy:write multiwan:read multiwan:write ha:manage subscribers:read subscribers:write \
            qos:read qos:write radius:read radius:write webhooks:read webhooks:write cluster:read \
            cluster:write policy:read policy:write subscribers:trace subscribers:capture";
        let names: Vec<_> = names.split_whitespace().collect();
        assert_eq!(names.len(), 37 + 14);
        for (bit, name) in names.iter().enumerate() {
            let permission: Permission = name.parse().unwrap();
            assert_eq!(permission.bit(), 1 << bit, "{name}");
            assert_eq!(permission.to_string(), *name);
        }
        assert_eq!(Permission::ALL.len(), names.len());
        assert!("users:sell".parse::<Permission>().is_err());
    }

    #[test]
    fn a_set_is_a_list_of_names_in_json() {
        let set = PermissionSet::parse(&["qos:write", "dns:read", "dns:read"]).unwrap();
        let json = serde_json::to_string(&set).unwrap();
        assert_eq!(json, r#"["dns:read","qos:write"]"#);
        assert_eq!(serde_json::from_str::<PermissionSet>(&json).unwrap(), set);
        assert_eq!(serde_json::from_str::<PermissionSet>(r#"["x"]"#).unwrap(), PermissionSet::NONE);
        assert_eq!(PermissionSet::all().original().iter().count(), 49);
        assert_eq!(PermissionSet::parse(&["dns:read", "x"]).unwrap_err().0, 1);
        assert!(set.is_subset(PermissionSet::all()) && !PermissionSet::all().is_subset(set));
    }

    #[test]
    fn built_in_roles_match_their_descriptions() {
        use Permission as P;
        let rows: &[(&str, &[P], &[P])] = &[
            // role, allowed, denied
            ("admin", P::ALL, &[]),
            ("operator", &[P::UsersRead, P::SettingsRead, P::LogsView], &[P::SubscribersWrite]),
            ("viewer", &[P::SubscribersRead, P::ClusterRead], &[P::UsersRead, P::BackupRead]),
            ("engineer", &[P::SubscribersWrite, P::UsersRead], &[P::UsersWrite, P::HaManage]),
        ];
        for (name, allowed, denied) in rows {
            let role = builtin_role(name).unwrap().permissions;
            for p in *allowed {
                assert!(role.contains(*p), "{name} {p}");
            }
            for p in *denied {
                assert!(!role.contains(*p), "{name} {p}");
            }
        }
        assert!(builtin_role("operator").unwrap().permissions.iter().all(P::is_read));
        assert_eq!(builtin_role("root"), None);
    }
}
