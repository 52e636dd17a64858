//! The daemons' logs on standard error, stamped with simulated time.

use std::cell::Cell;
use std::fmt;
use std::time::Duration;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::prelude::*;

const FILTER: &str = "info,openraft=off,turmoil=off,quinn=off";

thread_local! {
    static NOW: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

pub(crate) fn set_time(now: Duration) {
    NOW.set(now);
}

fn write_time(out: &mut Writer<'_>) -> fmt::Result {
    let node = platform::simulated().filter(|_| turmoil::sim_elapsed().is_some());
    write!(
        out,
        "{:7.3} {:3}",
        NOW.get().as_secs_f64(),
        node.map(|host| host.name()).unwrap_or_default()
    )
}

/// Starts logging. `RUST_LOG` replaces the default filter.
///
/// This must not create a `HashMap`, as `EnvFilter` does: that would shift the random numbers of the run.
pub(crate) fn enable() -> anyhow::Result<()> {
    let filter = std::env::var("RUST_LOG").unwrap_or_else(|_| FILTER.to_owned());
    let output = tracing_subscriber::fmt::layer()
        .with_timer(write_time as fn(&mut Writer<'_>) -> fmt::Result)
        .with_ansi(false)
        .with_writer(std::io::stderr);
    tracing_subscriber::registry().with(filter.parse::<Targets>()?).with(output).init();
    Ok(())
}
