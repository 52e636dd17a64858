//! GeoIP lookup for firewall rules. Each node reads its own MaxMind database file, which an external program updates.

use context::clock;
use context::resync::{RESYNC_TIMEOUT, Resync};
use context::settings::running;
use maxminddb::{LookupResult, Reader, WithinOptions, path};
use model::firewall::{Country, Firewall, IpNet, NamedSet};
use raft_store::Store;
use std::collections::BTreeMap;
use std::fs;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};
use tracing::{info, warn};

/// How often a database in use is checked for changes.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum file size. City databases are about 100 MB.
const FILE_BYTES_MAX: u64 = 512 << 20;
/// Maximum number of networks, since a corrupt tree may be endless.
const NETWORKS_MAX: usize = 50_000_000;

/// A failure to load a database file.
#[derive(Debug, thiserror::Error)]
enum LoadError {
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error("it is not a regular file of at most {} MiB", FILE_BYTES_MAX >> 20)]
    FileTypeOrSize,
    #[error("it is not in MaxMind's format, or damaged ({0})")]
    Damaged(maxminddb::MaxMindDbError),
    #[error("it has more than {NETWORKS_MAX} networks")]
    TooManyNetworks,
    #[error("it contains no countries; is it an ASN database?")]
    NoCountries,
}

/// A loaded GeoIP database.
pub struct Database {
    reader: Reader<Vec<u8>>,
    networks: BTreeMap<Country, Vec<IpNet>>,
}

/// Returns an entry's country, falling back to the registered country.
fn country(entry: &LookupResult<'_, Vec<u8>>) -> Option<Country> {
    let code = |of| entry.decode_path::<&str>(&path![of, "iso_code"]).ok().flatten();
    code("country").or_else(|| code("registered_country")).and_then(Country::read)
}

fn network(entry: &LookupResult<'_, Vec<u8>>) -> Option<IpNet> {
    let network = entry.network().ok()?;
    IpNet::new(network.ip(), network.prefix()).ok()
}

impl Database {
    fn read(bytes: Vec<u8>) -> Result<Self, LoadError> {
        let reader = Reader::from_source(bytes).map_err(LoadError::Damaged)?;
        let mut networks = BTreeMap::<Country, Vec<IpNet>>::new();
        // Many networks share an entry.
        let mut entries = BTreeMap::new();
        for (n, entry) in
            reader.networks(WithinOptions::default()).map_err(LoadError::Damaged)?.enumerate()
        {
            if n == NETWORKS_MAX {
                return Err(LoadError::TooManyNetworks);
            }
            let entry = entry.map_err(LoadError::Damaged)?;
            let country = *entries.entry(entry.offset()).or_insert_with(|| country(&entry));
            if let Some((country, network)) = country.zip(network(&entry)) {
                networks.entry(country).or_default().push(network);
            }
        }
        if networks.is_empty() {
            return Err(LoadError::NoCountries);
        }
        for all in networks.values_mut() {
            *all = IpNet::aggregate(all);
        }
        Ok(Self { reader, networks })
    }

    /// Returns the country of an address and the enclosing network in the database.
    #[must_use]
    pub fn look_up(&self, address: IpAddr) -> Option<(Country, IpNet)> {
        let entry = self.reader.lookup(address.to_canonical()).ok()?;
        country(&entry).zip(network(&entry))
    }

    /// Returns the database's build time, in seconds since the Unix epoch.
    #[must_use]
    pub fn built_at(&self) -> u64 {
        self.reader.metadata().build_epoch
    }

    /// Returns whether the database has any network in `country`.
    #[must_use]
    pub fn has_country(&self, country: Country) -> bool {
        self.networks.contains_key(&country)
    }
}

/// Modification time and size, which identify a version of the file.
type FileVersion = Option<(SystemTime, u64)>;

/// The cached result of loading a file.
#[derive(Clone, Default)]
struct CacheEntry {
    version: FileVersion,
    /// The last version that loaded successfully.
    database: Option<Arc<Database>>,
    /// The error, if the current version failed to load.
    error: Option<String>,
}

/// Locks the cache, keyed by path. Loading takes about a second, so a commit preloads the file and [`watch`] reloads it
/// on change.
fn cache() -> MutexGuard<'static, BTreeMap<String, CacheEntry>> {
    static CACHE: Mutex<BTreeMap<String, CacheEntry>> = Mutex::new(BTreeMap::new());
    CACHE.lock().unwrap_or_else(PoisonError::into_inner)
}

fn read(file: &str) -> Result<Database, LoadError> {
    let metadata = fs::metadata(file)?;
    if !metadata.is_file() || metadata.len() > FILE_BYTES_MAX {
        return Err(LoadError::FileTypeOrSize);
    }
    Database::read(fs::read(file)?)
}

