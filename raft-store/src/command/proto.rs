//! Types generated from the `tandem.store.v1` protobuf package.

#![allow(
    clippy::all,
    missing_docs,
    unreachable_pub,
    reason = "generated code: its documentation is the .proto file"
)]

include!("../../proto/generated/tandem.store.v1.rs");
