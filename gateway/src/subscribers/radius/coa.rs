//! Changes and ends of sessions that others ask for (RFC 5176). Every data node takes them, whoever owns the session:
//! they go through the log.

use super::socket::{HEARD_OCTETS_MAX, Socket};
use super::{Radius, names};
use crate::clock;
use crate::settings::scan;
use ::radius::coa::{Action, Command, Config, ErrorCause, Selector, Sender, Server, Token};
use ::radius::{Limits, Nas};
use api::types::config::{CoaSenderConfig, RadiusConfig};
use model::{DownReason, Session, SessionId};
use raft_store::{ChangeTerms, Command as Change, ProposeError, Refusal, State};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tracing::{debug, info, warn};

/// Pause after the port could not be opened.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// What became of a request, and our address that it came to.
type Done = (Option<IpAddr>, Token, Result<(), ErrorCause>);

/// Takes requests for the life of the daemon, whenever the configuration names somebody who may ask.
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
                    warn!(event = "TANDEM-RADIUS-COA-PORT", %error, port, "the port for changes of sessions cannot be opened");
                    clock::until(Some(clock::now() + RETRY_PAUSE)).await;
                }
            }
        };
        tokio::select! {
            () = serving => {}
            changed = setup.changed() => if changed.is_err() { return },
        }
    }
}

fn engine_config(config: &RadiusConfig, state: &State) -> Config {
    let sender = |sender: &CoaSenderConfig| {
        Some(Sender { address: sender.host()?, secret: sender.secret.clone() })
    };
    let nas = Nas {
        address: config.nas_address(),
        address_v6: None,
        identifier: config.nas_identifier(state.cluster_id()),
    };
    let senders = config.coa.senders.values().filter_map(sender).collect();
    Config { needs_timestamp: config.coa.require_timestamp, ..Config::new(nas, senders) }
}

impl Radius {
    async fn serve(self: &Arc<Self>, socket: &Socket, config: &RadiusConfig) {
        let store = &self.local.store;
        let cfg = engine_config(config, &store.state());
        let mut server = Server::new();
        let mut octets = vec![0; HEARD_OCTETS_MAX];
        let (done, mut outcomes) = mpsc::channel(::radius::coa::WORKING_MAX);
        info!(port = config.coa.port, "changes of sessions are taken");
        loop {
            let (asked, actions): (_, Vec<Action>) = tokio::select! {
                heard = socket.recv(&mut octets) => match heard {
                    Ok(heard) => {
                        let datagrams = octets[..heard.len].chunks(heard.stride.max(1));
                        let mut take = |datagram| {
                            server.on_datagram(heard.addr, datagram, clock::now(), store.now(), &cfg)
                        };
                        (heard.dst_ip, datagrams.map(&mut take).collect())
                    }
                    Err(error) => {
                        debug!(%error, "reading a change of a session failed");
                        continue;
                    }
                },
                Some((asked, token, outcome)) = outcomes.recv() => {
                    (asked, server.on_outcome(token, outcome).into_iter().collect())
                }
            };
            for action in actions {
                self.carry_out(action, asked, socket, &done).await;
            }
        }
    }

    /// `asked` is our address that the request came to.
    async fn carry_out(
        self: &Arc<Self>,
        action: Action,
        asked: Option<IpAddr>,
        socket: &Socket,
        done: &mpsc::Sender<Done>,
    ) {
        match action {
            Action::Perform { token, command } => {
                let (this, done) = (self.clone(), done.clone());
                tokio::spawn(async move {
                    let outcome = this.perform(command).await;
                    let _ = done.send((asked, token, outcome)).await;
                });
            }
            Action::Reply { to, payload } => {
                if let Err(error) = socket.answer(&payload, to, asked).await {
                    debug!(%error, %to, "an answer to a change of a session did not leave");
                }
            }
            Action::Drop(reason) => {
                debug!(%reason, "a request to change a session was dropped");
                self.counters.add("radius_coa_drop", reason.label());
            }
        }
    }

    /// Carries out a request.
    async fn perform(&self, command: Command) -> Result<(), ErrorCause> {
        let store = &self.local.store;
        // This node may not have heard of the session yet.
        store.read_index().await.map_err(|error| unavailable(&error))?;
        let state = store.state();
        let (label, change) = match command {
            Command::Disconnect(selector) => {
                let session = found(state, selector).await?;
                ("disconnect", Change::Disconnect { session, reason: DownReason::AdminReset })
            }
            Command::Change(selector, limits) => {
                ("change", Change::ChangeTerms(change(found(state, selector).await?, *limits)))
            }
        };
        let committed = store.propose(change).await.map_err(|error| unavailable(&error))?;
        match committed.accepted() {
            Ok(_) => {
                self.counters.add("radius_coa", label);
                Ok(())
            }
            Err(Refusal::UnknownSession) => Err(ErrorCause::SessionContextNotFound),
            Err(refusal) => {
                debug!(%refusal, "a change of a session was refused");
                Err(ErrorCause::InvalidRequest)
            }
        }
    }
}

fn unavailable(error: &ProposeError) -> ErrorCause {
    debug!(%error, "a change of a session cannot be carried out now");
    ErrorCause::ResourcesUnavailable
}

fn change(session: SessionId, limits: Limits) -> ChangeTerms {
    let rate = limits.rate;
    let terms = names::terms(limits);
    ChangeTerms { session, down_bps: rate.down_bps, up_bps: rate.up_bps, terms }
}

/// The only session that fits. What has to look at all of them does so beside those who serve subscribers.
async fn found(state: Arc<State>, selector: Selector) -> Result<SessionId, ErrorCause> {
    if selector.session_id.is_some() || selector.ipv4.is_some() {
        return find(&state, &selector);
    }
    let found = scan(move || find(&state, &selector)).await;
    found.map_err(|_| ErrorCause::ResourcesUnavailable)?
}

fn find(state: &State, selector: &Selector) -> Result<SessionId, ErrorCause> {
    let fits = |session: &&Arc<Session>| {
        names::of_session(session).is_some_and(|(id, has)| selector.fits(&id, &has))
    };
    if let Some(id) = &selector.session_id {
        let session = SessionId::of_accounting_id(id).and_then(|id| state.session(id));
        let session = session.filter(fits).ok_or(ErrorCause::SessionContextNotFound)?;
        return Ok(session.id);
    }
    if let Some(address) = selector.ipv4 {
        let session = state.session_by_address(address).filter(fits);
        return session.map(|session| session.id).ok_or(ErrorCause::SessionContextNotFound);
    }
    let mut found = state.sessions().filter(fits);
    let session = found.next().ok_or(ErrorCause::SessionContextNotFound)?;
    match found.next() {
        None => Ok(session.id),
        Some(_) => Err(ErrorCause::MultipleSessionSelectionUnsupported),
    }
}
