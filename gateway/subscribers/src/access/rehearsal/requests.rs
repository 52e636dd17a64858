//! The login that would take the place of a captured Access-Request, and how its request would differ.

use crate::access::admission::{AccessFacts, Application, HostFacts};
use crate::access::carrier::LinkId;
use crate::access::login::LoginRequest;
use config::DhcpLogin;
use context::settings::running;
use model::{AgentIds, Attachment, GroupId, GroupService, MacAddr, PortId, SecretOctets, Vlans};
use ppp::{Credentials, LinkParameters};
use raft_store::{SessionLimits, State};
use status::rehearsal::{CapturedLogin, LoginKind, RequestDifference};

/// The PPPoE session ID of every login.
pub(super) const SID: u16 = 1;
/// Stands for a host whose request shows no MAC address.
const SOME_MAC: MacAddr = MacAddr([2, 0, 0, 0, 0, 1]);
const PPPOE_MTU: u16 = 1492;

fn service(kind: LoginKind) -> GroupService {
    match kind {
        LoginKind::Ppp => GroupService::Pppoe,
        LoginKind::Dhcp => GroupService::Dhcp,
    }
}

fn mac_of(login: &CapturedLogin) -> Option<MacAddr> {
    login.calling_station_id.parse().or_else(|_| login.username.parse()).ok()
}

/// Returns the host of a login. Its VLAN is a number in the name of the old gateway's port for which a pool is set,
/// or else the last number there.
pub(super) fn host(login: &CapturedLogin, group: GroupId, state: &State) -> Attachment {
    let pools = Vec::from_iter(state.pools_of(group, service(login.kind)));
    let names = [&login.nas_port_id, &login.called_station_id];
    let numbers = names.into_iter().flat_map(|name| name.split(|c: char| !c.is_ascii_digit()));
    let mut vlans = numbers.filter_map(|digits| digits.parse::<u16>().ok());
    let outer = vlans.find(|vlan| pools.iter().any(|pool| pool.options.vlans.contains(*vlan)));
    let last_number = login.nas_port_id.rsplit(|c: char| !c.is_ascii_digit()).next();
    // Where each pool is for certain VLANs and the request names none, the first pool stands for the right one.
    let has_default =
        pools.iter().any(|pool| pool.options.vlans.is_empty() && !pool.options.is_on_request);
    let outer = match outer {
        Some(vlan) => Some(vlan),
        None if has_default => {
            last_number.and_then(|digits| digits.parse().ok()).filter(|vlan| *vlan < 4095)
        }
        None => pools.iter().find_map(|pool| pool.options.vlans.iter().next()),
    };
    Attachment {
        port: PortId(1),
        vlans: Vlans { outer: outer.unwrap_or(0), inner: 0 },
        mac: mac_of(login).unwrap_or(SOME_MAC),
    }
}

/// Returns the facts for admission, or why the host would get no answer at all.
pub(super) fn application(
    login: &CapturedLogin,
    host: Attachment,
    group: GroupId,
    state: &State,
) -> Result<Application, String> {
    let service = service(login.kind);
    if let Some(group) = state.group(group)
        && !group.services.contains(&service)
    {
        return Err(format!("groups.{}.services lacks {}", group.name, service.label()));
    }
    let mut agent = AgentIds::default();
    let access = match login.kind {
        LoginKind::Ppp => AccessFacts::Ppp {
            link: LinkId::Pppoe { sid: SID },
            credentials: credentials(login),
            limits: SessionLimits::default(),
        },
        LoginKind::Dhcp => {
            // A name that is made from option 82 is taken to come out the same.
            agent.circuit_id.clone_from(&login.username);
            agent.remote_id.clone_from(&login.username);
            let mut pools = state.pools_of(group, service);
            AccessFacts::Host(HostFacts {
                asks_radius: running(state).config.radius.dhcp != DhcpLogin::Open
                    || pools.any(|pool| pool.options.has_first_packet_login()),
                is_stranger: false,
                subscriber_id: login.username.clone(),
                reserved: None,
                claims: Vec::new(),
            })
        }
    };
    Ok(Application { host, agent, session: None, access })
}

/// Returns credentials without a password. Only their kind matters: PAP cannot be repeated.
fn credentials(login: &CapturedLogin) -> Credentials {
    let username = login.username.clone();
    if login.is_pap {
        Credentials::Pap { username, password: SecretOctets::new("") }
    } else {
        Credentials::Chap {
            username,
            id: 0,
            challenge: Default::default(),
            response: Default::default(),
        }
    }
}

pub(super) fn link(login: &CapturedLogin) -> LinkParameters {
    let username = login.username.clone();
    LinkParameters { username, local_magic: 1, peer_magic: 2, mtu: PPPOE_MTU, mru: PPPOE_MTU }
}

pub(super) fn why_not_asked(kind: LoginKind) -> &'static str {
    match kind {
        LoginKind::Ppp => "RADIUS is not asked: set radius.login to radius",
        LoginKind::Dhcp => "RADIUS is not asked: set radius.dhcp to mac or circuit-id",
    }
}

/// Adds the first example of each attribute that Tandem would send in another form.
pub(super) fn compare(old: &CapturedLogin, new: &LoginRequest, found: &mut Vec<RequestDifference>) {
    let new = crate::radius::identity(
        &new.names.identity,
        new.attachment,
        new.service,
        &new.agent,
        String::new(),
    );
    let username = String::from_utf8_lossy(&new.username);
    let mut pairs = vec![("NAS-Port-Id", &old.nas_port_id, &*new.port_id, "nas_port_id")];
    if old.kind == LoginKind::Dhcp {
        pairs.push(("User-Name", &old.username, &username, "dhcp_username"));
    }
    if mac_of(old).is_some() {
        pairs.push((
            "Calling-Station-Id",
            &old.calling_station_id,
            &new.calling_station,
            "calling_station_id",
        ));
    }
    for (attribute, old_value, new_value, key) in pairs {
        let is_known =
            found.iter().any(|known| known.kind == old.kind && known.attribute == attribute);
        if !is_known && !old_value.is_empty() && old_value != new_value {
            found.push(RequestDifference {
                kind: old.kind,
                attribute: attribute.to_owned(),
                old: old_value.clone(),
                new: new_value.to_owned(),
                setting: format!("radius.formats.{key}"),
            });
        }
    }
}
