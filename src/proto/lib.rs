//! The gRPC protocol of the fencepost lock service, for programs that call it without the client library.
//!
//! ```toml
//! fencepost-proto = { path = "../fencepost/src/proto" }
//! tonic = "0.14"
//! ```
//!
//! [`v1`] is generated from the files in `proto/` and checked in, so building does not need `protoc`. [`failure`] reads
//! and writes the details of a failed call. [`convert`] converts between messages and the types of `fencepost-core`.

mod codec;
pub mod convert;
pub mod failure;

#[allow(
    missing_docs,
    unreachable_pub,
    clippy::all,
    clippy::pedantic,
    clippy::allow_attributes_without_reason,
    reason = "generated"
)]
#[rustfmt::skip]
#[path = "generated/fencepost.v1.rs"]
pub mod v1;

/// The descriptors of `fencepost.v1`, for gRPC reflection.
pub const V1_DESCRIPTORS: &[u8] = include_bytes!("generated/fencepost.v1.binpb");
