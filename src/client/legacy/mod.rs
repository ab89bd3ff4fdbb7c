//! The paths of the first 0.1.0, when fencepost was one crate. `docs/reference/migrating-rust-programs.md` lists what is missing.
//!
//! * An item that only moved is re-exported. Rust cannot warn about a re-export.
//! * A renamed type is a deprecated alias. A renamed method is in the file `legacy.rs` of its type's crate.
//! * A type whose methods now have other arguments or results has a wrapper, which dereferences to the new type.
//!
//! No old name may make a glob import of a newer program ambiguous. So `resource::Reason` stays away: `fencepost-proto`
//! has a `failure::Reason`.
#![allow(deprecated, reason = "old items refer to each other")]
#![allow(
    missing_docs,
    reason = "each deprecation names the item that has the documentation"
)]

#[deprecated = "use the items at the root of `fencepost`"]
pub mod client;
#[deprecated = "use the crate `fencepost-guards`"]
pub mod fence;

#[deprecated = "use the crate `fencepost-proto`"]
pub mod wire {
    pub use fencepost_proto::{V1_DESCRIPTORS, v1};

    pub mod failure {
        pub use fencepost_proto::failure::*;
        fencepost_core::__renamed! { type Oldest = fencepost_proto::failure::OldestCursor; }
    }

    pub mod words {
        pub use fencepost_proto::convert::*;
        fencepost_core::__renamed! { type Malformed = fencepost_proto::convert::MalformedResponse; }
    }
}
