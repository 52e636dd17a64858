//! Linker options that make the release build of `bngd` smaller.

use std::env;
use std::process::Command;

/// The first glibc that loads packed relocations (`DT_RELR`).
const GLIBC_WITH_RELR: (u32, u32) = (2, 36);

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let is = |name: &str, value: &str| env::var(name).is_ok_and(|set| set == value);
    // On this target rustc links with its own lld. GNU ld has no `--icf`.
    let target = "x86_64-unknown-linux-gnu";
    if !(is("PROFILE", "release") && is("TARGET", target) && is("HOST", target)) {
        return;
    }
    // Merges identical functions, mostly instances of generics. Rust does not promise distinct function addresses.
    println!("cargo::rustc-link-arg-bins=-Wl,--icf=all");
    if glibc_version().is_some_and(|version| version >= GLIBC_WITH_RELR) {
        println!("cargo::rustc-link-arg-bins=-Wl,-z,pack-relative-relocs");
    }
}

fn glibc_version() -> Option<(u32, u32)> {
    let output = Command::new("getconf").arg("GNU_LIBC_VERSION").output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    let mut numbers = text.trim().strip_prefix("glibc ")?.split('.');
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}
