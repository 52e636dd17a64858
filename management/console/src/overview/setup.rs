//! The steps that a new cluster still needs before its first subscriber is online.

use crate::client::User;
use api::types::config::{ConfigView, LoginOrder};
use api::types::local_user::LocalUserList;
use api::types::past::PastList;
use api::types::{ClusterStatus, Configuration, SubscriberTotals};
use askama::Template;

struct Step {
    is_done: bool,
    title: &'static str,
    link: &'static str,
    advice: &'static str,
}

/// Has no steps once a subscriber has been online, or if the user may not read the configuration.
#[derive(Default, Template)]
#[template(path = "overview/setup.html")]
pub(super) struct Setup {
    steps: Vec<Step>,
}

impl Setup {
    pub(super) async fn of(user: &User, status: &ClusterStatus, totals: &SubscriberTotals) -> Self {
        if totals.total > 0 {
            return Self::default();
        }
        let (config, customers, past) = tokio::join!(
            user.get::<ConfigView>("/api/v1/system/config?consistency=local"),
            user.get::<LocalUserList>("/api/v1/subscribers/users?limit=1&consistency=local"),
            user.get::<PastList>("/api/v1/subscribers/past?since=1&limit=1&consistency=local"),
        );
        let (Ok(config), false) = (config, past.is_ok_and(|past| !past.sessions.is_empty())) else {
            return Self::default();
        };
        let config = Configuration::parse_lenient(config.config).0;
        Self::new(status, &config, customers.is_ok_and(|list| list.count > 0))
    }

    fn new(status: &ClusterStatus, config: &Configuration, has_customers: bool) -> Self {
        let step = |is_done, title, link, advice| Step { is_done, title, link, advice };
        let steps = vec![
            step(
                !config.groups.is_empty(),
                "Add a redundancy group",
                "/settings?at=groups&new=true",
                "Give it the name that the access ports have in each node's bngd.toml.",
            ),
            step(
                status.groups.iter().any(crate::verdict::is_served),
                "Bring a node into service",
                "/cluster",
                "The Cluster page says why a node cannot be active for the group.",
            ),
            step(
                !config.pools.is_empty(),
                "Add an address pool",
                "/settings?at=pools&new=true",
                "Subscribers get their addresses from it. Route its network to the group's core address.",
            ),
            step(
                has_customers || config.radius.login != LoginOrder::Local,
                "Add a customer",
                "/subscribers/customers/new",
                "PPPoE needs customers, which you can also import, or else a RADIUS server. DHCP admits every client by default.",
            ),
            step(
                status.nodes.len() >= 3,
                "Join a standby node and a witness",
                "/cluster",
                "Run bngctl cluster join on each. One node works without them, but cannot fail over.",
            ),
            step(
                false,
                "Connect the first subscriber",
                "/subscribers/refused",
                "If its login fails, the list of refused logins has the reason.",
            ),
        ];
        Self { steps }
    }
}
