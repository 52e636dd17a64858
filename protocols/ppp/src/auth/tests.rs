use super::*;
use crate::config::ServerConfig;
use crate::wire;
use std::assert_matches;

const SEED: Seed = Seed { magic: 1, challenge: [0x5a; 16], chap_id: 7 };

fn started(protocol: AuthProtocol) -> (Authenticator, Option<Output>) {
    let mut auth = Authenticator::new(SEED);
    let cfg = ServerConfig::default();
    let out = auth.begin(protocol, "bng1", Tick::ZERO, &cfg.policy());
    (auth, out)
}

fn receive(
    auth: &mut Authenticator,
    protocol: AuthProtocol,
    frame: &[u8],
) -> Result<Output, WireError> {
    auth.receive(number(protocol), wire::Packet::parse(&frame[2..]).unwrap())
}

fn response(id: u8, challenge: &[u8]) -> Vec<u8> {
    chap_value(chap::RESPONSE, id, &chap_md5(id, "secret1", challenge), "user1@isp")
}

#[test]
fn digest_matches_a_recorded_exchange() {
    let challenge = hex::decode("60eac2dd003ac3cfd02c37ee8f2d6ee9").unwrap();
    assert_eq!(hex::encode(chap_md5(1, "secret1", &challenge)), "a82bcaff0be49dddc3a1ce9ea97cd465");
}

#[test]
fn only_the_right_password_verifies() {
    let response = chap_md5(3, "secret1", b"challenge");
    let username = "u".to_owned();
    let challenge = b"challenge".to_vec();
    let chap = Credentials::Chap { username: username.clone(), id: 3, challenge, response };
    let pap = Credentials::Pap { username, password: SecretOctets::new("secret1") };
    for credentials in [chap, pap] {
        for (password, want) in [
            ("secret1", true),
            ("secret2", false),
            ("Secret1", false),
            ("secret", false),
            ("secret11", false),
            ("", false),
        ] {
            assert_eq!(credentials.verify(password), want, "{credentials:?} {password:?}");
        }
        assert!(!format!("{credentials:?}").contains("secret1"), "a password must not be printed");
    }
}

#[test]
fn unanswered_challenge_is_retransmitted_until_timeout() {
    let cfg = ServerConfig { max_configure: 3, ..ServerConfig::default() };
    let mut auth = Authenticator::new(SEED);
    let want = Some(Output::Send(chap_value(chap::CHALLENGE, 7, &SEED.challenge, "bng1")));
    let first = auth.begin(AuthProtocol::ChapMd5, "bng1", Tick::ZERO, &cfg.policy());
    assert_eq!(first, want);
    for (at_ms, want) in [
        (2999, &None),
        (3000, &want),
        (6000, &want),
        (9000, &Some(Output::GiveUp)),
        (12_000, &None),
    ] {
        let got = auth.expire("bng1", Tick::from_ms(at_ms), &cfg.policy());
        assert_eq!(got, *want, "at {at_ms} ms");
    }
}

#[test]
fn a_repeated_chap_response_gets_the_same_outcome_again() {
    for accepted in [true, false] {
        let (mut auth, _) = started(AuthProtocol::ChapMd5);
        let frame = response(7, &SEED.challenge);
        let Ok(Output::Check(credentials)) = receive(&mut auth, AuthProtocol::ChapMd5, &frame)
        else {
            panic!("no credential check")
        };
        assert!(credentials.verify("secret1") && credentials.username() == "user1@isp");
        assert_eq!(receive(&mut auth, AuthProtocol::ChapMd5, &frame), Err(WireError::Busy));
        let (username, outcome) = auth.decide(accepted, "hello").unwrap();
        assert_eq!(username, "user1@isp");
        assert_eq!(outcome[2], if accepted { chap::SUCCESS } else { chap::FAILURE });
        let again = receive(&mut auth, AuthProtocol::ChapMd5, &frame);
        assert_eq!(again, Ok(Output::Send(outcome)), "accepted: {accepted}");
        let wrong = chap_value(chap::RESPONSE, 7, &[0; 16], "somebody-else");
        assert_eq!(receive(&mut auth, AuthProtocol::ChapMd5, &wrong), again);
        assert_eq!(auth.decide(!accepted, ""), None, "decided once");
    }
}

