//! FreeRADIUS setup with a users file, and a reader for its accounting detail files.

use super::{COA_CLASS, FILTERED, IPOE, LEASE_S, POOLED, PPPOE, SECRET, UNKNOWN, framed, rates};
use crate::lab::cluster::{PASSWORD, user_name};
use crate::lab::freeradius::FreeRadius;
use crate::lab::subscribers::mac_of;
use anyhow::{Context as _, Result, ensure};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::Path;

/// A minimal virtual server. Debian 12's version adds Message-Authenticator only when configured to (see
/// `docs/subscribers/radius.md`).
pub(crate) const SITE: &str = "server lab {
	listen {
		type = auth
		ipaddr = 10.255.0.254
		port = 1812
	}
	listen {
		type = acct
		ipaddr = 10.255.0.254
		port = 1813
	}
	authorize {
		chap
		mschap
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
		Auth-Type MS-CHAP {
			mschap
		}
	}
	accounting {
		detail
		sqlippool
	}
	post-auth {
		sqlippool
		update reply {
			&Message-Authenticator := 0x00
		}
		Post-Auth-Type REJECT {
			update reply {
				&Message-Authenticator := 0x00
			}
		}
	}
}
";

/// SQLite backend of the server's address pool.
const SQL: &str = "sql {
	driver = \"rlm_sql_sqlite\"
	dialect = \"sqlite\"
	sqlite {
		filename = \"${raddbdir}/pool.db\"
		busy_timeout = 2000
		bootstrap = \"${raddbdir}/pool.sql\"
	}
	pool {
		start = 1
		min = 1
		max = 8
		spare = 4
		uses = 0
		lifetime = 0
		idle_timeout = 60
	}
	read_clients = no
}
";

/// Sets up `sqlippool`, keyed by NAS-Port, with two addresses per pooled subscriber.
fn pool(dir: &Path) -> Result<()> {
    let queries = dir.join("mods-config/sql/ippool/sqlite/queries.conf");
    // Debian 12's SQLite query lacks an AND.
    let text = fs::read_to_string(&queries)?;
    fs::write(queries, text.replace("\n\texpiry_time <", "\n\tAND expiry_time <"))?;
    let module = fs::read_to_string(dir.join("mods-available/sqlippool"))?;
    let module = module.replace("dialect = \"mysql\"", "dialect = \"sqlite\"");
    fs::write(dir.join("mods-enabled/sqlippool"), module)?;
    fs::write(dir.join("mods-enabled/sql"), SQL)?;
    let mut schema = fs::read_to_string(dir.join("mods-config/sql/ippool/sqlite/schema.sql"))?;
    for n in 1..=2 * POOLED.len() {
        writeln!(
            schema,
            "INSERT INTO radippool (id, pool_name, framedipaddress, expiry_time) VALUES ({n}, 'lab', '100.64.10.{n}', '2020-01-01 00:00:00');"
        )?;
    }
    Ok(fs::write(dir.join("pool.sql"), schema)?)
}

/// Starts the server with a user for every subscriber except the unknown one.
///
/// # Errors
/// Fails if the configuration cannot be written or the process does not start.
pub(super) fn start() -> Result<FreeRadius> {
    let mut users = String::new();
    for i in (0..PPPOE).filter(|i| *i != UNKNOWN) {
        let (down, up) = rates(i);
        let filter = if i == FILTERED { ",\n\tFilter-Id = \"walled\"" } else { "" };
        let address = if POOLED.contains(&i) {
            ", Pool-Name := \"lab\"".to_owned()
        } else {
            format!("\n\tFramed-IP-Address = {},", framed(i))
        };
        writeln!(
            users,
            "{} Cleartext-Password := \"{PASSWORD}\"{address}\n\
                 \tWISPr-Bandwidth-Max-Down = {down},\n\tWISPr-Bandwidth-Max-Up = {up},\n\
                 \tAcct-Interim-Interval = 60,\n\tClass = \"home-{i}\"{filter}",
            user_name(i)
        )?;
    }
    let mac = mac_of(IPOE);
    writeln!(
        users,
        "{mac} Cleartext-Password := \"{mac}\"\n\tFramed-IP-Address = {},\n\tSession-Timeout = {LEASE_S}",
        framed(IPOE)
    )?;
    start_with(&users)
}

