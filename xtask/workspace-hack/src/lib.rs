//! Gives every debug build the same features of each library. The crate has no code; see its `Cargo.toml`.
