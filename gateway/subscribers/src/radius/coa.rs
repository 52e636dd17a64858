//! CoA and Disconnect-Request server (RFC 5176). Any data node accepts requests for any session, because they go
//! through the Raft log.

use super::socket::{RECEIVE_BYTES_MAX, Socket};
use super::{Radius, dynamic};
use ::radius::coa::{Action, Command, ErrorCause, Selector, Server, Token};
use config::RadiusConfig;
use context::clock;
use context::settings::scan;
use raft_store::{ProposeError, Refusal, State};
use status::trace::Direction;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tracing::{debug, info, warn};

/// Delay before retrying to bind the port.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// A finished request: the local address that it arrived on, its token and its result.
type Done = (Option<IpAddr>, Token, Result<(), ErrorCause>);

/// Serves requests for the life of the daemon, whenever the configuration lists a sender.
pub(super) async fn run(radius: Arc<Radius>) {
    let mut setup = radius.setup.subscribe();
    loop {
        let config = setup.borrow_and_update().config.clone();
        let serving = async {
            if config.coa.senders.is_empty() {
                return std::future::pending().await;
            }
            match Socket::bind(config.coa.port).await {
                Ok(socket) => radius.serve(&socket, &config).await,
                Err(error) => {
                    let port = config.coa.port;
                    warn!(event = "TANDEM-RADIUS-COA-PORT", %error, port, "cannot open the CoA port");
                    clock::until(Some(clock::now() + RETRY_DELAY)).await;
                }
            }
        };
        tokio::select! {
            () = serving => {}
            changed = setup.changed() => if changed.is_err() { return },
        }
    }
}

/// Returns the IPv4 addresses of all nodes, and the one that a request was sent to.
fn node_addresses(state: &State, local_ip: Option<IpAddr>) -> Vec<Ipv4Addr> {
    let all = state.nodes().map(|node| node.raft_addr.ip()).chain(local_ip);
    all.filter_map(|address| match address.to_canonical() {
        IpAddr::V4(v4) => Some(v4),
        IpAddr::V6(_) => None,
    })
    .collect()
}

impl Radius {
    /// Receives requests and sends the responses, until the future is dropped.
    async fn serve(self: &Arc<Self>, socket: &Socket, config: &RadiusConfig) {
        let store = &self.context.store;
        let mut cfg = dynamic::server_config(config, &store.state());
        let mut server = Server::new();
        let mut buffer = vec![0; RECEIVE_BYTES_MAX];
        // Each request is performed in a task of its own, since it waits for a commit. The channel has room for the
        // results of all requests that the server lets run at once.
        let (done, mut outcomes) = mpsc::channel(::radius::coa::IN_PROGRESS_MAX);
        info!(port = config.coa.port, "listening for CoA requests");
        loop {
            // The response must come from `local_ip`, the address that the request was sent to.
            let (local_ip, actions): (_, Vec<Action>) = tokio::select! {
                meta = socket.recv(&mut buffer) => match meta {
                    Ok(meta) => {
                        // A sender may address any node, so NAS-IP-Address may name a node instead of the cluster.
                        cfg.other_addresses = node_addresses(&store.state(), meta.dst_ip);
                        // One read may return several datagrams of the same sender, each `stride` bytes long.
                        let mut actions = Vec::new();
                        for datagram in buffer[..meta.len].chunks(meta.stride.max(1)) {
                            self.counters.tracer.on_radius(Direction::In, meta.addr, 0, datagram);
                            let action = server.on_datagram(meta.addr, datagram, clock::now(), store.now(), &cfg);
                            actions.push(action);
                        }
                        (meta.dst_ip, actions)
                    }
                    Err(error) => {
                        debug!(%error, "cannot read a CoA request");
                        continue;
                    }
                },
                Some((local_ip, token, outcome)) = outcomes.recv() => {
                    (local_ip, server.on_outcome(token, outcome).into_iter().collect())
                }
            };
            for action in actions {
                self.execute(action, local_ip, socket, &done).await;
            }
        }
    }

    /// Executes a server action. `local_ip` is the local address that the request arrived on.
    async fn execute(
        self: &Arc<Self>,
        action: Action,
        local_ip: Option<IpAddr>,
        socket: &Socket,
        done: &mpsc::Sender<Done>,
    ) {
        match action {
            Action::Perform { token, command } => {
                let this = self.clone();
                let done = done.clone();
                tokio::spawn(async move {
                    let outcome = this.perform(command).await;
                    let _ = done.send((local_ip, token, outcome)).await;
                });
            }
            Action::Reply { to, payload } => {
                self.counters.tracer.on_radius(Direction::Out, to, 0, &payload);
                if let Err(error) = socket.answer(&payload, to, local_ip).await {
                    debug!(%error, %to, "cannot send a CoA response");
                }
            }
            Action::Drop(reason) => {
                debug!(%reason, "CoA request dropped");
                self.counters.add("radius_coa_drop", reason.label());
            }
        }
    }

    /// Applies a request through the Raft log.
    async fn perform(&self, command: Command) -> Result<(), ErrorCause> {
        let store = &self.context.store;
        // This node may not have applied the session yet. Wait until it has caught up with the leader, or a request
        // right after a login would fail with "session not found".
        store.read_index().await.map_err(|error| unavailable(&error))?;
        let state = store.state();
        let (label, change) = match command {
            Command::Disconnect(selector) => {
                ("disconnect", select(state, selector, dynamic::disconnect).await?)
            }
            Command::Change(selector, limits) => {
                let session = select(state.clone(), selector, dynamic::find).await?;
                // The counters are needed to check a new quota, and to account for services that start or stop.
                let usage = super::usage(self.traffic.known(session.id));
                let (change, unknown) =
                    dynamic::command(&session, *limits, (usage, store.now()), &state);
                // Unusable attributes are logged even if the request is refused, since a NAK has only a code.
                for problem in &unknown {
                    self.log_unusable(problem, &session.username);
                }
                ("change", change?)
            }
        };
        let committed = store.propose(change).await.map_err(|error| unavailable(&error))?;
        match committed.accepted() {
            Ok(_) => {
                self.counters.add("radius_coa", label);
                Ok(())
            }
            // The session has ended since it was found.
            Err(Refusal::UnknownSession) => Err(ErrorCause::SessionContextNotFound),
            Err(refusal) => {
                debug!(%refusal, "CoA request rejected");
                Err(ErrorCause::InvalidRequest)
            }
        }
    }
}

fn unavailable(error: &ProposeError) -> ErrorCause {
    debug!(%error, "cannot commit a CoA request");
    ErrorCause::ResourcesUnavailable
}

/// Calls `find`, on a blocking thread if it has to scan all sessions.
async fn select<T: Send + 'static>(
    state: Arc<State>,
    selector: Selector,
    find: fn(&State, &Selector) -> Result<T, ErrorCause>,
) -> Result<T, ErrorCause> {
    if dynamic::is_indexed(&selector) {
        return find(&state, &selector);
    }
    scan(move || find(&state, &selector)).await.map_err(|_| ErrorCause::ResourcesUnavailable)?
}
