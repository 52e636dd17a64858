//! Where addresses are, by a file in MaxMind's format that each node has for itself, and that another program keeps up to date.

use crate::clock;
use crate::resync::{RECHECK_TIMEOUT, Recheck};
use crate::settings::running;
use maxminddb::{LookupResult, Reader, WithinOptions, path};
use model::firewall::{Country, Firewall, IpNet, NamedSet};
use raft_store::Store;
use std::collections::BTreeMap;
use std::fs;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};
use tracing::{info, warn};

/// Time between two looks at a file that is in use.
const LOOK: Duration = Duration::from_secs(5);
/// The largest file, in octets: those with cities have some 100 MB.
const OCTETS_MAX: u64 = 512 << 20;
/// The most networks in one: a damaged tree may have no end.
const NETWORKS_MAX: usize = 50_000_000;

/// A file as it was read.
pub struct Countries {
    reader: Reader<Vec<u8>>,
    networks: BTreeMap<Country, Vec<IpNet>>,
}

/// What an entry says: where the addresses are used, else where their holder is.
fn country(entry: &LookupResult<'_, Vec<u8>>) -> Option<Country> {
    let code = |of| entry.decode_path::<&str>(&path![of, "iso_code"]).ok().flatten();
    code("country").or_else(|| code("registered_country")).and_then(Country::read)
}

fn network(entry: &LookupResult<'_, Vec<u8>>) -> Option<IpNet> {
    let network = entry.network().ok()?;
    IpNet::new(network.ip(), network.prefix()).ok()
}

impl Countries {
    fn read(octets: Vec<u8>) -> Result<Self, String> {
        let damaged = |error| format!("it is not in MaxMind's format, or damaged ({error})");
        let reader = Reader::from_source(octets).map_err(damaged)?;
        let mut networks = BTreeMap::<Country, Vec<IpNet>>::new();
        // Many networks share an entry.
        let mut entries = BTreeMap::new();
        for (n, entry) in reader.networks(WithinOptions::default()).map_err(damaged)?.enumerate() {
            if n == NETWORKS_MAX {
                return Err(format!("it has more than {NETWORKS_MAX} networks"));
            }
            let entry = entry.map_err(damaged)?;
            let country = *entries.entry(entry.offset()).or_insert_with(|| country(&entry));
            if let Some((country, network)) = country.zip(network(&entry)) {
                networks.entry(country).or_default().push(network);
            }
        }
        if networks.is_empty() {
            return Err("it names no country: is it one of networks' owners?".to_owned());
        }
        networks.values_mut().for_each(|all| *all = IpNet::aggregate(all));
        Ok(Self { reader, networks })
    }

    /// The country of an address, and the network around it that is there as well.
    #[must_use]
    pub fn look_up(&self, address: IpAddr) -> Option<(Country, IpNet)> {
        let entry = self.reader.lookup(address.to_canonical()).ok()?;
        country(&entry).zip(network(&entry))
    }

    /// When the file was made, in seconds since 1970.
    #[must_use]
    pub fn built_at(&self) -> u64 {
        self.reader.metadata().build_epoch
    }

    /// Whether it has any network there.
    #[must_use]
    pub fn knows(&self, country: Country) -> bool {
        self.networks.contains_key(&country)
    }
}

/// What tells that a file is another one.
type Stamp = Option<(SystemTime, u64)>;

/// What has come of a file.
#[derive(Clone, Default)]
struct Known {
    stamp: Stamp,
    /// The last one that could be read.
    good: Option<Arc<Countries>>,
    /// Why the present one cannot.
    trouble: Option<String>,
}

/// By path. Reading takes a second or so: a commit does it beforehand, and [`watch`] when the file changes.
fn known() -> MutexGuard<'static, BTreeMap<String, Known>> {
    static KNOWN: Mutex<BTreeMap<String, Known>> = Mutex::new(BTreeMap::new());
    KNOWN.lock().unwrap_or_else(PoisonError::into_inner)
}

fn read(file: &str) -> Result<Countries, String> {
    let about = fs::metadata(file).map_err(|error| error.to_string())?;
    if !about.is_file() || about.len() > OCTETS_MAX {
        return Err(format!("it is no plain file of at most {} MiB", OCTETS_MAX >> 20));
    }
    Countries::read(fs::read(file).map_err(|error| error.to_string())?)
}

/// Reads a file unless it is known as it is.
async fn refresh(file: &str) -> Known {
    /// Those who ask at once share one reading.
    static READING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    let _reading = READING.lock().await;
    let stamp = fs::metadata(file).and_then(|about| Ok((about.modified()?, about.len()))).ok();
    let before = known().get(file).cloned().unwrap_or_default();
    if before.stamp == stamp && before.good.is_some() && before.trouble.is_none() {
        return before;
    }
    let path = file.to_owned();
    let read = tokio::task::spawn_blocking(move || read(&path)).await;
    let now = match read.unwrap_or_else(|error| Err(error.to_string())) {
        Ok(new) => Known { stamp, good: Some(Arc::new(new)), trouble: None },
        Err(why) => Known { stamp, good: before.good, trouble: Some(why) },
    };
    known().insert(file.to_owned(), now.clone());
    now
}

