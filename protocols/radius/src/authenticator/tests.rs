//! The example packets of RFC 2865 §7, and the additions of RFC 5176 and 2869.

use super::*;

const SECRET: &str = "xyzzy5461";

struct Example {
    request: &'static str,
    answer: &'static str,
}

/// §7.1: nemo logs in by password.
const PASSWORD: Example = Example {
    request: "010000380f403f9473978057bd83d5cb98f4227a01066e656d6f02120dbe708d93d413ce3196e43f782a0aee\
              0406c0a80110050600000003",
    answer: "0200002686fe220e7624ba2a1005f6bf9b55e0b20606000000010f06000000000e06c0a80103",
};

/// §7.2: flopsy logs in over PPP with CHAP.
const CHAP: Example = Example {
    request: "010100472aee86f08d0d55969ca5978e0d3367a20108666c6f707379031316e97557c316185895f293ff6344\
              0772750406c0a80110050600000014060600000002070600000001",
    answer: "0201003815efbc7dab26cfa3dc34d9c03c8601a40606000000020706000000010806fffffffe0a0600000002\
             0d06000000010c06000005dc",
};

/// §7.3: mopsy receives an Access-Challenge.
const CHALLENGE: Example = Example {
    request: "01020039f3a47a1f6a6d76710b947ab93041a03901076d6f7073790212336575737782\
              89b570885e15084825c50406c0a80110050600000007",
    answer: "0b02004e36f3c8764ae8c71157403c0c71ff9c4512304368616c6c656e67652033323736393433302e202045\
             6e74657220726573706f6e73652061742070726f6d70742e180a3332373639343330",
};

fn octets(text: &str) -> Vec<u8> {
    hex::decode(text).unwrap()
}

fn secret() -> Secret {
    Secret::new(SECRET)
}

#[test]
fn the_examples_of_rfc_2865_are_read_written_and_checked() {
    for (row, example) in [PASSWORD, CHAP, CHALLENGE].into_iter().enumerate() {
        let (request, answer) = (octets(example.request), octets(example.answer));
        for octets in [&request, &answer] {
            assert_eq!(&Packet::decode(octets).unwrap().encode().unwrap(), octets, "example {row}");
        }
        let authenticator = Packet::decode(&request).unwrap().authenticator;
        assert_eq!(
            verify_response(&answer, &authenticator, &secret(), false),
            Ok(()),
            "example {row}"
        );
        // The examples predate the Message-Authenticator.
        for result in [
            verify_response(&answer, &authenticator, &secret(), true),
            verify_request(&request, Code::AccessRequest, &secret()),
        ] {
            assert_eq!(result, Err(DropReason::NoMessageAuthenticator), "example {row}");
        }
        let forged = verify_response(&answer, &authenticator, &Secret::new("xyzzy5462"), false);
        assert_eq!(forged, Err(DropReason::Forged), "example {row}");
    }
}

#[test]
fn passwords_are_hidden_as_in_rfc_2865() {
    for (example, password) in [(PASSWORD, "arctangent"), (CHALLENGE, "challenge")] {
        let packet = Packet::decode(&octets(example.request)).unwrap();
        let hidden = packet.attributes.get(attr::USER_PASSWORD).unwrap();
        let again = hide_password(&SecretOctets::new(password), &packet.authenticator, &secret());
        assert_eq!(again.as_deref(), Ok(hidden));
        let plain = reveal_password(hidden, &packet.authenticator, &secret());
        assert_eq!(plain.as_deref(), Some(password.as_bytes()));
    }
    let packet = Packet::decode(&octets(CHAP.request)).unwrap();
    let proof = packet.attributes.get(attr::CHAP_PASSWORD).unwrap();
    assert!(verify_chap(proof, &packet.authenticator, "arctangent"));
    assert!(!verify_chap(proof, &packet.authenticator, "arctangenT"));
    assert!(!verify_chap(&proof[..16], &packet.authenticator, "arctangent"));
}

#[test]
fn passwords_of_every_length_round_trip() {
    let authenticator = [9; 16];
    for length in 0..=128 {
        let password = "x".repeat(length);
        let hidden =
            hide_password(&SecretOctets::new(&*password), &authenticator, &secret()).unwrap();
        assert_eq!(hidden.len(), length.div_ceil(16).max(1) * 16);
        let plain = reveal_password(&hidden, &authenticator, &secret());
        assert_eq!(plain, Some(password.into_bytes()), "{length} octets");
    }
    let long = hide_password(&SecretOctets::new("x".repeat(129)), &authenticator, &secret());
    assert_eq!(long, Err(EncodeError::PasswordTooLong(129)));
    for length in [0, 15, 17, 144] {
        assert_eq!(reveal_password(&vec![1; length], &authenticator, &secret()), None);
    }
}

#[test]
fn each_packet_type_verifies_and_any_corruption_is_detected() {
    let mut attributes = Attributes::default();
    attributes.push(attr::USER_NAME, &"user1@isp".to_owned());
    attributes.push(attr::PROXY_STATE, &vec![80, 18]);
    let kinds = [
        (Code::AccessRequest, Code::AccessAccept),
        (Code::AccountingRequest, Code::AccountingResponse),
        (Code::StatusServer, Code::AccessAccept),
        (Code::CoaRequest, Code::CoaAck),
        (Code::DisconnectRequest, Code::DisconnectNak),
    ];
    for (request, answer) in kinds {
        let require_ma = request != Code::AccountingRequest;
        let (sent, authenticator) =
            sign_request(request, 7, &[5; 16], &attributes, &secret()).unwrap();
        assert_eq!(verify_request(&sent, request, &secret()), Ok(()), "{request:?}");
        let back = sign_response(answer, 7, &authenticator, &attributes, &secret()).unwrap();
        assert_eq!(
            verify_response(&back, &authenticator, &secret(), require_ma),
            Ok(()),
            "{answer:?}"
        );
        for at in 0..sent.len() {
            let mut bad = sent.clone();
            bad[at] ^= 0x10;
            assert!(verify_request(&bad, request, &secret()).is_err(), "{request:?}, octet {at}");
        }
        for at in 0..back.len() {
            let mut bad = back.clone();
            bad[at] ^= 0x10;
            let checked = verify_response(&bad, &authenticator, &secret(), require_ma);
            assert!(checked.is_err(), "{answer:?}, octet {at}");
        }
    }
}

#[test]
fn duplicate_or_short_message_authenticator_is_rejected() {
    let bad = Err(DropReason::BadMessageAuthenticator);
    let (good, _) =
        sign_request(Code::AccessRequest, 7, &[5; 16], &Attributes::default(), &secret()).unwrap();
    let mut twice = [&good[..], &good[20..]].concat();
    twice[3] += 18;
    assert_eq!(verify_request(&twice, Code::AccessRequest, &secret()), bad);
    let mut short = good[..37].to_vec();
    (short[3], short[21]) = (37, 17);
    assert_eq!(verify_request(&short, Code::AccessRequest, &secret()), bad);
}
