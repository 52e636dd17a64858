//! Keeps a copy of the dashboards' history in Valkey or Redis, as one list for each node, and restores it at start.

use super::{Live, Trace};
use crate::cluster::job::next_turn;
use api::types::config::DashboardConfig;
use context::settings::running;
use context::{NodeContext, clock};
use raft_store::State;
use redis::{Connection, IntoConnectionInfo as _, RedisResult};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tracing::warn;

const TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// A node's list on the server. Its methods block.
struct List {
    connection: Connection,
    config: DashboardConfig,
    key: String,
    /// The time of its newest sample.
    newest: u64,
}

impl List {
    /// Connects, and returns the stored samples too.
    fn open(config: DashboardConfig, key: String) -> RedisResult<(Self, Vec<Trace>)> {
        let info = config.valkey_url.as_str().into_connection_info()?;
        let mut settings = info.redis_settings().clone();
        if let Some(password) = &config.valkey_password {
            settings = settings.set_password(password.expose());
        }
        let mut connection = redis::Client::open(info.set_redis_settings(settings))?
            .get_connection_with_timeout(TIMEOUT)?;
        connection.set_read_timeout(Some(TIMEOUT))?;
        connection.set_write_timeout(Some(TIMEOUT))?;
        let stored: Vec<Vec<u8>> = redis::cmd("LRANGE")
            .arg(&key)
            .arg(-i64::from(config.history_s))
            .arg(-1)
            .query(&mut connection)?;
        let stored: Vec<Trace> =
            stored.iter().filter_map(|sample| serde_json::from_slice(sample).ok()).collect();
        let newest = stored.last().map_or(0, |sample| sample.at).min(clock::wall().as_secs());
        Ok((Self { connection, config, key, newest }, stored))
    }

    fn append(mut self, samples: &[Trace]) -> RedisResult<Self> {
        let Some(newest) = samples.last() else { return Ok(self) };
        let texts: Vec<_> =
            samples.iter().filter_map(|sample| serde_json::to_vec(sample).ok()).collect();
        let key = &self.key;
        let length = i64::from(self.config.history_s);
        let mut commands = redis::pipe();
        commands
            .cmd("RPUSH")
            .arg(key)
            .arg(texts)
            .cmd("LTRIM")
            .arg(key)
            .arg(-length)
            .arg(-1)
            .cmd("EXPIRE")
            .arg(key)
            .arg(length);
        commands.exec(&mut self.connection)?;
        Ok(Self { newest: newest.at, ..self })
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> RedisResult<T> + Send + 'static,
) -> Result<T, String> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|error| error.to_string())?
        .map_err(|error| error.to_string())
}

async fn write(
    live: &Live,
    list: Option<List>,
    config: DashboardConfig,
    key: String,
) -> Result<List, String> {
    let list = if let Some(list) = list.filter(|list| list.config == config) {
        list
    } else {
        let (list, stored) = blocking(|| List::open(config, key)).await?;
        live.traces().restore(stored);
        list
    };
    let new: Vec<_> =
        live.traces().iter().filter(|sample| sample.at > list.newest).cloned().collect();
    blocking(move || list.append(&new)).await
}

/// Writes each second's sample while that is enabled, until the store stops.
pub async fn run(live: &Live, context: &NodeContext, key: &str) {
    let mut list = None;
    let mut has_failed = false;
    loop {
        let is_open = list.is_some();
        let has_work = |state: &State| is_open || running(state).config.dashboard.valkey_enabled;
        let Some(state) = next_turn(context, &has_work).await else { return };
        let config = running(&state).config.dashboard.clone();
        drop(state);
        let previous = list.take();
        let written = if config.valkey_enabled {
            write(live, previous, config, key.to_owned()).await.map(Some)
        } else {
            Ok(None)
        };
        live.is_in_valkey.store(matches!(written, Ok(Some(_))), Ordering::Relaxed);
        match written {
            Ok(open) => {
                list = open;
                has_failed = false;
            }
            Err(why) => {
                // An outage is logged only once.
                if !has_failed {
                    has_failed = true;
                    warn!(
                        event = "TANDEM-VALKEY-FAILED",
                        why, "cannot store the dashboard history; retrying"
                    );
                }
                clock::until(Some(clock::now() + RETRY_DELAY)).await;
            }
        }
    }
}