/// The file as it is, or as it last could be read.
///
/// # Errors
/// Why there is none, with the next step.
pub async fn open(file: &str) -> Result<Arc<Countries>, String> {
    let Known { good, trouble, .. } = refresh(file).await;
    good.ok_or_else(|| {
        format!(
            "{file} cannot be read: {}. The package geoipupdate fetches such a file, and firewall.countries_file names another",
            trouble.unwrap_or_default()
        )
    })
}

/// Gives the rules the networks of the countries that they name. Without a file such rules match nothing.
pub(crate) async fn fill(firewall: &mut Firewall, file: &str) {
    let named = firewall.countries();
    if named.is_empty() {
        return;
    }
    let known = known().get(file).cloned();
    let known = match known {
        Some(known) => known,
        None => refresh(file).await,
    };
    for country in named {
        let networks = known.good.as_ref().and_then(|all| all.networks.get(&country));
        let networks = NamedSet::Networks(networks.cloned().unwrap_or_default());
        firewall.sets.insert(country.set(), networks);
    }
}

/// Has the kernel told anew when the file is another, until the store stops.
pub(crate) async fn watch(store: Store, recheck: Recheck) {
    let mut seen: Option<Known> = None;
    while store.status().has_changed().is_ok() {
        clock::until(Some(clock::now() + LOOK)).await;
        let running = running(&store.state());
        let file = running.config.firewall.countries_file();
        let is_used = {
            let mut known = known();
            known.retain(|path, _| path == file);
            known.contains_key(file)
        };
        if !is_used {
            continue;
        }
        let (now, before) = (refresh(file).await, seen.take().unwrap_or_default());
        let is_named = running.config.firewall.plan().is_ok_and(|all| !all.countries().is_empty());
        match &now.trouble {
            _ if !is_named => {}
            Some(why) if now.trouble != before.trouble => {
                let meanwhile =
                    if now.good.is_some() { "go by the former one" } else { "match nothing" };
                warn!(
                    event = "TANDEM-COUNTRIES-UNREADABLE",
                    file, why, "rules about countries {meanwhile} on this node"
                );
            }
            None if now.stamp != before.stamp || before.trouble.is_some() => {
                info!(file, "rules about countries go by the file as it is now");
                recheck.ask(RECHECK_TIMEOUT).await;
            }
            Some(_) | None => {}
        }
        seen = Some(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Addresses for documentation, written by MaxMind's own writer (Perl's `MaxMind::DB::Writer`).
    const FILE: &[u8] = include_bytes!("geoip/sample.mmdb");

    fn country(code: &str) -> Country {
        Country::read(code).unwrap()
    }

    #[test]
    fn a_file_tells_the_country_of_an_address_and_the_networks_of_a_country() {
        let all = Countries::read(FILE.to_vec()).unwrap();
        for (address, want) in [
            ("198.51.100.77", Some(("NZ", "198.51.100.0/24"))),
            ("::ffff:198.51.100.77", Some(("NZ", "198.51.100.0/24"))),
            ("2001:db8:1::9", Some(("NZ", "2001:db8:1::/48"))),
            ("203.0.113.200", Some(("IS", "203.0.113.128/25"))),
            ("192.0.2.1", None),
        ] {
            let want = want.map(|(code, network)| (country(code), network.parse().unwrap()));
            assert_eq!(all.look_up(address.parse().unwrap()), want, "{address}");
        }
        let networks = |code| all.networks[&country(code)].iter().map(ToString::to_string);
        assert!(networks("nz").eq(["198.51.100.0/24", "2001:db8:1::/48"]));
        assert!(networks("is").eq(["203.0.113.0/24"]), "one half has only its holder there");
    }

    #[tokio::test]
    async fn a_file_that_is_missing_is_named_and_a_damaged_one_leaves_the_former_in_force() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("all.mmdb").display().to_string();
        let missing = open(&file).await.err().unwrap();
        assert!(missing.contains("all.mmdb cannot be read: No such file"), "{missing}");
        fs::write(&file, FILE).unwrap();
        assert!(open(&file).await.unwrap().knows(country("NZ")));
        fs::write(&file, &FILE[..FILE.len() / 2]).unwrap();
        assert!(open(&file).await.unwrap().knows(country("NZ")));
        assert!(refresh(&file).await.trouble.unwrap().contains("damaged"));
    }
}
