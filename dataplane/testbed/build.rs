//! Compiles the sinks with clang and leaves the object in `OUT_DIR`.

use std::env;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-changed=bpf");
    println!("cargo::rerun-if-env-changed=CLANG");
    let clang = env::var("CLANG").unwrap_or_else(|_| "clang".to_owned());
    let object = env::var("OUT_DIR").expect("cargo sets it") + "/drops.bpf.o";
    let flags = ["-O2", "-target", "bpf", "-c", "bpf/drops.bpf.c", "-o", &object];
    if !Command::new(&clang).args(flags).status().is_ok_and(|status| status.success()) {
        println!("cargo::error={clang} cannot compile bpf/drops.bpf.c (apt-get install clang)");
    }
}