#[test]
fn names_and_passwords_need_not_be_utf8() {
    let (mut auth, _) = started(AuthProtocol::Pap);
    // Latin-1.
    let request = [
        0xc0,
        0x23,
        pap::REQUEST,
        1,
        0,
        15,
        4,
        b'J',
        0xfc,
        b'r',
        b'g',
        5,
        b'G',
        b'r',
        0xfc,
        b'n',
        0xe4,
    ];
    let Ok(Output::Check(Credentials::Pap { username, password })) =
        receive(&mut auth, AuthProtocol::Pap, &request)
    else {
        panic!("no credential check")
    };
    assert_eq!((username.as_str(), octets_of(&username)), ("0x4afc7267", b"J\xfcrg".to_vec()));
    assert_eq!(password.expose(), b"Gr\xfcn\xe4");
}

#[test]
fn a_repeated_pap_request_gets_the_same_outcome_under_its_own_identifier() {
    let (mut auth, out) = started(AuthProtocol::Pap);
    assert_eq!(out, None, "the peer sends first");
    let request = |id| pap_request(id, "user1@isp", &Secret::new("secret1"));
    let credentials = receive(&mut auth, AuthProtocol::Pap, &request(1));
    assert_matches!(credentials, Ok(Output::Check(Credentials::Pap { .. })));
    assert_eq!(receive(&mut auth, AuthProtocol::Pap, &request(2)), Err(WireError::Busy));
    let (_, outcome) = auth.decide(true, "hi").unwrap();
    assert_eq!(outcome, [0xc0, 0x23, 2, 1, 0, 7, 2, b'h', b'i']);
    let Ok(Output::Send(again)) = receive(&mut auth, AuthProtocol::Pap, &request(2)) else {
        panic!("no answer")
    };
    assert_eq!(again, [0xc0, 0x23, 2, 2, 0, 7, 2, b'h', b'i']);
}

#[test]
fn result_from_before_a_renegotiation_is_discarded() {
    let cfg = ServerConfig::default();
    let (mut auth, _) = started(AuthProtocol::ChapMd5);
    let first = response(7, &SEED.challenge);
    assert_matches!(receive(&mut auth, AuthProtocol::ChapMd5, &first), Ok(Output::Check(_)));
    auth.reset();
    let Some(Output::Send(challenge)) =
        auth.begin(AuthProtocol::ChapMd5, "bng1", Tick::ZERO, &cfg.policy())
    else {
        panic!("no challenge")
    };
    assert_eq!(challenge[3], 8, "another identifier");
    let value: [u8; 16] = challenge[7..23].try_into().unwrap();
    assert_ne!(value, SEED.challenge, "another challenge");
    let second = response(8, &value);
    assert_eq!(receive(&mut auth, AuthProtocol::ChapMd5, &second), Err(WireError::Busy));
    assert_eq!(auth.decide(true, ""), None, "the stale result is discarded");
    assert_eq!(receive(&mut auth, AuthProtocol::ChapMd5, &first).unwrap_err().label(), "stale");
    assert_matches!(receive(&mut auth, AuthProtocol::ChapMd5, &second), Ok(Output::Check(_)));
    assert!(auth.decide(true, "").is_some());
}

#[test]
fn malformed_and_foreign_packets_are_dropped() {
    let chap_frame = |data: &[u8]| frame(protocol::CHAP, chap::RESPONSE, 7, data);
    let mut long_name = vec![16; 17];
    long_name.resize(17 + USERNAME_MAX_OCTETS + 1, b'a');
    for (data, label) in [
        (vec![], "truncated"),
        (vec![16, 1, 2], "truncated"),
        (vec![2, 1, 2, b'u'], "chap_value"),
        (long_name, "name_too_long"),
    ] {
        let (mut auth, _) = started(AuthProtocol::ChapMd5);
        let got = receive(&mut auth, AuthProtocol::ChapMd5, &chap_frame(&data));
        assert_eq!(got.unwrap_err().label(), label, "{data:?}");
    }
    let (mut auth, _) = started(AuthProtocol::ChapMd5);
    let pap = pap_request(1, "u", &Secret::new("p"));
    let got = receive(&mut auth, AuthProtocol::Pap, &pap);
    assert_eq!(got.unwrap_err().label(), "out_of_phase", "not what was negotiated");
    let success = frame(protocol::CHAP, chap::SUCCESS, 7, b"");
    let got = receive(&mut auth, AuthProtocol::ChapMd5, &success);
    assert_eq!(got.unwrap_err().label(), "unexpected");
    let (mut auth, _) = started(AuthProtocol::Pap);
    let short = frame(protocol::PAP, pap::REQUEST, 1, &[1, b'u', 9, b'p']);
    assert_eq!(receive(&mut auth, AuthProtocol::Pap, &short).unwrap_err().label(), "truncated");
}