/// Loads a file unless the cached version is current.
async fn refresh(file: &str) -> CacheEntry {
    /// Concurrent callers share one load.
    static READING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    let _reading = READING.lock().await;
    let version =
        fs::metadata(file).and_then(|metadata| Ok((metadata.modified()?, metadata.len()))).ok();
    let before = cache().get(file).cloned().unwrap_or_default();
    if before.version == version && before.database.is_some() && before.error.is_none() {
        return before;
    }
    let path = file.to_owned();
    let read =
        platform::spawn_blocking(move || read(&path).map_err(|error| error.to_string())).await;
    let now = match read.unwrap_or_else(|error| Err(error.to_string())) {
        Ok(new) => CacheEntry { version, database: Some(Arc::new(new)), error: None },
        Err(why) => CacheEntry { version, database: before.database, error: Some(why) },
    };
    cache().insert(file.to_owned(), now.clone());
    now
}

/// Returns the current database, or the last version that loaded.
///
/// # Errors
/// A message with the cause and a remedy, if no version has loaded.
pub async fn open(file: &str) -> Result<Arc<Database>, String> {
    let CacheEntry { database, error, .. } = refresh(file).await;
    database.ok_or_else(|| {
        format!(
            "{file} cannot be read: {}. The package geoipupdate fetches such a file, and firewall.countries_file names another",
            error.unwrap_or_default()
        )
    })
}

/// Adds the networks of each country that the rules reference. Without a database such rules match nothing.
pub(crate) async fn fill(firewall: &mut Firewall, file: &str) {
    let named = firewall.countries();
    if named.is_empty() {
        return;
    }
    let cache = cache().get(file).cloned();
    let cache = match cache {
        Some(cache) => cache,
        None => refresh(file).await,
    };
    for country in named {
        let networks = cache.database.as_ref().and_then(|all| all.networks.get(&country));
        let networks = NamedSet::Networks(networks.cloned().unwrap_or_default());
        firewall.sets.insert(country.set(), networks);
    }
}

/// Requests a kernel resync when the database file changes. Runs until the store stops.
///
/// The kernel's firewall has a copy of each country's networks. A resync installs the rules again, and [`fill`] then
/// takes the networks from the cache.
pub(crate) async fn watch(store: Store, resync: Resync) {
    // The result of the previous poll.
    let mut seen: Option<CacheEntry> = None;
    while store.status().has_changed().is_ok() {
        clock::until(Some(clock::now() + POLL_INTERVAL)).await;
        let running = running(&store.state());
        let file = running.config.firewall.countries_file();
        // The cache has the file only if rules, a commit or a lookup through the API have needed it. Otherwise it is not
        // loaded, since it is large and need not exist. Files that are no longer configured are dropped.
        let is_used = {
            let mut cache = cache();
            cache.retain(|path, _| path == file);
            cache.contains_key(file)
        };
        if !is_used {
            continue;
        }

        let now = refresh(file).await;
        let before = seen.take().unwrap_or_default();
        // A commit may have loaded the file although no running rule names a country. The kernel then has nothing to
        // update, and an unreadable file does no harm.
        let is_referenced =
            running.config.firewall.plan().is_ok_and(|all| !all.countries().is_empty());
        if is_referenced {
            match &now.error {
                // The same error is logged only once.
                Some(why) if now.error != before.error => {
                    let fallback = if now.database.is_some() {
                        "use the previous database"
                    } else {
                        "match nothing"
                    };
                    warn!(
                        event = "TANDEM-COUNTRIES-UNREADABLE",
                        file, why, "GeoIP rules {fallback} on this node"
                    );
                }
                // A file can become readable without a new version, for example when its permissions change.
                None if now.version != before.version || before.error.is_some() => {
                    info!(file, "GeoIP database reloaded");
                    resync.request(RESYNC_TIMEOUT).await;
                }
                Some(_) | None => {}
            }
        }
        seen = Some(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Documentation addresses, generated with MaxMind's own writer (Perl's `MaxMind::DB::Writer`).
    const FILE: &[u8] = include_bytes!("geoip/sample.mmdb");

    fn country(code: &str) -> Country {
        Country::read(code).unwrap()
    }

    #[test]
    fn database_maps_addresses_to_countries_and_back() {
        let all = Database::read(FILE.to_vec()).unwrap();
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
        assert!(networks("is").eq(["203.0.113.0/24"]), "one half has only a registered country");
    }

    #[tokio::test]
    async fn missing_file_is_an_error_and_damaged_file_keeps_previous_version() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("all.mmdb").display().to_string();
        let missing = open(&file).await.err().unwrap();
        assert!(missing.contains("all.mmdb cannot be read: No such file"), "{missing}");
        fs::write(&file, FILE).unwrap();
        assert!(open(&file).await.unwrap().has_country(country("NZ")));
        fs::write(&file, &FILE[..FILE.len() / 2]).unwrap();
        assert!(open(&file).await.unwrap().has_country(country("NZ")));
        assert!(refresh(&file).await.error.unwrap().contains("damaged"));
    }
}
