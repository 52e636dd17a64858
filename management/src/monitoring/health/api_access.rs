//! The check of who can connect to the console and the API.

use api::types::problem::{CheckResult, HealthCheck};
use context::NodeContext;
use context::settings::running;
use std::net::{IpAddr, SocketAddr};

/// From where an address can be reached, the narrowest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Scope {
    /// Only from the operator's own networks.
    Private,
    /// It is reserved for documentation or benchmarks, so it says nothing about the network around it.
    Reserved,
    Public,
}

impl Scope {
    fn of(address: IpAddr) -> Self {
        match address.to_canonical() {
            IpAddr::V4(v4)
                if model::private_block(v4).is_some() || v4.is_loopback() || v4.is_link_local() =>
            {
                Self::Private
            }
            IpAddr::V4(v4) if v4.is_documentation() => Self::Reserved,
            IpAddr::V4(v4) => match v4.octets() {
                // The ranges above unicast.
                [224..=255, ..] => Self::Private,
                // RFC 2544.
                [198, 18 | 19, ..] => Self::Reserved,
                _ => Self::Public,
            },
            IpAddr::V6(v6) => match v6.segments() {
                // RFC 3849 and RFC 9637.
                [0x2001, 0xdb8, ..] | [0x3fff, 0..=0xfff, ..] => Self::Reserved,
                [0x2000..=0x3fff, ..] => Self::Public,
                _ => Self::Private,
            },
        }
    }
}

/// Returns the sockets on which a listener answers, on a host with the addresses `own`.
fn sockets(listener: SocketAddr, own: &[IpAddr]) -> Vec<SocketAddr> {
    if !listener.ip().is_unspecified() {
        return vec![listener];
    }
    // A listener on `[::]` accepts IPv4 too.
    let covered = own.iter().filter(|address| listener.is_ipv6() || address.is_ipv4());
    covered.map(|address| SocketAddr::new(*address, listener.port())).collect()
}

/// Judges the sockets of a node that admits any host.
fn judge_open(node: &str, sockets: &[SocketAddr]) -> Option<CheckResult> {
    let widest = sockets.iter().max_by_key(|socket| Scope::of(socket.ip()))?;
    Some(match Scope::of(widest.ip()) {
        Scope::Private => CheckResult::Good(
            "the web console and the API listen on private addresses only".to_owned(),
        ),
        Scope::Reserved => CheckResult::Unknown(format!(
            "any host that reaches {widest} can connect to the web console and the API, since api.allowed \
             admits all. Whether the Internet does is not known"
        )),
        Scope::Public => {
            let cause = format!("The web console and the API of {node} are open to the Internet");
            let next_step = format!(
                "Any host can connect to {widest}, try passwords and read /metrics. List your networks with \
                 `bngctl config set api.allowed NETWORK,NETWORK`, and commit. If a firewall in front restricts access, \
                 acknowledge this warning."
            );
            CheckResult::Bad(HealthCheck::ApiAccess.warning(cause, next_step))
        }
    })
}

pub(super) async fn check(context: &NodeContext) -> Vec<CheckResult> {
    let node = &context.config.name;
    let state = context.store.state();
    let api = running(&state).config.api.clone();
    let networks = crate::auth::allowlist::networks(&api, &state);
    drop(state);
    if networks.iter().all(|network| network.prefix_len() > 0) {
        let whom =
            if api.allowed.is_empty() { "private networks" } else { "the networks in api.allowed" };
        return vec![CheckResult::Good(format!("the web console and the API answer only {whom}"))];
    }

    let Ok(own) = tokio::task::spawn_blocking(dataplane::host::addresses).await else {
        return vec![CheckResult::Unknown("cannot list the host's addresses".to_owned())];
    };
    let own: Vec<IpAddr> = own.iter().map(|(_, network)| network.addr()).collect();
    let mut all = sockets(context.config.api_listen, &own);
    if let Some(aifw) = api.aifw.listen() {
        all.extend(sockets(aifw, &own));
    }
    Vec::from_iter(judge_open(node, &all))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_listener_on_a_public_address_is_a_problem() {
        let rows: [(&str, &[&str], Scope); 7] = [
            ("0.0.0.0:8443", &["127.0.0.1", "10.0.0.2", "100.64.0.1"], Scope::Private),
            ("0.0.0.0:8443", &["10.0.0.2", "100.128.0.1"], Scope::Public),
            ("10.0.0.2:8443", &["10.0.0.2", "100.128.0.1"], Scope::Private),
            ("0.0.0.0:8443", &["10.0.0.2", "2a00::1"], Scope::Private),
            ("[::]:8443", &["10.0.0.2", "2a00::1"], Scope::Public),
            ("[::]:8443", &["fd00::1", "fe80::1", "::1"], Scope::Private),
            ("[::]:8443", &["198.51.100.2", "2001:db8::1"], Scope::Reserved),
        ];
        for (listener, own, want) in rows {
            let own: Vec<IpAddr> = own.iter().map(|address| address.parse().unwrap()).collect();
            let found = match judge_open("bng1", &sockets(listener.parse().unwrap(), &own)).unwrap()
            {
                CheckResult::Good(_) => Scope::Private,
                CheckResult::Unknown(_) => Scope::Reserved,
                CheckResult::Bad(_) => Scope::Public,
            };
            assert_eq!(found, want, "{listener} with {own:?}");
        }
    }
}
