//! The names that methods and variants had in the first release.
//!
//! Rust allows them only in the crate of their type. The module `legacy` of the crate `fencepost` has the old paths.

use std::time::Duration;

use fencepost_core::__renamed as renamed;

impl crate::Case {
    renamed! { fn named = from_id(id: &str) -> Option<Self>; }
}

impl crate::Outcome {
    renamed! { fn word = label(self: &Self) -> &'static str; }
}

impl crate::Profile {
    renamed! {
        fn names_target_apart = with_separate_target(self: Self) -> Self;
        fn guards_its_door = with_guard_layer(self: Self) -> Self;
        fn backed_up = with_backup(self: Self) -> Self;
    }
}

impl crate::Settings {
    renamed! {
        fn case_bound = case_timeout(self: Self, timeout: Duration) -> Self;
        fn patience = step_timeout(self: Self, timeout: Duration) -> Self;
        fn writes_each = writes_per_writer(self: Self, writes: usize) -> Self;
    }
}
