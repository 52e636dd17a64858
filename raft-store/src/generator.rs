//! Generates the Rust code in `proto/generated`. It is committed, so that a build needs no protobuf compiler.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};

/// Writes the code for all `.proto` files in `sources` to `out`.
fn generate(sources: &Path, out: &Path) {
    let entries = fs::read_dir(sources).unwrap();
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    files.retain(|path| path.extension().is_some_and(|extension| extension == "proto"));
    // The generated code must not depend on the file system's directory order.
    files.sort();
    let descriptors = protox::compile(&files, [sources]).unwrap();
    tonic_prost_build::configure()
        .boxed(".tandem.store.v1.AgentIds.tunnel")
        .emit_rerun_if_changed(false)
        .out_dir(out)
        .compile_fds(descriptors)
        .unwrap();
}

fn files_in(dir: &Path) -> BTreeMap<OsString, String> {
    let entries = fs::read_dir(dir).unwrap().map(Result::unwrap);
    entries.map(|entry| (entry.file_name(), fs::read_to_string(entry.path()).unwrap())).collect()
}

/// With `UPDATE_PROTO=1`, this writes the code first.
#[test]
fn generated_protobuf_code_is_current() {
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("proto");
    let committed = sources.join("generated");
    if std::env::var_os("UPDATE_PROTO").is_some() {
        generate(&sources, &committed);
    }
    let fresh = tempfile::tempdir().unwrap();
    generate(&sources, fresh.path());
    assert!(
        files_in(&committed) == files_in(fresh.path()),
        "raft-store/proto/generated is out of date: run `cargo xtask proto`"
    );
}
