//! Jobs of an engineer: setting up each kind of object in its form.

use super::{Site, with_markup};
use crate::access::checks::Checks;
use crate::lab::cluster::GROUP;
use crate::lab::freeradius::FreeRadius;
use anyhow::{Result, ensure};
use serde_json::{Value, json};
use std::fs;
use std::path::Path;

const RADIUS_SECRET: &str = "shared-in-the-lab";
const RADIUS_SITE: &str = "server lab {
	listen {
		type = auth
		ipaddr = 10.255.0.254
		port = 1812
	}
	authorize {
		update reply {
			&Message-Authenticator := 0x00
		}
		chap
		files
		pap
	}
	authenticate {
		Auth-Type PAP {
			pap
		}
		Auth-Type CHAP {
			chap
		}
	}
}
";

/// A form, what is entered in it, and the result.
pub(super) struct Job {
    /// The menu entry and the links that lead to the form.
    pub(super) links: &'static [&'static str],
    fields: &'static [(&'static str, &'static str)],
    /// The label of a field, a value that must be refused there, and the right one.
    mistake: (&'static str, &'static str, &'static str),
    /// A JSON pointer into the configuration, and the text that it must have afterwards.
    result: (&'static str, &'static str),
}

pub(super) const JOBS: [Job; 10] = [
    Job {
        links: &["Plans", "Add plan"],
        fields: &[("Name", "fibre"), ("Upload rate", "20M")],
        mistake: ("Download rate", "fast", "100M"),
        result: ("/plans/fibre", "100"),
    },
    Job {
        links: &["Pools", "Add pool"],
        // The lab's pools differ in CGNAT, and one has IPv6, so the form cannot inherit those.
        fields: &[
            ("Name", "business"),
            ("Group", GROUP),
            ("Service", "PPPoE"),
            ("Public addresses for CGNAT", "none"),
            ("IPv6 prefix", "none"),
        ],
        mistake: ("Network or range", "100.70.1.0/22", "100.70.0.0/22"),
        result: ("/pools/business/range", "100.70.0.2-100.70.3.254"),
    },
    Job {
        links: &["Pools", "Add pool", "form with all settings"],
        fields: &[
            ("Name", "shops"),
            ("Group", GROUP),
            ("Service", "pppoe"),
            ("Range", "100.71.0.2-100.71.0.254"),
            ("Prefix length", "24"),
        ],
        mistake: ("Gateway", "100.71.0.9", "100.71.0.1"),
        result: ("/pools/shops/gateway", "100.71.0.1"),
    },
    Job {
        links: &["Groups", "Add group"],
        fields: &[
            ("Name", "spare"),
            ("AC-Name", "spare"),
            ("Core address", "192.0.2.9/24"),
            ("pppoe", ""),
        ],
        mistake: ("VRID", "300", "99"),
        result: ("/groups/spare/vrid", "99"),
    },
    Job {
        links: &["RADIUS", "Add RADIUS server"],
        // The lab's server does no accounting, and logins go to it only after the test login.
        fields: &[
            ("Name", "main"),
            ("Secret", RADIUS_SECRET),
            ("PPPoE logins", "Local customers only"),
            ("Send requests from", "Each data node's own address"),
            ("Send accounting", ""),
            ("Accept CoA", ""),
        ],
        mistake: ("Address", "10.255.0", "10.255.0.254:1812"),
        result: ("/radius/authentication/servers/main/address", "10.255.0.254"),
    },
    Job {
        links: &["BGP", "Add BGP neighbour"],
        fields: &[("Name", "core1"), ("Address", "192.0.2.254")],
        mistake: ("AS number", "0", "65000"),
        result: ("/bgp/neighbors/core1/asn", "65000"),
    },
    Job {
        links: &["OSPF"],
        fields: &[],
        mistake: ("Area", "backbone", "0.0.0.7"),
        result: ("/ospf/area", "0.0.0.7"),
    },
    Job {
        links: &["Walled garden"],
        fields: &[("URL", "https://pay.example.net/")],
        mistake: ("Allowed", "192.0.2.80\n192.0.2.300", "192.0.2.80"),
        result: ("/walled_garden/allowed", "192.0.2.80"),
    },
    Job {
        links: &["Firewall", "Add a firewall rule"],
        fields: &[("Protocol", "TCP"), ("Action", "Drop")],
        mistake: ("Destination port", "70000", "2525"),
        result: ("/firewall/rules", "2525"),
    },
    Job {
        links: &["Firewall", "Add a port forward"],
        fields: &[("Protocol", "TCP"), ("Destination port", "8080"), ("Interface", "core")],
        mistake: ("Translation address", "100.64.7", "100.64.7.7"),
        result: ("/firewall/nat", "100.64.7.7"),
    },
];

/// Starts a RADIUS server that knows one user, whose reply has markup.
pub(super) fn start_radius() -> Result<FreeRadius> {
    FreeRadius::start(|dir: &Path| {
        fs::write(dir.join("sites-enabled/lab"), RADIUS_SITE)?;
        let client =
            format!("client nodes {{\n\tipaddr = 10.255.0.0/24\n\tsecret = {RADIUS_SECRET}\n}}\n");
        fs::write(dir.join("clients.conf"), client)?;
        let user = "tester Cleartext-Password := \"right\"\n\tReply-Message = \"<img src=x>\"\n";
        Ok(fs::write(dir.join("mods-config/files/authorize"), user)?)
    })
}

