//! The provider's RADIUS server, and the real RADIUS engines that talk to it in signed datagrams.

use crate::limits::RADIUS_MINIMUM;
use crate::node::Surroundings;
use crate::step::{
    Account, Attributes, Event as Change, Extra, Mistake, NETWORKS, RENAMED, SUBSCRIBERS, TOP_UP_S,
    Tunnelled, Vendor, is_dhcp,
};
use anyhow::{Context as _, Result, bail};
use chaos_tests::lab::cluster::user_name;
use chaos_tests::lab::subscribers::{Relay, mac_of};
use context::settings::running;
use model::{Secret, Tick, UnixMs};
use radius::server::Received;
use radius::{
    Action, Answer, Client, Code, Config, Event, Record, Request, Server, Status, Token, attr, coa,
};
use raft_store::State;
use std::net::{Ipv4Addr, SocketAddr};
use subscribers::access::{LoginId, LoginOutcome, LoginRequest};
use subscribers::radius::{accept, dynamic};

pub(crate) const ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 10);
pub(crate) const SECRET: &str = "shared with the server";
/// A DHCP client's Session-Timeout.
pub(crate) const LEASE_S: u32 = 7200;

pub(crate) struct Billing {
    /// The answer for each subscriber. `None` is a reject.
    pub(super) replies: [Option<Attributes>; SUBSCRIBERS],
    pub(super) accounts: [Account; SUBSCRIBERS],
    tunnelled: Tunnelled,
    logins: Client,
    /// The server's own client, for CoA.
    changes: Client,
    coa: coa::Server,
    outcomes: Vec<(LoginId, LoginOutcome)>,
}

pub(crate) fn server() -> SocketAddr {
    (ADDRESS, 1812).into()
}

pub(crate) fn client() -> Client {
    Client::new(Config::authentication(vec![Server {
        address: server(),
        secret: Secret::new(SECRET),
    }]))
}

/// Answers subscriber `i`'s Access-Request. `None` is a reject.
pub(crate) fn answer(request: &Received, i: usize, reply: Option<Attributes>) -> Result<Vec<u8>> {
    let mut attributes = reply.map(|reply| encode(reply, i)).unwrap_or_default();
    if i == RENAMED && reply.is_some() {
        attributes.push(attr::USER_NAME, &user_name(i));
    }
    let code = if reply.is_some() { Code::AccessAccept } else { Code::AccessReject };
    Ok(request.answer(code, &attributes, &Secret::new(SECRET))?)
}

/// Returns a subscriber's Calling-Station-Id.
fn station(i: usize, is_tunnelled: bool) -> String {
    if is_tunnelled { Relay::line_of(i).numbers().0 } else { mac_of(i).to_string() }
}

/// Returns the subscriber that has a Calling-Station-Id.
fn subscriber_at(id: &[u8], tunnelled: Tunnelled) -> Result<usize> {
    let found = (0..SUBSCRIBERS).find(|i| station(*i, tunnelled[*i]).as_bytes() == id);
    found.with_context(|| format!("unknown Calling-Station-Id {}", id.escape_ascii()))
}

/// Returns the CoA-Request of an event, or else a Disconnect-Request.
pub(crate) fn dynamic_request(i: usize, is_tunnelled: bool, event: Change) -> Request {
    let text = |extra: Extra| {
        if let Extra::Turbo(mbps) = extra {
            format!("turbo({mbps}M)")
        } else {
            extra.name().to_owned()
        }
    };
    let is_cisco = i.is_multiple_of(2);
    let mut attributes = radius::Attributes::default();
    if let Change::Coa(change) = event {
        attributes = encode(change, i);
    } else if let Change::Activate(extra) = event {
        let (id, prefix) = if is_cisco {
            (attr::CISCO_AVPAIR, "subscriber:sa=")
        } else {
            (attr::ERX_SERVICE_ACTIVATE, "\u{1}")
        };
        attributes.push(id, &format!("{prefix}{}", text(extra)));
    } else if let Change::Deactivate(extra) = event {
        let (id, prefix) = if is_cisco {
            (attr::CISCO_AVPAIR, "subscriber:sd=")
        } else {
            (attr::ERX_SERVICE_DEACTIVATE, "")
        };
        attributes.push(id, &format!("{prefix}{}", text(extra)));
    } else if let Change::DeactivatePlan(plan) = event {
        attributes.push(attr::ERX_SERVICE_DEACTIVATE, &plan.name().to_owned());
    }
    attributes.push(attr::CALLING_STATION_ID, &station(i, is_tunnelled));
    let code =
        if event == Change::DisconnectRequest { Code::DisconnectRequest } else { Code::CoaRequest };
    Request::dynamic(code, attributes)
}

