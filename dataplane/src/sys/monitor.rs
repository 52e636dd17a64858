//! Tells at once when others take out of the kernel what this daemon put there, by the kernel's own messages.
//!
//! Each message carries the number of the socket that asked for the change: what this process and its tools do is left out, so that a repair does not
//! call for another one. A change that slips through costs one comparison, which finds nothing.

mod message;

use crate::error::DataplaneError;
use crate::sys::mutex::lock;
use crate::sys::rtnl::failed;
use crate::sys::syscall;
use message::{Change, Subject};
use nix::net::if_::if_nametoindex;
use nix::sys::socket::{
    AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, bind, recv, setsockopt,
    socket, sockopt,
};
use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::Mutex;
use std::time::Duration;
use tokio::io::unix::AsyncFd;

/// After the first message, how long others may follow that belong to the same deed.
const BURST: Duration = Duration::from_millis(30);
/// After a failure that is not to be expected.
const PAUSE: Duration = Duration::from_secs(1);
/// Octets of one read; the kernel puts no more into one message of nftables.
const READ_OCTETS: usize = 64 << 10;
/// Octets that may wait in a socket: a flush of many routes comes at once.
const RECEIVE_BUFFER_OCTETS: usize = 4 << 20;
/// Tools whose messages may not have been read yet.
const TOOLS_MAX: usize = 1024;

/// What others have changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Taken {
    /// Addresses, routes or the rules that choose a routing table.
    pub routes: bool,
    /// Rules of nftables.
    pub rules: bool,
    /// Queues, classes or programs of interfaces.
    pub queues: bool,
    /// The program that did it, or the number of its process.
    pub by: Option<String>,
}

impl Taken {
    /// Whatever there is.
    #[must_use]
    pub fn all() -> Self {
        Self { routes: true, rules: true, queues: true, by: None }
    }

    fn is_any(&self) -> bool {
        self.routes || self.rules || self.queues
    }
}

/// Sockets of this process and of the tools that it runs, by the numbers that the kernel gave them.
struct Own {
    sockets: BTreeSet<u32>,
    tools: VecDeque<u32>,
}

static OWN: Mutex<Own> = Mutex::new(Own { sockets: BTreeSet::new(), tools: VecDeque::new() });

/// Changes by this socket are our own.
pub(crate) fn own_socket(port: u32) {
    lock(&OWN).sockets.insert(port);
}

/// Changes by this process are our own: the first socket of a process has its number.
pub(crate) fn own_tool(process: u32) {
    let mut own = lock(&OWN);
    own.tools.push_back(process);
    if own.tools.len() > TOOLS_MAX {
        own.tools.pop_front();
    }
}

/// Whether a change is nobody's or our own. The kernel has no number: what it does follows from another change.
fn is_own(port: u32) -> bool {
    let own = lock(&OWN);
    port == 0 || own.sockets.contains(&port) || own.tools.contains(&port)
}

/// Follows the changes in the network namespace that it was opened in.
#[derive(Debug)]
pub struct Monitor {
    routing: AsyncFd<OwnedFd>,
    nftables: Option<AsyncFd<OwnedFd>>,
    /// Interfaces whose queues count.
    interfaces: Vec<String>,
    /// Tables of nftables that count.
    tables: Vec<String>,
}

impl Monitor {
    /// Follows routes, rules and addresses alone. Must run in a tokio runtime.
    ///
    /// # Errors
    /// [`DataplaneError::Netlink`].
    pub fn open() -> Result<Self, DataplaneError> {
        let routing = message::ROUTING_GROUPS;
        let routing = listen(SockProtocol::NetlinkRoute, &routing, Some(message::FILTER))
            .map_err(|e| failed("follow changes of routes".to_owned(), &e))?;
        Ok(Self { routing, nftables: None, interfaces: Vec::new(), tables: Vec::new() })
    }

    /// Follows queues of these interfaces and these tables of nftables too.
    pub(crate) fn open_all(
        interfaces: Vec<String>,
        tables: Vec<String>,
    ) -> Result<Self, DataplaneError> {
        let nftables = listen(SockProtocol::NetlinkNetFilter, &[message::NFTABLES_GROUP], None)
            .map_err(|e| failed("follow changes of nftables".to_owned(), &e))?;
        Ok(Self { nftables: Some(nftables), interfaces, tables, ..Self::open()? })
    }

