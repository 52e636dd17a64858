//! The provider's servers, all in the core router's namespace: FreeRADIUS, web servers, rsyslog and nfcapd.

use super::{ANN, BOB, EVE, TIMEOUT, user};
use crate::access::checks::until;
use crate::access::clients::inside;
use crate::lab::cluster::{PASSWORD, user_name};
use crate::lab::freeradius::FreeRadius;
use crate::lab::netns::{enter, ip_batch, run};
use crate::lab::topology::{CORE_VIP, TARGET6, WORK_DIR};
use anyhow::{Result, anyhow};
use axum::Router;
use axum::extract::ConnectInfo;
use axum::routing::get;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use tokio::net::{TcpListener, UdpSocket};
use tokio::task::JoinSet;

pub(super) const CORE: &str = "tdm-core";
pub(super) const SERVER: &str = "10.254.0.254";
pub(super) const PORTAL: &str = "198.51.100.80";
/// As short as many sites have it.
pub(super) const SECRET: &str = "s3cret";
/// The port of the echo server.
pub(super) const ECHO_PORT: u16 = 81;
/// Size of the page `/big`.
pub(super) const BIG_BYTES: usize = 1_500_000;

/// The number of addresses that the server assigns itself.
pub(super) const SQL_POOL: usize = 12;
const USERS_FILE: &str = "mods-config/files/authorize";