/// Adds a Start, or a Stop with its bytes, of a session or of one of its services.
pub(crate) fn count(account: &mut Account, service: Option<&str>, stop: Option<u64>) {
    let is_extra = |text: &str| {
        [Extra::Turbo(0), Extra::Redirect].iter().any(|extra| text.contains(extra.name()))
    };
    match (service, stop) {
        (None, None) => account.starts += 1,
        (None, Some(bytes)) => {
            (account.stops, account.bytes) = (account.stops + 1, account.bytes + bytes)
        }
        (Some(text), None) => account.extras = account.extras.wrapping_add(is_extra(text).into()),
        (Some(text), Some(_)) => {
            account.extras = account.extras.wrapping_sub(is_extra(text).into())
        }
    }
}

/// Sends a request, and passes it the response that `respond` gives.
pub(crate) fn exchange(
    client: &mut Client,
    request: Request,
    now: Tick,
    respond: impl FnOnce(&[u8]) -> Result<Vec<u8>>,
) -> Result<Answer> {
    let sent = client.step(Event::Submit { token: Token(0), request, random: [7; 16] }, now);
    let [Action::Send { socket, payload, .. }] = &sent[..] else { bail!("not sent: {sent:?}") };
    let response = Event::Datagram { socket: *socket, from: server(), octets: &respond(payload)? };
    match client.step(response, now).pop() {
        Some(Action::Answered { answer, .. }) => Ok(answer),
        other => bail!("no answer: {other:?}"),
    }
}

impl Billing {
    pub(super) fn new(tunnelled: Tunnelled) -> Self {
        Self {
            replies: [Some(Attributes::default()); SUBSCRIBERS],
            accounts: Default::default(),
            tunnelled,
            logins: client(),
            changes: client(),
            coa: coa::Server::new(),
            outcomes: Vec::new(),
        }
    }

    fn ask(&mut self, login: &LoginRequest, state: &State, now: Tick) -> Result<LoginOutcome> {
        let respond = |request: &[u8]| {
            let request = Received::open(request, &Secret::new(SECRET))?;
            let station = request.packet.attributes.get(attr::CALLING_STATION_ID);
            let i = subscriber_at(station.unwrap_or_default(), self.tunnelled)?;
            answer(&request, i, self.replies[i])
        };
        let answer = exchange(&mut self.logins, accept::request(login, state), now, respond)?;
        let Answer::Accept(accept) = answer else {
            return Ok(LoginOutcome::Rejected { message: String::new() });
        };
        Ok(accept::outcome(*accept, login, state).0)
    }

    /// Sends a CoA-Request or Disconnect-Request. `perform` executes what the gateway has read.
    pub(super) fn send(
        &mut self,
        request: Request,
        state: &State,
        (now, wall): (Tick, UnixMs),
        perform: impl FnOnce(coa::Command) -> Result<(), coa::ErrorCause>,
    ) -> Result<()> {
        let (cfg, coa) =
            (dynamic::server_config(&running(state).config.radius, state), &mut self.coa);
        let respond = |request: &[u8]| {
            let action = coa.on_datagram(server(), request, now, wall, &cfg);
            let coa::Action::Perform { token, command } = action else {
                bail!("not read: {action:?}")
            };
            match coa.on_outcome(token, perform(command)) {
                Some(coa::Action::Reply { payload, .. }) => Ok(payload),
                other => bail!("no response: {other:?}"),
            }
        };
        exchange(&mut self.changes, request, now, respond).map(drop)
    }
}

impl Surroundings for Billing {
    fn login(&mut self, id: LoginId, login: &LoginRequest, state: &State, now: Tick) -> Result<()> {
        let outcome = self.ask(login, state, now)?;
        self.outcomes.push((id, outcome));
        Ok(())
    }

    fn outcomes(&mut self, _: &State, _: Tick) -> Result<Vec<(LoginId, LoginOutcome)>> {
        Ok(std::mem::take(&mut self.outcomes))
    }

    fn record(&mut self, record: &Record) -> Result<()> {
        let i = subscriber_at(record.identity.calling_station.as_bytes(), self.tunnelled)?;
        let stop = if let Status::Stop(usage, _) = record.status {
            Some(usage.output_octets)
        } else {
            None
        };
        count(
            &mut self.accounts[i],
            record.service.as_ref().map(|(service, _)| &*service.text),
            stop,
        );
        Ok(())
    }
}

