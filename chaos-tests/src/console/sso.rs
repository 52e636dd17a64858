//! Single sign-on in the browser, with npm's `oidc-provider` on the management network.

use super::{NAME, Site, commit};
use crate::access::checks::Checks;
use anyhow::{Context as _, Result, ensure};
use model::{ClusterId, NodeId};
use raft_store::ClusterCa;
use serde_json::json;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Stdio;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;

const HOST: Ipv4Addr = Ipv4Addr::new(10, 255, 0, 254);
const SECRET: &str = "the secret of the lab's client";

impl Site {
    /// Logs in at the provider, and waits for `text` on the page that follows.
    async fn signs_on(&self, account: &str, text: &str) -> Result<String> {
        self.browser.open(&format!("https://{NAME}:8443/login?next=/people")).await?;
        self.browser.follow("Log in with Staff").await?;
        self.browser.fill("Account", account).await?;
        self.browser.press("Continue").await?;
        self.browser.wait_for_text(text).await.map(|()| String::new())
    }

    pub(super) async fn check_sso(&self, checks: &mut Checks, dir: &Path) -> Result<()> {
        let (name, issuer) = (ClusterId("oidc".into()), format!("https://{HOST}:9443"));
        let ca = ClusterCa::generate(&name)?;
        let own = ca.issue(NodeId(1), &name, &[HOST.into()])?;
        let redirect = format!("https://{NAME}:8443/login/sso");
        let settings = json!({ "issuer": issuer, "redirect": redirect, "secret": SECRET, "pem": own.cert_pem + own.key_pem.expose() });
        let mut node = Command::new("node");
        node.args(["--input-type=module", "-e", include_str!("sso.js")])
            .env("SETTINGS", settings.to_string())
            .current_dir(dir);
        let mut provider =
            node.stdout(Stdio::piped()).stderr(Stdio::null()).kill_on_drop(true).spawn()?;
        let mut lines = BufReader::new(provider.stdout.take().context("no output")?).lines();
        while lines.next_line().await?.context("oidc-provider has ended")? != "listening" {}

        let roles = json!([{ "value": "noc", "role": "operator" }]);
        let staff = json!({ "issuer": issuer, "client_id": "bng", "client_secret": SECRET, "ca_certificate": ca.cert_pem, "roles": roles });
        commit(&self.lab, "sso", [("oauth.providers.Staff", staff)]).await?;
        checks.note(
            "login",
            "single sign-on refuses a user without a role",
            self.signs_on("bob", "You have no role here").await,
        );
        checks.note(
            "login",
            "single sign-on cannot take a local user's name",
            self.signs_on("admin", "belongs to another account").await,
        );
        let admitted = async {
            self.signs_on("ann", "Connected to ").await?;
            ensure!(
                self.browser.run("return location.pathname", &json!([])).await? == "/people",
                "another page is open"
            );
            let users = self.lab.cluster.request(async |c| c.users().await).await?.users;
            let ann = users
                .iter()
                .find(|user| user.username == "ann")
                .context("there is no such user")?;
            ensure!((ann.role.as_str(), &*ann.auth_provider) == ("operator", "Staff"), "{ann:?}");
            self.browser.press("Log out").await.map(|()| String::new())
        };
        checks.note("login", "single sign-on with PKCE gives the group's role", admitted.await);
        Ok(())
    }
}