impl Site {
    /// Does all [`JOBS`], and records the results.
    pub(super) async fn uses_forms(&self, checks: &mut Checks) {
        for job in &JOBS {
            let name =
                format!("{}: an error is shown at its field, then saved", job.links.join(", "));
            checks.note("engineer", &name, self.uses_form(job).await);
        }
        checks.note("engineer", "the pools show their use", self.sees_pools().await);
        let added = self.adds_server_for_everything().await;
        checks.note("engineer", "one form sets up authentication, accounting and CoA", added);
        checks.note("engineer", "a group is deleted", self.deletes_group().await);
        checks.note("engineer", "test logins at FreeRADIUS", self.tests_radius().await);
    }

    pub(super) async fn follow_all(&self, links: &[&str]) -> Result<()> {
        for link in links {
            self.browser.follow(link).await?;
        }
        Ok(())
    }

    async fn configuration(&self) -> Result<Value> {
        Ok(self.lab.cluster.request(async |c| c.config().await).await?.config)
    }

    async fn uses_form(&self, job: &Job) -> Result<String> {
        let (browser, (label, wrong, right)) = (&self.browser, job.mistake);
        self.follow_all(job.links).await?;
        let before = self.configuration().await?;
        browser.submit(&[job.fields, &[(label, wrong)]].concat()).await?;
        let error = browser.field_error(label).await?;
        ensure!(self.configuration().await? == before, "the refused form changed something");
        // A page never contains a secret, so it is entered again.
        let secrets = job.fields.iter().copied().filter(|(label, _)| *label == "Secret");
        browser.submit(&secrets.chain([(label, right)]).collect::<Vec<_>>()).await?;
        // The firewall has forms of its own.
        if job.links[0] != "Firewall" {
            self.accept_warnings().await?;
        }
        let (pointer, want) = job.result;
        browser
            .until("the change is committed", async |_| {
                let got = self.configuration().await?.pointer(pointer).map(Value::to_string);
                ensure!(got.as_ref().is_some_and(|got| got.contains(want)), "{pointer} is {got:?}");
                Ok(())
            })
            .await?;
        Ok(error)
    }

    /// Waits until a form is saved, and presses its button again if it shows warnings first.
    async fn accept_warnings(&self) -> Result<()> {
        let has_warnings = self.browser.until("the form is saved, or warns", async |browser| {
            let text = browser.page_text().await?;
            let has_warnings = text.contains("Nothing has changed yet.");
            ensure!(has_warnings || text.contains("Saved."), "{text}");
            Ok(has_warnings)
        });
        if has_warnings.await? {
            self.browser.press("Save").await?;
        }
        self.browser.wait_for_text("Saved.").await
    }

    /// Checks the row of the pool that a job has added, and the CGNAT of the lab's own pool.
    async fn sees_pools(&self) -> Result<String> {
        self.browser.follow("Pools").await?;
        self.browser.wait_for_text("business Default, choice").await?;
        self.browser.wait_for_text("100.70.0.2-100.70.3.254 0 of 1 021").await?;
        self.browser.wait_for_text("port blocks").await?;
        Ok(String::new())
    }

    /// Adds a second RADIUS server for all three purposes, and removes it again.
    async fn adds_server_for_everything(&self) -> Result<String> {
        self.follow_all(&["RADIUS", "Add RADIUS server"]).await?;
        let fields = [
            ("Address", "10.255.0.254:1645"),
            ("Secret", RADIUS_SECRET),
            ("Send accounting", ""),
            ("Accept CoA", ""),
        ];
        self.browser.submit(&fields).await?;
        let row = "radius1 10.255.0.254:1645 Details 10.255.0.254:1646 Details 10.255.0.254";
        self.browser.wait_for_text(row).await?;
        self.browser.follow("radius1").await?;
        self.browser.press("Delete").await?;
        self.browser.accept_dialog().await?;
        self.browser.wait_for_text("Saved.").await?;
        let left = self.configuration().await?["radius"].to_string();
        ensure!(!left.contains("radius1"), "it is still in {left}");
        Ok(String::new())
    }

    async fn deletes_group(&self) -> Result<String> {
        self.follow_all(&["Groups", "spare"]).await?;
        self.browser.press("Delete").await?;
        self.browser.accept_dialog().await?;
        self.browser.wait_for_text("Saved.").await?;
        ensure!(self.configuration().await?["groups"]["spare"] == json!(null), "it still exists");
        Ok(String::new())
    }

    /// Logs in at the RADIUS server from its page.
    pub(super) async fn test_login(&self, username: &str, password: &str) -> Result<()> {
        self.browser.follow("RADIUS").await?;
        self.browser.fill("Username", username).await?;
        self.browser.fill("Password", password).await?;
        self.browser.press("Test").await
    }

    /// Tries a wrong and the right password, then turns RADIUS logins on.
    async fn tests_radius(&self) -> Result<String> {
        self.test_login(&with_markup("tester"), "wrong").await?;
        self.browser.wait_for_text("The server rejected the login").await?;
        self.test_login("tester", "right").await?;
        self.browser.wait_for_text("The server accepted the login").await?;
        self.browser.wait_for_text("User-Password = ***").await?;
        self.browser.submit(&[("Login", "local-then-radius")]).await?;
        self.accept_warnings().await?;
        Ok(String::new())
    }
}
