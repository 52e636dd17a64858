//! Logins: plans and addresses from RADIUS, and what happens without an Access-Accept.

use super::{ANN, BOB, Billing, EVE, LATE, TIMEOUT, change, coa, curl, garden, mac, servers, user};
use crate::access::checks::{Checks, until};
use crate::access::clients::{RealClient, inside};
use crate::access::dhclient6::Dhclient6;
use crate::lab::cluster::user_name;
use crate::lab::netns::{ip_batch, run};
use crate::lab::subscribers::{Plan, Subscribers, mac_of};
use crate::lab::topology::{TARGET, TARGET6};
use anyhow::{Result, ensure};
use dataplane::boottime_now;
use serde_json::json;

/// A dual-stack client.
pub(super) struct DualStack(
    pub(super) RealClient,
    #[expect(dead_code, reason = "runs until dropped")] Dhclient6,
);

impl Billing {
    /// Brings up [`ANN`]'s IPv6, and [`BOB`].
    pub(super) async fn check_logins(&self, checks: &mut Checks) -> Result<(Dhclient6, DualStack)> {
        let (ann, bob) = (&self.site.client, self.connect(BOB)?);
        for client in [ann, &bob] {
            until("the client is online", TIMEOUT, || client.ping()).await?;
            // dhclient exits if it cannot bind to the link-local address.
            until("duplicate address detection is over", TIMEOUT, || {
                let usable =
                    run("ip", &["-n", &client.ns, "-6", "addr", "show", "acc", "-tentative"])?;
                ensure!(usable.contains("fe80::"), "no link-local address");
                Ok(())
            })
            .await?;
        }
        let (ann6, bob6) = (Dhclient6::start(&ann.ns)?, Dhclient6::start(&bob.ns)?);
        let nas = servers::ping_nas().map(|()| String::new());
        checks.note("nas", "the server knows only the NAS address, which answers pings", nas);
        let outside = async {
            let session = self
                .session(mac(BOB), "rates", |s| {
                    (s.rate_down_bps, s.rate_up_bps) == (40_000_000, 8_000_000)
                })
                .await?;
            let routes = run("ip", &["-n", &bob.ns, "route"])?;
            ensure!(
                routes.contains("default via 100.99.0.254") && routes.contains("100.99.0.0/24"),
                "{routes}"
            );
            until("the delegated prefix works", TIMEOUT, || bob6.ping().map(drop)).await?;
            ensure!(bob6.events().contains("2001:db8:7f00:100::/56"), "{}", bob6.events());
            for (source, target) in
                [("100.99.8.1", TARGET.to_string()), ("2001:db8:7f00:200::1", TARGET6.to_string())]
            {
                ip_batch(Some(&bob.ns), &format!("addr add {source} dev lo\n"))?;
                let routed =
                    inside(&bob.ns).args(["fping", "-q", "-S", source, &target]).status()?;
                // Otherwise it would be the source of later checks.
                ip_batch(Some(&bob.ns), &format!("addr flush dev lo to {source}\n"))?;
                ensure!(routed.success(), "no reply to the routed address {source}");
            }
            Ok(session.ip_address.to_string())
        };
        checks.note(
            "logins",
            "an address, gateway, route and prefix outside all pools work",
            outside.await,
        );
        let interim = until("an Interim-Update has the delegated prefix", TIMEOUT, || {
            let has = |record: &String| {
                [&*user(ANN), "Interim-Update", "Delegated-IPv6-Prefix", "ae1:0"]
                    .iter()
                    .all(|part| record.contains(part))
            };
            ensure!(self.servers.accounting()?.iter().any(has), "none yet");
            Ok(())
        });
        checks.note(
            "logins",
            "accounting follows a delegation at once",
            interim.await.map(|()| String::new()),
        );
        checks.note(
            "plans",
            "a plan changes by commit and by CoA, without a redial",
            self.plan_changes().await,
        );
        checks.note("plans", "a burst has its peak rate and ends", self.burst().await);
        checks.note("logins", "PPPoE gets a plan and the walled garden too", self.pppoe().await);
        Ok((ann6, DualStack(bob, bob6)))
    }

