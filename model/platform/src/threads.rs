//! Threads. A simulation has only one, so there each of these is a task.

use crate::simulated;
use std::io;
use std::time::Duration;
use tokio::runtime;
use tokio::task::JoinHandle;

const HUNG_DISK_POLL: Duration = Duration::from_millis(10);

/// Runs blocking work on tokio's thread pool.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    let Some(host) = simulated() else { return tokio::task::spawn_blocking(work) };
    let latency = host.thread_latency();
    tokio::spawn(async move {
        tokio::time::sleep(latency).await;
        work()
    })
}

/// Runs a future that blocks on a thread of its own, without a tokio runtime.
///
/// # Errors
/// The thread cannot start.
pub fn spawn_thread(name: &str, task: impl Future<Output = ()> + Send + 'static) -> io::Result<()> {
    if simulated().is_some() {
        tokio::spawn(task);
        return Ok(());
    }
    let thread = std::thread::Builder::new().name(name.to_owned());
    thread.spawn(move || futures::executor::block_on(task)).map(drop)
}

/// Lets the time of a flush pass in a simulation, whose disk does not block. Otherwise returns at once.
pub async fn disk_latency() {
    while let Some(latency) = simulated().map(|host| host.disk_latency()) {
        if let Some(latency) = latency {
            tokio::time::sleep(latency).await;
            return;
        }
        // The disk hangs, and the flush waits until it recovers.
        tokio::time::sleep(HUNG_DISK_POLL).await;
    }
}

/// Starts a thread with a runtime of its own. The thread calls `prepare`, then `start`, and runs until the future from
/// `start` ends. Returns once `start` has.
///
/// # Errors
/// The thread cannot start, or `start` fails.
pub fn spawn_runtime<F: Future<Output = ()> + Send + 'static>(
    name: &str,
    prepare: fn(),
    start: impl FnOnce() -> io::Result<F> + Send + 'static,
) -> io::Result<runtime::Handle> {
    if simulated().is_some() {
        tokio::spawn(start()?);
        return Ok(runtime::Handle::current());
    }
    let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
    let handle = runtime.handle().clone();
    let (report, started) = std::sync::mpsc::channel();
    std::thread::Builder::new().name(name.to_owned()).spawn(move || {
        prepare();
        runtime.block_on(async move {
            match start() {
                Ok(task) => {
                    drop(report.send(Ok(())));
                    task.await;
                }
                Err(error) => drop(report.send(Err(error))),
            }
        });
    })?;
    let died = |_| io::Error::other(format!("the {name} thread died at start"));
    started.recv().map_err(died)?.map(|()| handle)
}
