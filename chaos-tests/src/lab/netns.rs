//! The network namespaces of a lab.

use anyhow::Result;
pub use testbed::netns::{NAMES, enter, hide, ip_batch, run};

/// Prefix of every namespace of a lab.
pub const PREFIX: &str = "tdm-";

/// Calls `open` inside a namespace, for example to create sockets there, and returns to the current one.
///
/// # Errors
/// The error of `open`, or as [`enter`].
pub fn within<T>(namespace: &str, open: impl FnOnce() -> Result<T>) -> Result<T> {
    let home = std::fs::File::open("/proc/thread-self/ns/net")?;
    enter(namespace)?;
    let opened = open();
    nix::sched::setns(home, nix::sched::CloneFlags::CLONE_NEWNET)?;
    opened
}

/// Runs `work` on a new thread with its own runtime, inside a namespace.
pub fn thread_in<F, Fut>(
    namespace: &str,
    name: &str,
    work: F,
) -> std::io::Result<std::thread::JoinHandle<Result<()>>>
where
    F: FnOnce() -> Fut + Send + 'static,
    Fut: Future<Output = Result<()>>,
{
    let namespace = namespace.to_owned();
    std::thread::Builder::new().name(name.to_owned()).spawn(move || {
        enter(&namespace)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(work())
    })
}

/// The lab's namespaces that exist now.
///
/// # Errors
/// Fails if `ip` cannot run.
pub fn existing() -> Result<Vec<String>> {
    let listed = run("ip", &["netns", "list"])?;
    let names = listed.lines().filter_map(|l| l.split_whitespace().next());
    Ok(names.filter(|n| n.starts_with(PREFIX)).map(str::to_owned).collect())
}