/// Writes attributes as their vendor does.
fn encode(given: Attributes, i: usize) -> radius::Attributes {
    let mut all = radius::Attributes::default();
    let parameters = match (given.vendor, given.plan, given.rates) {
        (Vendor::Juniper, Some(_), [Some(down), Some(up)]) => format!("({down}M,{up}M)"),
        _ => String::new(),
    };
    if parameters.is_empty() {
        encode_rates(given, &mut all);
    }
    let (plan, filter, pool) = match given.vendor {
        Vendor::Tandem => ((attr::TANDEM_PLAN, ""), (attr::FILTER_ID, ""), (attr::FRAMED_POOL, "")),
        Vendor::Mikrotik => {
            ((attr::MIKROTIK_GROUP, ""), (attr::MIKROTIK_ADDRESS_LIST, ""), (attr::FRAMED_POOL, ""))
        }
        Vendor::Cisco => (
            (attr::CISCO_AVPAIR, "ip:sub-qos-policy-out="),
            (attr::CISCO_AVPAIR, "ip:inacl="),
            (attr::CISCO_AVPAIR, "ip:addr-pool="),
        ),
        Vendor::Huawei => {
            ((attr::HUAWEI_QOS_PROFILE_NAME, ""), (attr::FILTER_ID, ""), (attr::FRAMED_POOL, ""))
        }
        Vendor::Juniper => (
            (attr::ERX_SERVICE_ACTIVATE, "\u{2}"),
            (attr::FILTER_ID, ""),
            (attr::ERX_ADDRESS_POOL_NAME, ""),
        ),
        Vendor::AccelPpp => ((attr::FILTER_ID, ""), (attr::FILTER_ID, ""), (attr::FRAMED_POOL, "")),
    };
    let mistake = given.mistake.map(|mistake| {
        let attribute = match mistake {
            Mistake::UnknownPlan => plan,
            Mistake::UnknownPool => pool,
            Mistake::BadRate => (attr::MIKROTIK_RATE_LIMIT, ""),
        };
        (attribute, Some(mistake.text().to_owned()))
    });
    let texts = [
        (plan, given.plan.map(|plan| plan.name().to_owned() + &parameters)),
        (filter, given.filter.map(|filter| filter.name().to_owned())),
        (pool, given.pool.map(|pool| pool.name(i))),
        ((attr::FRAMED_ROUTE, ""), given.route.map(|route| NETWORKS[route].to_owned())),
        ((attr::TANDEM_LIMIT, ""), given.limit.map(|limit| limit.text().to_owned())),
    ];
    for ((attribute, prefix), text) in texts.into_iter().chain(mistake) {
        all.push_some(attribute, text.map(|text| format!("{prefix}{text}")).as_ref());
    }
    let timeout_s = if is_dhcp(i) { LEASE_S } else { TOP_UP_S };
    all.push_some(attr::SESSION_TIMEOUT, given.has_timeout.then_some(&timeout_s));
    all
}

fn encode_rates(
    Attributes { vendor, rates, has_minimum, .. }: Attributes,
    all: &mut radius::Attributes,
) {
    let (pair, unit) = match (vendor, rates) {
        (Vendor::Mikrotik, [Some(down), Some(up)]) => {
            let [min_down, min_up] = RADIUS_MINIMUM;
            let rest = has_minimum.then(|| format!(" 0/0 0/0 0/0 8 {min_up}M/{min_down}M"));
            let text = format!("{up}M/{down}M{}", rest.unwrap_or_default());
            return all.push(attr::MIKROTIK_RATE_LIMIT, &text);
        }
        (Vendor::Cisco, [Some(down), Some(up)]) => {
            return all.push(attr::CISCO_ACCOUNT_INFO, &format!("QU;{up}000000;D;{down}000000"));
        }
        (Vendor::AccelPpp, [Some(down), Some(up)]) => {
            return all.push(attr::FILTER_ID, &format!("{down}000/{up}000"));
        }
        (Vendor::AccelPpp, _) => {
            ([attr::PPPD_DOWNSTREAM_SPEED_LIMIT, attr::PPPD_UPSTREAM_SPEED_LIMIT], 1000)
        }
        (Vendor::Huawei, _) => {
            ([attr::HUAWEI_OUTPUT_AVERAGE_RATE, attr::HUAWEI_INPUT_AVERAGE_RATE], 1_000_000)
        }
        _ => ([attr::WISPR_BANDWIDTH_MAX_DOWN, attr::WISPR_BANDWIDTH_MAX_UP], 1_000_000),
    };
    for (attribute, mbps) in pair.into_iter().zip(rates) {
        all.push_some(attribute, mbps.map(|mbps| mbps * unit).as_ref());
    }
}
