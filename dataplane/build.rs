//! Compiles the eBPF programs with clang and leaves the objects in `OUT_DIR`.

use std::env;
use std::process::{Command, ExitCode};

const PACKAGES: &str = "the Debian packages clang, libbpf-dev and linux-libc-dev are needed \
                        (apt-get install clang libbpf-dev linux-libc-dev)";

fn main() -> ExitCode {
    println!("cargo::rerun-if-changed=bpf");
    println!("cargo::rerun-if-env-changed=CLANG");
    match compile() {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            println!("cargo::error=eBPF programs: {why}; {PACKAGES}");
            ExitCode::FAILURE
        }
    }
}

fn compile() -> Result<(), String> {
    let out = env::var_os("OUT_DIR").ok_or("OUT_DIR is not set")?;
    let arch = env::var("CARGO_CFG_TARGET_ARCH").map_err(|e| e.to_string())?;
    let ran = Command::new("sh")
        .arg("bpf/compile")
        .arg(out)
        .env("ARCH", arch)
        .output()
        .map_err(|e| format!("cannot run bpf/compile: {e}"))?;
    if ran.status.success() {
        return Ok(());
    }
    let text = String::from_utf8_lossy_owned(ran.stderr);
    for line in text.lines() {
        println!("cargo::warning={line}");
    }
    Err("bpf/compile failed".to_owned())
}