/// Starts the server with this `users` file. It listens on the management network.
///
/// # Errors
/// Fails if the configuration cannot be written or the process does not start.
pub(crate) fn start_with(users: &str) -> Result<FreeRadius> {
    FreeRadius::start(|dir: &Path| {
        fs::write(dir.join("sites-enabled/lab"), SITE)?;
        let mut clients = fs::read_to_string(dir.join("clients.conf"))?;
        writeln!(clients, "client nodes {{\n\tipaddr = 10.255.0.0/24\n\tsecret = {SECRET}\n}}")?;
        fs::write(dir.join("clients.conf"), clients)?;
        pool(dir)?;
        fs::write(dir.join("mods-config/files/authorize"), users)?;
        Ok(())
    })
}

/// An accounting record from a detail file.
pub(crate) struct Record(BTreeMap<String, String>);

/// Attributes that must be equal in all records of a session.
const SESSION_KEYS: [&str; 9] = [
    "User-Name",
    "Acct-Session-Id",
    "NAS-IP-Address",
    "NAS-Identifier",
    "NAS-Port",
    "NAS-Port-Id",
    "Calling-Station-Id",
    "Framed-IP-Address",
    "Class",
];

impl Record {
    pub(crate) fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    pub(crate) fn is(&self, status: &str) -> bool {
        self.get("Acct-Status-Type") == status
    }

    pub(crate) fn octets(&self) -> u64 {
        let number = |name| self.get(name).parse().unwrap_or(0_u64);
        (number("Acct-Input-Gigawords") << 32) + number("Acct-Input-Octets")
    }

    fn names(&self) -> [&str; SESSION_KEYS.len()] {
        SESSION_KEYS.map(|name| self.get(name))
    }
}

/// Reads all accounting records, in the order in which each node sent them.
///
/// # Errors
/// Fails if a file cannot be read.
pub(crate) fn read_records(dir: &Path) -> Result<Vec<Record>> {
    let mut all = Vec::new();
    let acct_dir = dir.join("radacct");
    if !acct_dir.exists() {
        return Ok(all);
    }
    for node in fs::read_dir(acct_dir)? {
        for file in fs::read_dir(node?.path())? {
            let text = fs::read_to_string(file?.path())?;
            // A timestamp, then one `name = value` per line.
            all.extend(text.split("\n\n").filter(|part| !part.trim().is_empty()).map(|part| {
                let pairs = part.lines().filter_map(|line| line.trim().split_once(" = "));
                let text = |value: &str| value.trim_matches('"').to_owned();
                Record(pairs.map(|(name, value)| (name.to_owned(), text(value))).collect())
            }));
        }
    }
    Ok(all)
}

/// Checks that each session has one Start, at most one Stop, and consistent identifying attributes. Returns the numbers
/// of started and stopped sessions.
///
/// # Errors
/// Describes the first inconsistent session.
pub(super) fn audit(all: &[Record]) -> Result<(usize, usize)> {
    let mut sessions: BTreeMap<&str, Vec<&Record>> = BTreeMap::new();
    for record in all {
        sessions.entry(record.get("Acct-Session-Id")).or_default().push(record);
    }
    let mut ended = 0;
    for (id, records) in &sessions {
        let count = |status| records.iter().filter(|record| record.is(status)).count();
        let (starts, stops) = (count("Start"), count("Stop"));
        ensure!(starts == 1 && stops <= 1, "{id} has {starts} Start and {stops} Stop");
        ended += stops;
        let first = records.first().context("a session has records")?;
        for record in records {
            let (names, mut same) = (record.names(), first.names());
            if let ([.., COA_CLASS], [.., class]) = (&names, &mut same) {
                *class = COA_CLASS;
            }
            ensure!(names == same, "{id} has inconsistent attributes: {names:?} and {same:?}");
        }
        let last = records.iter().find(|record| record.is("Stop"));
        let most = records.iter().map(|record| record.octets()).max().unwrap_or(0);
        ensure!(
            last.is_none_or(|stop| stop.octets() == most),
            "the Stop of {id} has fewer octets than an earlier record"
        );
    }
    Ok((sessions.len(), ended))
}
