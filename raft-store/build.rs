//! Generates the Rust types for `proto/*.proto` with protox, so that `protoc` is not needed.

use std::io::{Error, Result};
use std::path::PathBuf;

fn main() -> Result<()> {
    println!("cargo:rerun-if-changed=proto");
    let mut files: Vec<PathBuf> = Vec::new();
    for entry in std::fs::read_dir("proto")? {
        let path = entry?.path();
        if path.extension().is_some_and(|ext| ext == "proto") {
            files.push(path);
        }
    }
    // Sort so that the generated code does not depend on the file system's directory order.
    files.sort();
    let descriptors = protox::compile(&files, ["proto"]).map_err(Error::other)?;
    tonic_prost_build::configure()
        .boxed(".tandem.store.v1.AgentIds.tunnel")
        .emit_rerun_if_changed(false)
        .compile_fds(descriptors)
}
