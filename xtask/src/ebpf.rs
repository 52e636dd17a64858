//! Compiles the eBPF programs without rustc, for the tasks that can load them from files.

use crate::host::{self, LogTarget};
use crate::programs::{self, Profile, Program};
use crate::workspace;
use anyhow::Result;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

const SOURCES: &str = "dataplane/bpf/";

/// Returns the command that compiles the objects into `out`, which it creates.
///
/// # Errors
/// When the directory cannot be created.
pub(crate) fn compiler(out: &Path) -> Result<Command> {
    std::fs::create_dir_all(out)?;
    let mut script = host::command("sh");
    script.arg(format!("{SOURCES}compile")).arg(out);
    Ok(script)
}

/// Builds `programs`. If only eBPF sources have changed since their last build, it compiles just those, and returns the
/// directory of the objects. The programs must then load these instead of their own.
///
/// # Errors
/// When a compiler fails.
pub(crate) fn build(
    profile: Profile,
    programs: &[Program],
    log: LogTarget,
) -> Result<Option<PathBuf>> {
    let has_same_settings = programs::has_same_settings(&profile.dir()?);
    if !has_same_settings || !needs_only_clang(&changed_inputs(profile, programs)?) {
        programs::build(profile, programs, log)?;
        return Ok(None);
    }
    log.print("only the eBPF sources have changed: compiling them without a Rust build");
    let out = profile.dir()?.join("ebpf");
    host::check(&mut compiler(&out)?, log)?;
    Ok(Some(out))
}

fn needs_only_clang(changed: &[String]) -> bool {
    !changed.is_empty() && changed.iter().all(|path| path.starts_with(SOURCES))
}

/// Returns the source files that are newer than one of the programs that are built from them.
fn changed_inputs(profile: Profile, programs: &[Program]) -> Result<Vec<String>> {
    let crates = workspace::crates()?;
    // Without git, cargo alone decides what has changed.
    let files = workspace::files().unwrap_or_default();
    let mut changed = Vec::new();
    for program in programs {
        let built_at = modified(&program.path(&profile.dir()?));
        let inputs = workspace::inputs(&crates, program.krate().as_slice());
        for path in &files {
            let is_source = workspace::is_input(&inputs, path) && is_compiled_into(*program, path);
            if is_source && modified(&host::root().join(path)) > built_at {
                changed.push(path.clone());
            }
        }
    }
    Ok(changed)
}

/// A change of a test or of a README links no program again, so such a file would stay newer than the program.
fn is_compiled_into(program: Program, path: &str) -> bool {
    if path.contains("/tests/") || path.ends_with("/tests.rs") {
        return program == Program::KernelTests && path.starts_with("dataplane/tests/kernel/");
    }
    !path.ends_with(".md")
}

/// Returns `None`, which is earlier than any time, for a missing file.
fn modified(path: &Path) -> Option<SystemTime> {
    path.metadata().ok()?.modified().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_other_change_and_no_change_are_left_to_cargo() {
        let only_clang =
            |paths: &[&str]| needs_only_clang(&Vec::from_iter(paths.iter().map(|&p| p.into())));
        assert!(only_clang(&["dataplane/bpf/nat.h", "dataplane/bpf/tandem.bpf.c"]));
        assert!(!only_clang(&["dataplane/bpf/nat.h", "dataplane/src/ebpf/abi.rs"]));
        assert!(!only_clang(&[]));
    }
}
