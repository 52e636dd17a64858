//! Tests what becomes of attributes that depend on the login and on the pools.

use super::*;
use crate::radius::accept;
use ::radius::{Accept, Attributes, attr};
use std::assert_matches;

/// Returns what a PPPoE login is granted with this reply.
fn granted(reply: &Attributes) -> Grant {
    let mut fixture = Fixture::with_radius("radius");
    PppoeClient::new("x").connect(&mut fixture);
    let (_, request) = fixture.take_login();
    let (outcome, _) = accept::outcome(Accept::read(reply), &request, &fixture.state);
    let LoginOutcome::Accepted(grant) = outcome else {
        panic!("the login is not accepted: {outcome:?}");
    };
    *grant
}

#[test]
fn a_netmask_routes_only_a_network_outside_the_pools() {
    let rows = [
        ([203, 0, 113, 241], [255, 255, 255, 248], Some("203.0.113.240/29")),
        ([203, 0, 113, 241], [255, 255, 255, 255], None),
        ([100, 64, 0, 7], [255, 255, 255, 0], None),
    ];
    for (address, mask, want) in rows {
        let mut reply = Attributes::default();
        reply.push(attr::FRAMED_IP_ADDRESS, &Ipv4Addr::from(address));
        reply.push(attr::FRAMED_IP_NETMASK, &Ipv4Addr::from(mask));
        let want = Vec::from_iter(want.map(|network| network.parse::<model::Ipv4Net>().unwrap()));
        assert_eq!(granted(&reply).authorisation.answer.routes, want, "{address:?} {mask:?}");
    }
}

#[test]
fn a_volume_that_is_not_applied_is_unusable() {
    let mut reply = Attributes::default();
    reply.push(attr::ERX_SERVICE_VOLUME, &1000_u32);
    let unusable = granted(&reply).authorisation.answer.terms.unusable;
    assert_matches!(&unusable[..], [one] if one.starts_with("ERX-Service-Volume"));
}

#[test]
fn a_juniper_service_limit_of_zero_is_no_limit() {
    for (seconds, unusable) in [(0, 0), (60, 1)] {
        let mut reply = Attributes::default();
        reply.push(attr::ERX_SERVICE_TIMEOUT, &u32::from_be_bytes([1, 0, 0, seconds]));
        assert_eq!(granted(&reply).authorisation.answer.terms.unusable.len(), unusable);
    }
}

#[test]
fn a_coa_may_repeat_the_netmask_and_the_routes_but_not_change_them() {
    let mut fixture = Fixture::with_radius("radius");
    PppoeClient::new("x").connect(&mut fixture);
    let (id, request) = fixture.take_login();
    let network = "203.0.113.240/29".parse().unwrap();
    let grant = Grant {
        address: Some(Ipv4Addr::new(203, 0, 113, 241)),
        authorisation: model::Authorisation {
            identity: request.names.identity.clone(),
            answer: model::RadiusAnswer { routes: vec![network], ..request.names.answer.clone() },
        },
        ..Grant::default()
    };
    fixture.engine.on_login(
        id,
        LoginOutcome::Accepted(Box::new(grant)),
        &fixture.state,
        fixture.now,
    );
    fixture.deliver();
    let session = fixture.state.sessions().next().unwrap();

    let other = "198.51.100.0/29".parse().unwrap();
    for (prefix_len, route, is_accepted) in
        [(29, network, true), (28, network, false), (29, other, false)]
    {
        let mut limits = ::radius::Limits { repeated_routes: vec![route], ..Default::default() };
        limits.dhcp.prefix_len = Some(prefix_len);
        let now = (model::Usage::default(), fixture.state.time());
        let (command, _) = crate::radius::dynamic::command(session, limits, now, &fixture.state);
        assert_eq!(command.is_ok(), is_accepted, "/{prefix_len} and {route}");
    }
}
