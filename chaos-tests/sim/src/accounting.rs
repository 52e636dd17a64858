//! The RADIUS accounting server, and the checks of its records.

use anyhow::{Context as _, Result, bail, ensure};
use model::{Secret, SessionId};
use radius::server::Received;
use radius::{Attributes, Code, attr};
use serde_json::{Value, json};
use std::collections::BTreeMap;

const SECRET: &str = "shared with the server";
/// Values of Acct-Status-Type.
const START: u32 = 1;
const STOP: u32 = 2;

/// The records of one session. A failover may repeat them.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Account {
    /// The Event-Timestamp of its Start.
    pub(crate) start: Option<u32>,
    /// The Event-Timestamp and the uploaded bytes of its Stop.
    pub(crate) stop: Option<(u32, u32)>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Server {
    pub(crate) accounts: BTreeMap<SessionId, Account>,
    violation: Option<String>,
}

/// Returns the section `radius`.
pub(crate) fn configuration() -> Value {
    let servers = json!({"a": {"address": "192.0.2.100", "secret": SECRET}});
    json!({"accounting": {"servers": servers}})
}

impl Server {
    /// Records a request and returns the response.
    pub(crate) fn receive(&mut self, datagram: &[u8]) -> Option<Vec<u8>> {
        self.record(datagram).map_err(|error| self.violation.get_or_insert(error.to_string())).ok()
    }

    fn record(&mut self, datagram: &[u8]) -> Result<Vec<u8>> {
        let secret = Secret::new(SECRET);
        let request = Received::open(datagram, &secret)?;
        let value = |id| request.packet.attributes.get(id).with_context(|| format!("no {id}"));
        let number = |id| anyhow::Ok(u32::from_be_bytes(value(id)?.try_into()?));
        let id = std::str::from_utf8(value(attr::ACCT_SESSION_ID)?)?;
        let id = SessionId::of_accounting_id(id).context("an unknown Acct-Session-Id")?;
        let (account, at) = (self.accounts.entry(id).or_default(), number(attr::EVENT_TIMESTAMP)?);
        match number(attr::ACCT_STATUS_TYPE)? {
            START => ensure!(*account.start.get_or_insert(at) == at, "two Starts of {id} differ"),
            STOP => {
                ensure!(account.start.is_some(), "the Stop of session {id} precedes its Start");
                let stop = (at, number(attr::ACCT_INPUT_OCTETS)?);
                let first = *account.stop.get_or_insert(stop);
                ensure!(first == stop, "two Stops of session {id} differ: {first:?}, {stop:?}");
            }
            _interim => {}
        }
        Ok(request.answer(Code::AccountingResponse, &Attributes::default(), &secret)?)
    }

    /// Fails if a record was malformed, out of order, or a repetition with other values.
    pub(crate) fn check(&self) -> Result<()> {
        match &self.violation {
            Some(violation) => bail!("accounting: {violation}"),
            None => Ok(()),
        }
    }
}
