//! GeoIP checks: a firewall rule on a country, and the log of blocked packets.

use super::{Site, TIMEOUT};
use crate::access::checks::{Checks, until};
use crate::lab::cluster::eventually;
use crate::lab::netns::run;
use crate::lab::topology::{TARGET, WORK_DIR};
use anyhow::{Result, ensure};
use serde_json::json;
use std::fs;
use std::net::Ipv4Addr;

/// Sample database with [`TARGET`] in NZ and other addresses in IS.
const FILE: &[u8] = include_bytes!("../../../../gateway/src/kernel/geoip/sample.mmdb");

/// Returns the database with the two countries swapped.
fn swapped() -> Vec<u8> {
    // In MMDB, 0x42 starts a two-byte string.
    let [nz, is] = [b"\x42NZ", b"\x42IS"];
    let mut file = FILE.to_vec();
    for (at, bytes) in FILE.windows(3).enumerate() {
        if let Some((_, other)) = [(nz, is), (is, nz)].iter().find(|(one, _)| *one == bytes) {
            file[at..at + 3].copy_from_slice(*other);
        }
    }
    file
}

/// Waits until a ping from the target to `subscriber` succeeds or fails, as `want` requires.
async fn reaches(subscriber: Ipv4Addr, want: bool) -> Result<String> {
    let (from, to) = (TARGET.to_string(), subscriber.to_string());
    let ping =
        ["--net=/run/netns/tdm-core", "fping", "-q", "-r", "0", "-t", "300", "-S", &from, &to];
    until("the rule has the expected effect", TIMEOUT, || {
        ensure!(run("nsenter", &ping).is_ok() == want, "answered: {}", !want);
        Ok(())
    })
    .await?;
    Ok(String::new())
}

impl Site {
    pub(super) async fn check_geoip(&self, checks: &mut Checks) {
        let file = format!("{WORK_DIR}/countries.mmdb");
        let blocked = self.blocks_country(&file).await;
        let subscriber = blocked.as_ref().ok().copied().unwrap_or(Ipv4Addr::LOCALHOST);
        checks.note(
            "geoip",
            "inbound traffic from a country is blocked, outbound still works",
            blocked.map(|_| String::new()),
        );
        let listed = eventually("the packet is listed", TIMEOUT, || async {
            let all = self.cluster.request(async |c| c.logged_packets(1).await).await?.packets;
            let shown = all.first().map(|p| {
                format!(
                    "{} {} {} {} {} {}",
                    p.rule, p.action, p.interface, p.protocol, p.src_addr, p.dst_addr
                )
            });
            ensure!(shown == Some(format!("nz block core icmp {TARGET} {subscriber}")), "{all:?}");
            Ok(String::new())
        });
        checks.note("blocked", "the blocked packet is logged", listed.await);
        let reloaded = async {
            fs::write(format!("{file}.new"), swapped())?;
            fs::rename(format!("{file}.new"), &file)?;
            reaches(subscriber, true).await
        };
        checks.note("geoip", "a replaced database is reloaded", reloaded.await);
    }

    async fn blocks_country(&self, file: &str) -> Result<Ipv4Addr> {
        fs::write(file, FILE)?;
        let subscriber = self.address_of(&self.client).await?;
        reaches(subscriber, true).await?;
        let rule = json!({ "action": "block", "interface": "core", "direction": "in", "src_addr": "country:nz" });
        self.set(
            "firewall",
            json!({ "countries_file": file, "block_logging": true, "rules": { "nz": rule } }),
        )
        .await?;
        reaches(subscriber, false).await?;
        self.client.ping()?;
        Ok(subscriber)
    }
}
