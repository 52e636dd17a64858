//! Decoding of malformed commands, and redaction of secrets.

use super::*;

#[test]
fn malformed_commands_are_rejected_without_panicking() {
    let no_variant = CommandError::UnknownVariant("command");
    let role = CommandError::UnknownNumber { field: "join_token.role", number: 0 };
    let missing = CommandError::Missing("set_rate.rate");
    let table: &[(&str, &str, CommandError)] = &[
        ("nothing", "", no_variant.clone()),
        ("a variant of a newer build", "ca3e00", no_variant),
        ("a missing enum field", "7a00", role),
        ("a missing message field", "620208 01", missing),
    ];
    for (what, hex, want) in table {
        let bytes = hex::decode(hex.replace(' ', "")).unwrap();
        assert_eq!(Command::decode(&bytes), Err(want.clone()), "{what}");
    }
    for command in commands() {
        let bytes = command.encode();
        for end in 0..bytes.len() {
            let _ = Command::decode(&bytes[..end]);
        }
        for at in 0..bytes.len() {
            let mut bytes = bytes.clone();
            bytes[at] ^= 0xff;
            let _ = Command::decode(&bytes);
        }
    }
}

#[test]
fn debug_output_contains_no_secrets() {
    for command in commands() {
        let text = format!("{command:?}");
        for secret in ["correct horse", "$argon2id$", "7, 7, 7, 7", "jwt\""] {
            assert!(!text.contains(secret), "{text}");
        }
    }
}
