use super::key_file::{KeyFileError, load};
use super::*;
use std::assert_matches;
use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt as _;

fn vault(n: u8) -> Vault {
    Vault::new(&[n; KEY_BYTES])
}

fn sealed(vault: &Vault, plain: &[u8]) -> Vec<u8> {
    let mut out = vec![];
    vault.seal(Purpose::Entry, b"7", plain, &mut out).unwrap();
    out
}

#[test]
fn decryption_needs_the_same_key_purpose_and_aad() {
    let (mine, other) = (vault(1), vault(2));
    for plain in [&b""[..], b"x", &[9; 70_000]] {
        let out = sealed(&mine, plain);
        assert_eq!(out.len(), plain.len() + SEAL_BYTES);
        let open = |vault: &Vault, purpose, aad: &[u8]| {
            vault.open(purpose, aad, &mut out.clone()).map(<[u8]>::to_vec)
        };
        assert_eq!(open(&mine, Purpose::Entry, b"7").as_deref(), Ok(plain));
        assert_eq!(open(&other, Purpose::Entry, b"7"), Err(Unreadable), "another key");
        assert_eq!(open(&mine, Purpose::Value, b"7"), Err(Unreadable), "another purpose");
        assert_eq!(open(&mine, Purpose::Entry, b"8"), Err(Unreadable), "other associated data");
    }
}

#[test]
fn every_modification_and_truncation_is_detected() {
    let vault = vault(1);
    let good = sealed(&vault, b"a password");
    for at in 0..good.len() {
        let mut bad = good.clone();
        bad[at] ^= 1;
        assert_eq!(vault.open(Purpose::Entry, b"7", &mut bad), Err(Unreadable), "byte {at}");
        let mut short = good[..at].to_vec();
        assert_eq!(vault.open(Purpose::Entry, b"7", &mut short), Err(Unreadable), "cut to {at}");
    }
}

#[test]
fn each_message_gets_a_new_random_selector() {
    let vault = vault(1);
    let selectors: BTreeSet<_> =
        (0..1000).map(|_| sealed(&vault, b"same")[..SELECTOR_BYTES].to_vec()).collect();
    assert_eq!(selectors.len(), 1000);
}

/// Guards the on-disk format: a change to the KDF or layout would make existing stores unreadable.
#[test]
fn ciphertext_from_older_builds_can_be_decrypted() {
    let frozen = include_str!("tests/frozen.txt").trim();
    let mut bytes = hex::decode(frozen).unwrap_or_default();
    let vault = vault(1);
    let Ok(plain) = vault.open(Purpose::Entry, b"7", &mut bytes) else {
        panic!("expected something like {}", hex::encode(sealed(&vault, b"frozen")));
    };
    assert_eq!(plain, b"frozen");
    let check = hex::encode(vault.check_value());
    assert_eq!(check, "0e2d52941c18817863e26931d20ce56a", "stored beside each log");
}

#[test]
fn reordered_missing_or_truncated_blocks_are_detected() {
    let key = vault(1).file_key().unwrap();
    let mut writer = Blocks::new(&key);
    let mut blocks: Vec<_> = [&b"one"[..], b"two"].map(<[u8]>::to_vec).into();
    for block in &mut blocks {
        writer.seal(BlockPosition::Middle, block).unwrap();
    }
    let mut end = vec![];
    writer.seal(BlockPosition::End, &mut end).unwrap();
    let read = |order: &[&Vec<u8>]| {
        let mut reader = Blocks::new(&key);
        let (last, middle) = order.split_last().unwrap();
        for block in middle {
            reader.open(BlockPosition::Middle, &mut (*block).clone())?;
        }
        reader.open(BlockPosition::End, &mut (*last).clone())
    };
    assert_eq!(read(&[&blocks[0], &blocks[1], &end]), Ok(()));
    assert_eq!(read(&[&blocks[1], &blocks[0], &end]), Err(Unreadable), "moved");
    assert_eq!(read(&[&blocks[0], &end]), Err(Unreadable), "left out");
    assert_eq!(read(&[&blocks[0], &blocks[1]]), Err(Unreadable), "cut off");
    assert!(
        Blocks::new(&vault(1).file_key().unwrap())
            .open(BlockPosition::Middle, &mut blocks[0])
            .is_err()
    );
}

#[test]
fn a_key_is_generated_once_with_mode_0600() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("key");
    let made = load(&path, false).unwrap();
    let mode = std::fs::metadata(&path).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    for store_exists in [false, true] {
        assert_eq!(load(&path, store_exists).unwrap().check_value(), made.check_value());
    }
    let other = load(&dir.path().join("other"), false).unwrap();
    assert_ne!(other.check_value(), made.check_value());
}

#[test]
fn a_key_is_never_regenerated_for_an_existing_store() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("key");
    assert_matches!(load(&path, true), Err(KeyFileError::Missing));
    assert!(!path.exists());
    load(&path, false).unwrap();
    let good = std::fs::read_to_string(&path).unwrap();
    let write = |text: &str| std::fs::write(&path, text).unwrap();
    // A key file truncated by a crash is regenerated only if no store exists.
    for length in [0, 5, 40] {
        write(&good[..length]);
        assert_matches!(load(&path, true), Err(KeyFileError::Unusable(_)), "{length}");
        assert!(load(&path, false).is_ok(), "{length}");
        assert_eq!(std::fs::read_to_string(&path).unwrap().len(), good.len());
    }
    let other = "something else";
    write(other);
    assert_matches!(load(&path, false), Err(KeyFileError::Unusable(_)));
    assert_eq!(std::fs::read_to_string(&path).unwrap(), other, "an unrelated file is kept");
}

#[test]
fn a_key_that_others_may_read_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("key");
    load(&path, false).unwrap();
    for (mode, good) in [(0o400, true), (0o600, true), (0o640, false), (0o604, false)] {
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();
        assert_eq!(load(&path, true).is_ok(), good, "{mode:o}");
    }
}
