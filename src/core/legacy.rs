//! The names that methods and variants had in the first release.
//!
//! Rust allows them only in the crate of their type. The module `legacy` of the crate `fencepost` has the old paths.

use crate::grant::Ttl;
use crate::guard::fenced::{ConditionalStore, FencedResource};
use crate::guard::monitoring::{Mode, Monitor, Monitored};
use crate::guard::{Mark, Refusal, Verdict};
use crate::resource::{IssuerName, ResourceName};
use crate::sequencer::{
    Envelope, MissingIssuer, NoIssuer, PresentedToken, ScopeMismatch, Sequencer,
};
use crate::token::TokenValue;

/// Declares old names, each as `old = new`, with a deprecation warning that names the new item. Only for the crates
/// of fencepost.
///
/// A `variant` becomes a constant, which also works as a pattern. It cannot have fields.
#[doc(hidden)]
#[macro_export]
macro_rules! __renamed {
    ($(type $old:ident $(<$($parameter:ident),+>)? = $new:ty;)+) => {$(
        #[doc(hidden)]
        #[deprecated = concat!("use `", stringify!($new), "`")]
        pub type $old $(<$($parameter),+>)? = $new;
    )+};
    ($(variant $old:ident = $new:ident;)+) => {$(
        #[doc(hidden)]
        #[deprecated = concat!("use `", stringify!($new), "`")]
        #[allow(non_upper_case_globals, reason = "it replaces a variant")]
        pub const $old: Self = Self::$new;
    )+};
    ($(fn $old:ident = $new:ident($($name:ident: $type:ty),*) -> $result:ty;)+) => {$(
        #[doc(hidden)]
        #[deprecated = concat!("use `", stringify!($new), "`")]
        pub fn $old($($name: $type),*) -> $result {
            Self::$new($($name),*)
        }
    )+};
    ($(async fn $old:ident = $new:ident($($name:ident: $type:ty),*) -> $result:ty;)+) => {$(
        #[doc(hidden)]
        #[deprecated = concat!("use `", stringify!($new), "`")]
        pub async fn $old($($name: $type),*) -> $result {
            Self::$new($($name),*).await
        }
    )+};
}

use __renamed as renamed;

impl Ttl {
    #[doc(hidden)]
    #[deprecated = "use `unclaimed_lease`"]
    pub const fn unclaimed(self) -> Self {
        self.unclaimed_lease()
    }
}

impl Envelope {
    renamed! { fn presented = presented_token(self: &Self) -> Result<PresentedToken, ScopeMismatch>; }
}

impl PresentedToken {
    renamed! {
        fn by = into_sequencer(self: Self, issuer: &IssuerName, missing: MissingIssuer) -> Result<Sequencer, NoIssuer>;
    }
}

impl Verdict {
    renamed! { variant Accepted = Admitted; }
    renamed! {
        fn accepted = into_result(self: Self) -> Result<(), Refusal>;
        fn admitted = into_result(self: Self) -> Result<(), Refusal>;
    }
}

impl<S: ConditionalStore + Sync> FencedResource<S> {
    renamed! { async fn token = mark(self: &Self, resource: &ResourceName) -> Result<Option<Mark>, S::Error>; }
}

impl<G> Monitored<G> {
    renamed! { fn watch = monitor(self: &Self) -> &std::sync::Arc<Monitor>; }
}

impl Monitor {
    renamed! {
        fn ahead = record_ahead(self: &Self, sequencer: &Sequencer, last_token: Option<TokenValue>) -> ();
        fn missing = record_missing(self: &Self, resource: Option<&ResourceName>) -> Mode;
    }
}