#[test]
fn long_message_is_truncated_at_a_character_boundary() {
    let (mut auth, _) = started(AuthProtocol::Pap);
    let _ = receive(&mut auth, AuthProtocol::Pap, &pap_request(1, "u", &Secret::new("p")));
    let (_, outcome) = auth.decide(false, &"ä".repeat(500)).unwrap();
    assert_eq!(usize::from(outcome[6]), MESSAGE_MAX_OCTETS);
    assert!(std::str::from_utf8(&outcome[7..]).is_ok());
}

fn ms_chap(id: u8, challenge: [u8; 16], password: &str) -> Vec<u8> {
    let exchange =
        Exchange { challenge: &challenge, peer_challenge: &[9; 16], username: b"user1@isp" };
    let value = MsChapResponse::make(&exchange, password).value();
    chap_value(chap::RESPONSE, id, &value, "user1@isp")
}

#[test]
fn ms_chap_allows_the_configured_number_of_retries() {
    let cfg = ServerConfig { auth_retries: 1, ..ServerConfig::default() };
    let mut auth = Authenticator::new(SEED);
    let _ = auth.begin(AuthProtocol::MsChapV2, "bng1", Tick::ZERO, &cfg.policy());
    let check = |auth: &mut Authenticator, frame: &[u8]| {
        let Ok(Output::Check(credentials)) = receive(auth, AuthProtocol::MsChapV2, frame) else {
            panic!("no credential check")
        };
        let (accepted, message) = match credentials.check(Some("secret1")) {
            AuthOutcome::Accepted { message } => (true, message),
            AuthOutcome::Rejected { message } => (false, message),
        };
        let (_, frame) = auth.decide(accepted, &message).unwrap();
        (frame[2], frame[3], String::from_utf8(frame[6..].to_vec()).unwrap())
    };
    let first = ms_chap(7, SEED.challenge, "wrong");
    let (code, id, text) = check(&mut auth, &first);
    assert_eq!((code, id), (chap::FAILURE, 7));
    assert!(text.starts_with("E=691 R=1 C=") && auth.may_retry(), "{text}");
    let Ok(Output::Send(again)) = receive(&mut auth, AuthProtocol::MsChapV2, &first) else {
        panic!("a lost Failure is not repeated")
    };
    assert_eq!(again[6..], *text.as_bytes());
    let challenge = hex::decode(&text[12..44]).unwrap().try_into().unwrap();
    assert_ne!(challenge, SEED.challenge);
    let mut other = auth.clone();
    let (code, id, text) = check(&mut auth, &ms_chap(8, challenge, "secret1"));
    assert_eq!((code, id), (chap::SUCCESS, 8));
    assert!(text.starts_with("S=") && text.ends_with(" M=accepted"), "{text}");
    let (code, _, text) = check(&mut other, &ms_chap(8, challenge, "wrong"));
    assert_eq!(code, chap::FAILURE);
    assert!(text.starts_with("E=691 R=0 C=") && !other.may_retry(), "{text}");
}

#[test]
fn a_radius_servers_texts_reach_an_ms_chap_peer() {
    for (accepted, message, code, start) in [
        (true, "S=407A M=hi", chap::SUCCESS, "S=407A M=hi"),
        (false, "E=647 R=1 C=00 V=3 M=off", chap::FAILURE, "E=647 R=0 C=5A5A"),
    ] {
        let cfg = ServerConfig { auth_retries: 3, ..ServerConfig::default() };
        let mut auth = Authenticator::new(SEED);
        let _ = auth.begin(AuthProtocol::MsChapV2, "bng1", Tick::ZERO, &cfg.policy());
        let response = ms_chap(7, SEED.challenge, "x");
        assert!(receive(&mut auth, AuthProtocol::MsChapV2, &response).is_ok());
        let (_, frame) = auth.decide(accepted, message).unwrap();
        assert_eq!(frame[2], code);
        assert!(frame[6..].starts_with(start.as_bytes()), "{frame:?}");
        assert!(!auth.may_retry(), "no retry for a disabled account");
    }
}
