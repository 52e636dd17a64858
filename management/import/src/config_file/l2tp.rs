//! The settings of an L2TP network server.

use super::pools::range;
use super::site::Reason::{Access, Other};
use super::site::{Origin, Reason, Site, parse};
use crate::syntax::is_masked;
use api::types::Configuration;
use api::types::config::L2tpConfig;
use ipnet::{Ipv4Net, Ipv4Subnets};
use serde_json::{Value, json};

/// The service name by which LACs select a pool that PPPoE does not use.
pub(super) const SERVICE_NAME: &str = "l2tp";
pub(super) const OLD_ENDPOINT: Reason =
    Other("the address belongs to the old gateway: see `l2tp.address`");
const NAME_PREFIX: &str = "import-";

/// A network from which LACs may connect.
struct Lac {
    origin: Origin,
    network: Ipv4Net,
    /// It replaces the server's secret.
    secret: Option<String>,
}

#[derive(Default)]
pub(super) struct Lns {
    pub(super) secret: Option<(Origin, String)>,
    /// Its default pool, if the file also has a PPPoE server with another.
    pub(super) own_pool: Option<String>,
    lacs: Vec<Lac>,
    mtu: Option<(Origin, u16)>,
}

impl Lns {
    /// Allows the LACs of an address, a range or a network.
    pub(super) fn allow(&mut self, origin: &Origin, text: &str) -> Result<(), Reason> {
        self.allow_with_secret(origin, text, None)
    }

    /// Like [`Self::allow`], for LACs that may have a secret of their own.
    pub(super) fn allow_with_secret(
        &mut self,
        origin: &Origin,
        text: &str,
        secret: Option<&str>,
    ) -> Result<(), Reason> {
        let networks = match parse::<Ipv4Net>(text) {
            Ok(network) => vec![network.trunc()],
            Err(_) => {
                let range = range(text)?;
                Ipv4Subnets::new(range.first, range.last, 0).collect()
            }
        };
        if self.lacs.len() + networks.len() > L2tpConfig::LACS_MAX {
            return Err(Access("is beyond the limit of 256 LACs"));
        }
        for network in networks {
            self.lacs.push(Lac {
                origin: origin.clone(),
                network,
                secret: secret.map(str::to_owned),
            });
        }
        Ok(())
    }

    pub(super) fn allow_all(&mut self, origin: &Origin) {
        self.lacs = vec![Lac { origin: origin.clone(), network: Ipv4Net::default(), secret: None }];
    }

    /// Adds an MTU or MRU. The lowest applies.
    pub(super) fn mtu(&mut self, origin: &Origin, text: &str) -> Result<(), Reason> {
        let bytes = parse(text)?;
        if self.mtu.as_ref().is_none_or(|(_, lowest)| bytes < *lowest) {
            self.mtu = Some((origin.clone(), bytes));
        }
        Ok(())
    }

    fn add_lacs(&self, site: &mut Site) {
        if let Some((origin, secret)) = &self.secret {
            // Without their secret, the LACs would be admitted unchecked.
            if is_masked(secret) {
                site.skip(origin, Access("is hidden or empty, so no LAC is taken"));
                return;
            }
            if self.lacs.is_empty() {
                site.skip(origin, Access("no LAC is allowed to use it"));
            }
        }

        for Lac { origin, network, secret } in &self.lacs {
            let secret = secret.as_ref().or(self.secret.as_ref().map(|(_, secret)| secret));
            if network.prefix_len() == 0 {
                if secret.is_none() {
                    site.skip(
                        origin,
                        Access("allows every LAC without a secret: list yours in `l2tp.lacs`"),
                    );
                    continue;
                }
                site.note_access("Every host that has the secret may open L2TP tunnels. Narrow the address under `l2tp.lacs`.");
            }
            let mut lac = json!({ "address": network.trunc().to_string() });
            if let Some(secret) = secret {
                lac["secret"] = json!(secret);
            }
            if self.own_pool.is_some() {
                lac["service_name"] = json!(SERVICE_NAME);
            }
            let name = format!("{NAME_PREFIX}{network}").replace(['.', '/'], "-");
            site.set(origin, &["l2tp", "lacs", &name], lac);
        }
    }

    pub(super) fn finish(self, site: &mut Site, group: &str, candidate: &Configuration) {
        self.add_lacs(site);
        if let Some((origin, bytes)) = &self.mtu {
            site.set(origin, &["l2tp", "mtu"], bytes);
        }
        if candidate.l2tp.address.is_none() {
            site.require(&["l2tp", "group"], group);
            site.note_access("L2TP stays disabled until you set `l2tp.address`. To keep the old gateway's address, remove it there first.");
        }
        site.note("L2TP and PPPoE share their customers, RADIUS servers and PPP settings. Tunnels are not encrypted.");
    }
}

/// Deletes the LACs that an earlier import has added and this file does not have.
pub(super) fn remove_earlier(site: &mut Site, candidate: &Configuration) {
    for name in candidate.l2tp.lacs.keys().filter(|name| name.starts_with(NAME_PREFIX)) {
        if !site.has(&["l2tp", "lacs", name]) {
            site.require(&["l2tp", "lacs", name], Value::Null);
        }
    }
}
