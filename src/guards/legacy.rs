//! The names that methods and variants had in the first release.
//!
//! Rust allows them only in the crate of their type. The module `legacy` of the crate `fencepost` has the old paths.

use std::time::Duration;

use fencepost_core::__renamed as renamed;

impl crate::enforcement::Script {
    renamed! { fn head = header(self: &Self) -> &str; }
}

impl crate::file::FileStore {
    renamed! { fn patience = lock_timeout(self: Self, timeout: Duration) -> Self; }
}

impl crate::file::Damage {
    renamed! { variant Line = Header; }
}

#[cfg(feature = "http")]
mod http {
    use http::request::Parts;

    use super::renamed;
    use crate::http::{GuardLayer, TokenRequirement};

    impl TokenRequirement {
        renamed! {
            variant IfPresented = Optional;
            variant Never = Ignored;
        }
    }

    impl<G: crate::Guard> GuardLayer<G> {
        renamed! {
            fn demand = token_requirement(self: Self, of: impl Fn(&Parts) -> TokenRequirement + Send + Sync + 'static) -> Self;
        }
    }
}

#[cfg(feature = "sql")]
mod sql {
    use super::{Duration, renamed};
    use crate::enforcement::TriggerRefusal;
    use crate::sql::{RowWrite, SqlDatabase, SqlError};
    use crate::unfenced::{KeyFormat, ServiceOptions};

    impl crate::issuer_table::LeaseOutcome {
        renamed! { variant Kept = Updated; }
    }

    impl SqlError {
        renamed! { fn refused = trigger_refusal(self: &Self) -> Option<TriggerRefusal>; }
    }

    impl<DB: SqlDatabase> RowWrite<'_, DB> {
        renamed! { fn expecting = expect_version(self: Self, column: &str, version: i64) -> Self; }
    }

    impl ServiceOptions {
        renamed! {
            fn remembers_keys_for = with_key_retention(retention: Duration) -> Self;
            fn no_promise = without_idempotency() -> Self;
            fn keys = key_format(self: Self, format: KeyFormat) -> Self;
        }
    }
}
