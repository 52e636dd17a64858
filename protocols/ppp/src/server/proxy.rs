//! Proxy LCP and proxy authentication: continues the negotiation that a LAC has begun. RFC 2661 §4.4.5.

use super::{Action, Phase, Run, Server};
use crate::auth::Credentials;
use crate::automaton::Automaton;
use crate::config::AuthProtocol;
use crate::lcp::Auth;
use model::l2tp::Proxy;

impl Server {
    /// Starts the link of an L2TP call, and adopts as much of the LAC's negotiation as is acceptable.
    pub(super) fn connected(&mut self, proxy: Option<&Proxy>, run: &mut Run<'_>) {
        self.start(run);

        // In any phase other than `Listen`, the engine was running already or `start` has refused the peer.
        if self.phase == Phase::Listen
            && let Some(proxy) = proxy
            && let Some(options) = self.lcp.options.of_proxy(proxy, &run.policy)
        {
            self.lcp = Automaton::opened(options, 0, &run.policy);
            self.phase = Phase::Authenticate;
            self.establish_by = Some(run.now + run.cfg.auth_timeout);
            match self.adopt_credentials(proxy) {
                Some(credentials) => run.actions.push(Action::Authenticate(credentials)),
                None => self.lcp_up(run),
            }
        } else {
            // The peer takes LCP for open and would not send first, so we do not wait for its first frame.
            self.start_lcp(run);
        }
    }

    /// Takes the credentials that the LAC has collected. Returns `None` if the peer must authenticate again.
    fn adopt_credentials(&mut self, proxy: &Proxy) -> Option<Credentials> {
        let given = proxy.auth.as_ref()?;
        let protocol =
            if given.challenge.is_some() { AuthProtocol::ChapMd5 } else { AuthProtocol::Pap };
        // The credentials must be of the protocol that LCP has agreed on.
        if self.lcp.options.auth != Auth::Required(protocol) {
            return None;
        }
        self.auth.as_mut()?.adopt(given)
    }
}

#[cfg(test)]
mod tests {
    use crate::{Action, AuthOutcome, Event, Seed, Server, ServerConfig};
    use model::l2tp::{Proxy, ProxyAuth};
    use model::{SecretOctets, Tick};
    use std::assert_matches;

    const CHAP: &[u8] = &[1, 4, 5, 0xb4, 3, 5, 0xc2, 0x23, 5, 5, 6, 0, 0, 0, 7];
    const PAP: &[u8] = &[1, 4, 5, 0xb4, 3, 4, 0xc0, 0x23];
    const PEER: &[u8] = &[1, 4, 5, 0x78, 5, 6, 0, 0, 0, 9];

    /// Returns the actions up to the acceptance of any credentials.
    fn connect(sent: &[u8], challenge: Option<&[u8]>) -> Vec<Action> {
        let (challenge, response) = (challenge.map(<[u8]>::to_vec), SecretOctets::new([1; 16]));
        let auth = Some(ProxyAuth { name: b"ann".to_vec(), id: 42, challenge, response });
        let proxy = Proxy { sent_options: sent.to_vec(), received_options: PEER.to_vec(), auth };
        let mut server =
            Server::new(Seed { magic: 1, challenge: [2; 16], chap_id: 3 }).with_mru(1460);
        let accepted = Event::Auth(AuthOutcome::Accepted { message: String::new() });
        let events = [Event::Connected(Some(&proxy)), accepted].into_iter();
        events.flat_map(|event| server.step(event, Tick::ZERO, &ServerConfig::default())).collect()
    }

    #[test]
    fn proxied_credentials_are_answered_with_their_identifier() {
        for (sent, challenge, answer, magic) in [
            (CHAP, Some(&[5; 23][..]), [0xc2, 0x23, 3, 42], 7),
            (PAP, None, [0xc0, 0x23, 2, 42], 0),
        ] {
            let actions = connect(sent, challenge);
            let [Action::Authenticate(_), Action::Send(frame), Action::RequestSession(link)] =
                &actions[..]
            else {
                panic!("{actions:?}");
            };
            assert_eq!(frame[..4], answer);
            assert_eq!(
                (&*link.username, link.local_magic, link.peer_magic, link.mtu, link.mru),
                ("ann", magic, 9, 1400, 1460)
            );
        }
    }

    #[test]
    fn an_unacceptable_negotiation_is_repeated() {
        let (request, challenge) = ([0xc0, 0x21, 1], [0xc2, 0x23, 1]);
        let rows = [
            ("a larger MRU", &PAP[4..], request),
            ("no authentication", &PAP[..4], request),
            ("compression", &[PAP, &[7, 2]].concat(), request),
            ("a cut option", &CHAP[..12], request),
            ("a password instead of a response", CHAP, challenge),
        ];
        for (name, sent, want) in rows {
            let actions = connect(sent, None);
            assert_matches!(&actions[..], [Action::Send(frame)] if frame.starts_with(&want), "{name}: {actions:?}");
        }
    }
}