const SITE: &str = "server lab {
	listen {
		type = auth
		ipaddr = 10.254.0.254
		port = 1812
	}
	listen {
		type = acct
		ipaddr = 10.254.0.254
		port = 1813
	}
	authorize {
		chap
		files
		pap
	}
	authenticate {
		pap
		chap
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

const ACCEL_DICTIONARY: &str = "ATTRIBUTE Session-Octets-Limit 227 integer
ATTRIBUTE PPPD-Upstream-Speed-Limit 230 integer
ATTRIBUTE PPPD-Downstream-Speed-Limit 231 integer
";

/// Runs `work` on a thread in a network namespace. Its sockets and child processes stay there.
pub(super) fn in_namespace<T: Send>(
    ns: &str,
    work: impl FnOnce() -> Result<T> + Send,
) -> Result<T> {
    let joined = std::thread::scope(|scope| scope.spawn(|| enter(ns).and_then(|()| work())).join());
    joined.map_err(|_| anyhow!("a thread in {ns} panicked"))?
}

pub(super) fn ping_nas() -> Result<()> {
    in_namespace(CORE, || {
        run("fping", &["-q", "-r", "0", "-t", "300", &CORE_VIP.to_string()]).map(drop)
    })
}

/// Returns the users file. `more` has entries that come first.
fn users(more: &str) -> String {
    let ipoe = "Cleartext-Password := \"ipoe\"";
    [
        more.to_owned(),
        format!("{} {ipoe}\n\tMikrotik-Group = \"gold\"", user(ANN)),
        format!(
            "{} {ipoe}\n\tFramed-IP-Address = 100.99.0.7,\n\tFramed-IP-Netmask = 255.255.255.0,\n\tTandem-Gateway = 100.99.0.254,\n\
             \tFramed-Route = \"100.99.8.0 255.255.255.248 0.0.0.0 1\",\n\tDelegated-IPv6-Prefix = 2001:db8:7f00:100::/56,\n\
             \tFramed-IPv6-Route = \"2001:db8:7f00:200::/56 :: 1\",\n\
             \tPPPD-Downstream-Speed-Limit = 40000,\n\tPPPD-Upstream-Speed-Limit = 8000",
            user(BOB)
        ),
        format!("{} Auth-Type := Reject", user(EVE)),
        format!("{} Cleartext-Password := \"{PASSWORD}\"\n\tERX-Service-Activate:1 = \"gold(1)\",\n\tFramed-IP-Address = 100.99.1.7", user_name(0)),
        format!("DEFAULT NAS-Port-Type == Ethernet, {ipoe}\n"),
    ]
    .join("\n")
}

fn prepare(dir: &Path) -> Result<()> {
    fs::write(dir.join("sites-enabled/lab"), SITE)?;
    fs::write(
        dir.join("clients.conf"),
        format!("client tandem {{\n\tipaddr = {CORE_VIP}\n\tsecret = {SECRET}\n}}\n"),
    )?;
    let own = include_str!("../../../../../deploy/freeradius/dictionary.tandem");
    fs::write(dir.join("dictionary"), [ACCEL_DICTIONARY, own].concat())?;
    prepare_sql_pool(dir)?;
    Ok(fs::write(dir.join(USERS_FILE), users(""))?)
}

/// Enables Debian's `sqlippool` with SQLite, and [`SQL_POOL`] addresses in the pool `main`.
fn prepare_sql_pool(dir: &Path) -> Result<()> {
    let edit = |from: &Path, to: &Path, changes: &[(&str, &str)]| {
        let text = changes
            .iter()
            .fold(fs::read_to_string(from)?, |text, (old, new)| text.replace(old, new));
        fs::write(to, text)
    };
    let sql = dir.join("mods-config/sql/ippool/sqlite");
    let (queries, schema, main) =
        (sql.join("queries.conf"), sql.join("schema.sql"), dir.join("radiusd.conf"));
    // A query of version 3.2.1 lacks an AND.
    edit(&queries, &queries, &[("\n\texpiry_time < ", "\n\tAND expiry_time < ")])?;
    let module = (dir.join("mods-available/sqlippool"), dir.join("mods-enabled/sqlippool"));
    edit(&module.0, &module.1, &[("dialect = \"mysql\"", "dialect = \"sqlite\"")])?;
    // SQLite has one writer at a time.
    let threads = [
        "start_servers = 5",
        "max_servers = 32",
        "min_spare_servers = 3",
        "max_spare_servers = 10",
    ];
    let single = threads.map(|line| line.trim_end_matches(char::is_numeric).to_owned() + "1");
    edit(
        &main,
        &main,
        &Vec::from_iter(threads.into_iter().zip(single.iter().map(String::as_str))),
    )?;
    let row = |n| {
        format!(
            "INSERT INTO radippool (id, pool_name, framedipaddress, expiry_time) VALUES ({n}, 'main', '100.64.9.{n}', '2000-01-01');\n"
        )
    };
    fs::write(
        &schema,
        fs::read_to_string(&schema)? + &(1..=SQL_POOL).map(row).collect::<String>(),
    )?;
    let (database, schema) = (dir.join("pool.db"), schema.display());
    let module = format!(
        "sql {{\ndriver = rlm_sql_sqlite\nsqlite {{\nfilename = {}\nbootstrap = {schema}\n}}\npool {{\nstart = 1\nmin = 1\nmax = 1\n}}\n}}\n",
        database.display()
    );
    Ok(fs::write(dir.join("mods-enabled/sql"), module)?)
}

fn listen(port: u16) -> Result<TcpListener> {
    let listener = in_namespace(CORE, || Ok(std::net::TcpListener::bind(("::", port))?))?;
    listener.set_nonblocking(true)?;
    Ok(TcpListener::from_std(listener)?)
}

/// The servers; they end on drop.
pub(super) struct Servers {
    pub(super) radius: FreeRadius,
    collectors: Vec<Child>,
    _tasks: JoinSet<std::io::Result<()>>,
}

impl Servers {
    /// Starts all but the collectors.
    pub(super) async fn start() -> Result<Self> {
        ip_batch(Some(CORE), &format!("addr add {PORTAL}/32 dev lo\n"))?;
        let radius = in_namespace(CORE, || FreeRadius::start(prepare))?;
        until("FreeRADIUS is ready", TIMEOUT, || radius.ready()).await?;
        let peer = async |ConnectInfo(from): ConnectInfo<SocketAddr>| {
            SocketAddr::new(from.ip().to_canonical(), from.port()).to_string()
        };
        let pages = Router::new().route("/big", get(async || "x".repeat(BIG_BYTES))).fallback(peer);
        let (mut tasks, echo) = (JoinSet::new(), listen(ECHO_PORT)?);
        tasks.spawn(
            axum::serve(listen(80)?, pages.into_make_service_with_connect_info::<SocketAddr>())
                .into_future(),
        );
        tasks.spawn(async move {
            loop {
                let (mut input, mut output) = echo.accept().await?.0.into_split();
                tokio::spawn(async move { tokio::io::copy(&mut input, &mut output).await });
            }
        });
        for address in [PORTAL.parse()?, IpAddr::from(TARGET6)] {
            let socket = in_namespace(CORE, || Ok(std::net::UdpSocket::bind((address, 53))?))?;
            socket.set_nonblocking(true)?;
            let socket = UdpSocket::from_std(socket)?;
            tasks.spawn(async move {
                loop {
                    let from = socket.recv_from(&mut [0; 64]).await?.1;
                    socket.send_to(b"answer", from).await?;
                }
            });
        }
        Ok(Self { radius, collectors: Vec::new(), _tasks: tasks })
    }

    pub(super) async fn resume_radius(&mut self) -> Result<()> {
        in_namespace(CORE, || self.radius.resume())?;
        until("FreeRADIUS is ready", TIMEOUT, || self.radius.ready()).await
    }

    /// Restarts the server with these entries before the usual ones.
    pub(super) async fn set_users(&mut self, entries: &str) -> Result<()> {
        self.radius.stop()?;
        fs::write(self.radius.dir().join(USERS_FILE), users(entries))?;
        self.resume_radius().await
    }

    fn records() -> PathBuf {
        Path::new(WORK_DIR).join("collectors")
    }

    /// Starts rsyslog and nfcapd.
    pub(super) fn start_collectors(&mut self) -> Result<()> {
        let (dir, flows) = (Self::records(), Self::records().join("flows"));
        fs::create_dir_all(&flows)?;
        let config = format!(
            "module(load=\"imtcp\")\ninput(type=\"imtcp\" address=\"{SERVER}\" port=\"514\")\n\
             template(name=\"parsed\" type=\"string\" string=\"%msgid% %structured-data%\\n\")\n\
             local0.info action(type=\"omfile\" file=\"{}\" template=\"parsed\")\n",
            dir.join("syslog").display()
        );
        fs::write(dir.join("rsyslog.conf"), config)?;
        let (mut rsyslog, mut nfcapd) = (inside(CORE), inside(CORE));
        rsyslog.args(["rsyslogd", "-n", "-iNONE", "-f"]).arg(dir.join("rsyslog.conf"));
        nfcapd.args(["nfcapd", "-b", SERVER, "-p", "4739", "-t", "2", "-w"]).arg(flows);
        for mut command in [rsyslog, nfcapd] {
            self.collectors.push(
                command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?,
            );
        }
        Ok(())
    }

    /// Stops the collectors in good order, so that they keep what they have received.
    pub(super) fn stop_collectors(&mut self) -> Result<()> {
        for mut child in self.collectors.drain(..) {
            kill(Pid::from_raw(child.id().try_into()?), Signal::SIGTERM)?;
            child.wait()?;
        }
        Ok(())
    }

    /// Returns the accounting records that FreeRADIUS has written.
    pub(super) fn accounting(&self) -> Result<Vec<String>> {
        let files = fs::read_dir(self.radius.dir().join("radacct").join(CORE_VIP.to_string()))?;
        let text =
            files.map(|file| fs::read_to_string(file?.path())).collect::<Result<String, _>>()?;
        Ok(text.split("\n\n").map(str::to_owned).collect())
    }

    /// Returns the message ID and structured data of each message that rsyslog has parsed.
    pub(super) fn syslog() -> Result<Vec<String>> {
        Ok(fs::read_to_string(Self::records().join("syslog"))?.lines().map(str::to_owned).collect())
    }

    /// Returns the records that nfdump reads from nfcapd's files, without spaces.
    pub(super) fn ipfix() -> Result<Vec<String>> {
        let text = run(
            "nfdump",
            &["-R", &Self::records().join("flows").display().to_string(), "-o", "raw"],
        )?;
        Ok(text.split("\n\n").map(|record| record.replace(' ', "")).collect())
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        let _ = self.stop_collectors();
    }
}
