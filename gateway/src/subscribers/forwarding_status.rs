//! How the kernel of the node that serves a session deals with its packets.

use crate::peer::{NodeContext, Request};
use api::ReadLevel;
use dataplane::Overhead;
use model::{Session, SessionId};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// How long the owner may take to say it.
const WITHIN: Duration = Duration::from_millis(300);

/// As the owner's kernel was told.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Serving {
    /// `cake`, `htb` or `policer`; nothing without a rate.
    pub shaper: Option<String>,
    /// Name of the overhead profile, when packets count more than their IP length.
    pub overhead: Option<String>,
    /// `fast`, `connections` or `stack`.
    pub forwarding: Option<String>,
    /// Packets that were dropped because the port block was full.
    pub refused: u64,
}

impl Serving {
    /// What this node's own kernel does.
    #[must_use]
    pub fn here(local: &NodeContext, session: SessionId) -> Option<Self> {
        let plane = local.dataplane.as_ref()?;
        let forwarding = plane.forwarding(session)?;
        let shaped = plane.shaped(session);
        let overhead = shaped.map(|shaped| shaped.overhead.name);
        Some(Self {
            shaper: shaped.map(|shaped| shaped.by.to_owned()),
            overhead: overhead.filter(|name| *name != Overhead::IP.name).map(str::to_owned),
            forwarding: Some(forwarding.way.to_owned()),
            refused: forwarding.refused,
        })
    }

    /// Asks the owner of the session's group. A local read is about this node's own kernel.
    pub async fn of(local: &NodeContext, session: &Session, level: ReadLevel) -> Option<Self> {
        let owner = local.store.state().group(session.group)?.owner;
        match owner.filter(|owner| *owner != local.me && level != ReadLevel::Local) {
            None => Self::here(local, session.id),
            Some(owner) => {
                let request = Request::Serving { session: session.id };
                // A node of another version does not know the question.
                local.ask::<Option<Self>>(owner, &request, WITHIN).await.ok().flatten()
            }
        }
    }
}