    /// Waits until somebody else has changed something, and for what belongs to it. May be dropped and called again.
    pub async fn next(&mut self) -> Taken {
        let mut taken = Taken::default();
        while !taken.is_any() {
            self.read(&mut taken).await;
        }
        let rest = async {
            loop {
                self.read(&mut taken).await;
            }
        };
        // However long it goes on, the first of it is waited for.
        let _ = tokio::time::timeout(BURST, rest).await;
        taken
    }

    async fn read(&self, taken: &mut Taken) {
        let nftables = async {
            match &self.nftables {
                Some(socket) => receive(socket).await,
                None => std::future::pending().await,
            }
        };
        let changes = tokio::select! {
            octets = receive(&self.routing) => octets.map(|octets| message::routing(&octets)),
            octets = nftables => octets.map(|octets| message::nftables(&octets)),
        };
        match changes {
            Ok(changes) => changes.into_iter().for_each(|change| self.note(change, taken)),
            // The kernel had more to tell than there was room for.
            Err(error) if error.raw_os_error() == Some(libc::ENOBUFS) => {
                *taken = Taken { by: taken.by.take(), ..Taken::all() };
            }
            Err(error) => {
                tracing::warn!(%error, "a message of the kernel cannot be read");
                tokio::time::sleep(PAUSE).await;
            }
        }
    }

    fn note(&self, Change { port, subject, by }: Change, taken: &mut Taken) {
        if is_own(port) {
            return;
        }
        match subject {
            Subject::Route => taken.routes = true,
            Subject::Queue(index) if self.has_interface(index) => taken.queues = true,
            Subject::Table(name) if self.tables.contains(&name) => taken.rules = true,
            // The name of who did it comes last.
            Subject::End if taken.rules => {}
            Subject::Queue(_) | Subject::Table(_) | Subject::End => return,
        }
        taken.by = by.or_else(|| name_of(port)).or_else(|| taken.by.take());
    }

    fn has_interface(&self, index: u32) -> bool {
        self.interfaces.iter().any(|name| if_nametoindex(name.as_str()) == Ok(index))
    }
}

/// The program with a socket of this number: the first one of a process has the number of the process, further ones are negative.
fn name_of(port: u32) -> Option<String> {
    let process = i32::try_from(port).ok()?;
    // The name is hidden from a daemon that may not see other users' processes, and gone with a short one.
    let name = std::fs::read_to_string(format!("/proc/{process}/comm"));
    Some(name.map_or_else(|_| format!("process {process}"), |name| name.trim().to_owned()))
}

fn listen(
    protocol: SockProtocol,
    groups: &[u32],
    filter: Option<&[syscall::CbpfInsn]>,
) -> io::Result<AsyncFd<OwnedFd>> {
    let prepare = |fd: &OwnedFd| {
        // Without the right to go above the system's bound the default has to do.
        let _ = setsockopt(fd, sockopt::RcvBufForce, &RECEIVE_BUFFER_OCTETS);
        filter.map_or(Ok(()), |filter| syscall::attach_filter(fd, filter))
    };
    syscall::register(subscribe(protocol, groups, prepare)?)
}

/// A socket that gets the messages of these groups, once it is prepared.
pub(crate) fn subscribe(
    protocol: SockProtocol,
    groups: &[u32],
    prepare: impl FnOnce(&OwnedFd) -> io::Result<()>,
) -> io::Result<OwnedFd> {
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    let fd = socket(AddressFamily::Netlink, SockType::Raw, flags, protocol)?;
    prepare(&fd)?;
    let groups = groups.iter().fold(0, |all, group| all | 1 << (group - 1));
    bind(fd.as_raw_fd(), &NetlinkAddr::new(0, groups))?;
    Ok(fd)
}

/// Receives one message, or the word that some were lost.
async fn receive(socket: &AsyncFd<OwnedFd>) -> io::Result<Vec<u8>> {
    let mut octets = vec![0; READ_OCTETS];
    loop {
        let mut ready = socket.readable().await?;
        let read =
            |fd: &AsyncFd<OwnedFd>| Ok(recv(fd.as_raw_fd(), &mut octets, MsgFlags::MSG_DONTWAIT)?);
        if let Ok(len) = ready.try_io(read) {
            octets.truncate(len?);
            return Ok(octets);
        }
    }
}