    async fn plan_changes(&self) -> Result<String> {
        let has_rate =
            async |bps| self.session(mac(ANN), "the plan's rate", |s| s.rate_down_bps == bps).await;
        let first = has_rate(100_000_000).await?.id;
        self.site.set("plans.gold.rate_down", json!("200M")).await?;
        has_rate(200_000_000).await?;
        change(&user(ANN), "Cisco-AVPair = \"ip:sub-qos-policy-out=basic\"")?;
        has_rate(10_000_000).await?;
        let refused =
            coa(&user(ANN), "Mikrotik-Group = \"none\", Mikrotik-Rate-Limit = \"1M/1M\"")?;
        ensure!(refused == "Invalid-Attribute-Value", "an unknown plan got {refused}");
        has_rate(10_000_000).await?;
        change(&user(ANN), "Filter-Id = \"gold\"")?;
        ensure!(has_rate(200_000_000).await?.id == first, "it is another session");
        Ok(String::new())
    }

    /// At 2 Mbit/s the page takes 6 s. With a burst of 20 Mbit/s for one second it takes 0.6 s, and the next two far longer.
    async fn burst(&self) -> Result<String> {
        change(&user(ANN), "Mikrotik-Rate-Limit = \"2M/2M 20M/20M 5M/5M 4/4\"")?;
        self.session(mac(ANN), "the rate", |s| s.rate_down_bps == 2_000_000).await?;
        let download = || {
            let started = boottime_now();
            let is_done = curl(&self.site.client.ns, &format!("http://{TARGET}/big")).is_ok();
            (is_done, boottime_now().since(started).as_millis())
        };
        let (first, second) = tokio::task::block_in_place(|| (download(), download()));
        change(&user(ANN), "Mikrotik-Group = \"gold\"")?;
        ensure!(
            first.0 && first.1 >= 400 && first.1 + second.1 >= 2500,
            "the downloads took {first:?} and {second:?}"
        );
        Ok(format!("{} ms, then {} ms", first.1, second.1))
    }

    /// The second subscriber is unknown to the server.
    async fn pppoe(&self) -> Result<String> {
        let subscribers = Subscribers::start(Plan::light(2, 0))?;
        subscribers.connect_all();
        subscribers.probe(true);
        self.session(mac_of(0), "the plan", |s| {
            s.plan.as_deref() == Some("gold") && s.ip_address.octets()[1] == 99
        })
        .await?;
        let rejected = self
            .session(mac_of(1), "the walled garden", |s| s.restricted.as_deref() == Some("reject"))
            .await?;
        ensure!(
            rejected.username == format!("unauthenticated:{}", user_name(1)),
            "it is {}",
            rejected.username
        );
        let since = boottime_now();
        until("only the accepted subscriber gets replies", TIMEOUT, || {
            let silent = subscribers.silent(since);
            ensure!(silent == [1], "no replies for {silent:?}");
            Ok(())
        })
        .await?;
        Ok(String::new())
    }

    /// Checks `radius.on_reject` and `radius.on_timeout`.
    pub(super) async fn check_without_accept(&mut self, checks: &mut Checks) -> Result<()> {
        let eve = self.connect(EVE)?;
        let rejected = async {
            self.session(mac(EVE), "the walled garden", |s| {
                s.restricted.as_deref() == Some("reject")
            })
            .await?;
            garden::is_restricted(&eve.ns, &TARGET.to_string()).await
        };
        checks.note("logins", "a rejected client gets the walled garden", rejected.await);

        let before = self.session(mac(ANN), "a session", |_| true).await?;
        self.site.client.release()?;
        self.servers.radius.stop()?;
        // A DHCPv6 lease would keep the session.
        self.site.cluster.request(async |c| c.disconnect(before.id).await).await?;
        self.fail_over().await?;
        self.site.client.renew()?;
        let mut late = self.connect(LATE)?;
        let admitted = async {
            self.session(mac(LATE), "the plan for timeouts", |s| {
                s.plan.as_deref() == Some("basic")
            })
            .await?;
            self.session(mac(ANN), "the last reply", |s| {
                s.id != before.id && s.plan == before.plan
            })
            .await?;
            until("the new client is online", TIMEOUT, || late.ping()).await.map(|()| String::new())
        };
        checks.note(
            "logins",
            "without a server, clients get their last reply or a plan, also after a failover",
            admitted.await,
        );
        self.servers.resume_radius().await?;
        let first = self.session(mac(LATE), "a session", |_| true).await?.id;
        // The provisional result is cached for a while.
        let asked_again =
            crate::lab::cluster::eventually("the server is asked again", 3 * TIMEOUT, || {
                let renewed = late.renew();
                async {
                    renewed?;
                    let session = self.session(mac(LATE), "a session", |_| true).await?;
                    ensure!(
                        session.plan.is_none() && session.id == first,
                        "it has plan {:?}",
                        session.plan
                    );
                    Ok(String::new())
                }
            });
        checks.note(
            "logins",
            "a provisional client gets the server's answer at its next renewal",
            asked_again.await,
        );
        Ok(())
    }
}
