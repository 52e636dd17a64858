//! An engineer's import of another gateway's configuration.

use super::{Site, with_markup};
use crate::lab::topology::WORK_DIR;
use anyhow::{Result, ensure};
use ether::Udp4;
use radius::{Attributes, Code, Packet, attr};
use std::net::Ipv4Addr;
use std::path::Path;

impl Site {
    /// Opens the import page and shows the preview of a RouterOS export.
    pub(super) async fn previews_conversion(&self) -> Result<()> {
        let service = with_markup("dsl").replace('"', "\\\"");
        let export = format!(
            "/ppp profile\nadd name=imported rate-limit=20M/100M\n/interface pppoe-server server\n\
             add disabled=no service-name=\"{service}\"\n/queue simple\nadd target=192.0.2.1\n\
             /ip hotspot\nadd interface=lan\n"
        );
        let file = Path::new(WORK_DIR).join("export.rsc");
        std::fs::write(&file, export)?;
        self.follow_all(&["Settings", "Import a configuration"]).await?;
        self.browser.upload("Configuration file", &file).await?;
        self.browser.wait_for_text("queues are not converted").await
    }

    /// Opens the rehearsal page, and shows the result for a login whose reply has an unknown filter.
    pub(super) async fn rehearses(&self) -> Result<()> {
        let gateway = Ipv4Addr::new(192, 0, 2, 1);
        let server = Ipv4Addr::new(192, 0, 2, 10);
        // The header of a pcap file with raw IP packets.
        let mut capture =
            [0xa1b2_c3d4, 0x0004_0002, 0, 0, 65_535, 101].map(u32::to_le_bytes).concat();
        for (code, attribute, src, dst) in [
            (Code::AccessRequest, attr::USER_NAME, gateway, server),
            (Code::AccessAccept, attr::FILTER_ID, server, gateway),
        ] {
            let mut attributes = Attributes::default();
            attributes.push(attribute, &with_markup("ann").into_bytes());
            let payload = &Packet { code, id: 1, authenticator: [1; 16], attributes }.encode()?;
            let packet = Udp4 { src, dst, src_port: 1812, dst_port: 1812, ttl: 64, payload }.emit();
            let length = u32::try_from(packet.len())?;
            capture.extend([0, 0, length, length].map(u32::to_le_bytes).concat());
            capture.extend(packet);
        }
        let file = Path::new(WORK_DIR).join("radius.pcap");
        std::fs::write(&file, capture)?;
        self.follow_all(&["Settings", "Rehearse RADIUS"]).await?;
        self.browser.upload("Capture", &file).await?;
        self.browser.wait_for_text("The rehearsal has found problems").await
    }

    /// Adds the export to the candidate, and discards that.
    pub(super) async fn converts(&self) -> Result<String> {
        let pending = async || self.lab.cluster.request(async |c| c.config_compare().await).await;
        self.previews_conversion().await?;
        ensure!(pending().await?.count == 0, "the preview changed the candidate");
        self.browser.wait_for_text("open or shut access").await?;
        self.browser.tick("Import without these settings about access").await?;
        self.browser.press("Add to the candidate").await?;
        self.browser.wait_for_text("Review and commit").await?;
        self.browser.follow("Review and commit").await?;
        self.browser.wait_for_text("plans.imported.rate_down").await?;
        self.browser.press("Discard changes").await?;
        self.browser.accept_dialog().await?;
        self.browser.wait_for_text("No pending changes").await?;
        Ok(String::new())
    }
}
