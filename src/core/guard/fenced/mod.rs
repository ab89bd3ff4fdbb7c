//! Fencing for any store that has a conditional update.
//!
//! A store can be fenced if it can change a value and its mark together, on the condition that the mark admits the
//! token. [`ConditionalStore`] is that one operation. [`FencedResource`] adds the refusals: when the store updates
//! nothing, [`apply`](FencedResource::apply) finds out whether the token was stale or foreign.
//!
//! ```
//! # use fencepost_core::guard::{EqualTokens, Rules};
//! use fencepost_core::guard::{GuardError, Refusal, fenced::FencedResource};
//! use fencepost_core::guard::memory::MemoryStore;
//! use fencepost_core::sequencer::Sequencer;
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let rules = Rules::issued_by("prod".parse()?);
//! let inventory = FencedResource::new(MemoryStore::new(), rules);
//! let shelf = "shelf/7".parse()?;
//!
//! let newer: Sequencer = "prod:shelf/7:131".parse()?;
//! let older: Sequencer = "prod:shelf/7:130".parse()?;
//! inventory.apply(&shelf, &"12 boxes", &newer).await?;
//! let late = inventory.apply(&shelf, &"40 boxes", &older).await;
//! assert!(matches!(late, Err(GuardError::Refused(Refusal::Stale { required, .. })) if required == newer.token));
//! # Ok(()) }
//! ```
//!
//! # Reading before writing
//!
//! Fencing only the writes does not make "read, compute, write" safe. Suppose holder 5 and its successor 6 both read.
//! Then 5 writes and is admitted, because the mark is still lower. Finally 6 writes a value computed from the old one,
//! and the change of 5 is lost. Raise the mark *before* reading ([`FencedResource::raise`]), so that no older holder
//! can write any more. Where the store can compute (`SET balance = balance + 5`), let it.
//!
//! # Adding a store
//!
//! Store two fields next to the value, and change all three together: `token`, the mark, as a 64-bit number (or text
//! that is compared as a number), and `issuer`, its issuer. The condition of an update is
//!
//! > there is no mark, **or** the issuer is the same **and** `token <= presented`
//!
//! with `<` instead of `<=` if each token may write only once ([`EqualTokens`](super::EqualTokens)).
//! [`Update::passes`] is the same in Rust.
//!
//! **DynamoDB**: use `UpdateItem` with a condition. `ConditionalCheckFailedException` is `Ok(false)`; any other
//! failure is an error. Read with `ConsistentRead`.
//!
//! ```text
//! UpdateExpression:    SET balance = :balance, fencing_token = :token, fencing_issuer = :issuer
//! ConditionExpression: attribute_not_exists(fencing_token)
//!                      OR (fencing_issuer = :issuer AND fencing_token <= :token)
//! ```
//!
//! **MongoDB**: put the condition into the filter, and use majority write concern for durability. `matchedCount` 0
//! is `Ok(false)`; do not use the number of modified documents. With `upsert: true`, a filter that does not match
//! tries to insert and fails with duplicate key error 11000, which is `Ok(false)` too.
//!
//! ```text
//! db.accounts.updateOne(
//!   { _id: "1", $or: [ { fencing_token: null },
//!                      { fencing_issuer: "prod", fencing_token: { $lte: Long("131") } } ] },
//!   { $set: { balance: 5, fencing_token: Long("131"), fencing_issuer: "prod" } },
//!   { writeConcern: { w: "majority" } })
//! ```
//!
//! **S3**, and other stores whose only condition is "unchanged since the read" (an `ETag`, a version, a revision):
//! implement the smaller [`VersionedStore`] and wrap it in [`CompareAndSwap`], which contains the retry loop. For S3,
//! `HEAD` returns the `ETag` and the mark in `x-amz-meta-fencing`. Then `PUT` with `If-Match: ETAG`, or with
//! `If-None-Match: *` if there was no object; 412 is `Ok(false)`. The module `object` of `fencepost-guards` does this
//! for all stores of the crate `object_store`.
//!
//! A complete store:
//!
//! ```
//! use std::{collections::HashMap, convert::Infallible, sync::Mutex};
//! use fencepost_core::guard::{Mark, Rules};
//! use fencepost_core::guard::{GuardError, fenced::{ConditionalStore, FencedResource, Update}};
//! use fencepost_core::resource::ResourceName;
//!
//! /// Balances, to which amounts are added.
//! #[derive(Default)]
//! struct Balances(Mutex<HashMap<ResourceName, (i64, Option<Mark>)>>);
//!
//! impl ConditionalStore for Balances {
//!     type Mutation = i64;
//!     type Error = Infallible;
//!
//!     async fn conditional_update(&self, update: &Update<'_, i64>) -> Result<bool, Infallible> {
//!         // The lock makes check and change atomic. A database does it with a condition.
//!         let mut balances = self.0.lock().expect("no code panics while holding the lock");
//!         let (balance, mark) = balances.entry(update.resource.clone()).or_default();
//!         if !update.passes(mark.as_ref()) {
//!             return Ok(false);
//!         }
//!         *balance += update.mutation;
//!         *mark = Some(update.mark());
//!         Ok(true)
//!     }
//!
//!     async fn read_mark(&self, resource: &ResourceName) -> Result<Option<Mark>, Infallible> {
//!         let balances = self.0.lock().expect("no code panics while holding the lock");
//!         Ok(balances.get(resource).and_then(|(_, mark)| mark.clone()))
//!     }
//! }
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let fenced = FencedResource::new(Balances::default(), Rules::issued_by("prod".parse()?));
//! let account = "account/1".parse()?;
//! fenced.apply(&account, &5, &"prod:account/1:8".parse()?).await?;
//! assert!(matches!(fenced.apply(&account, &5, &"prod:account/1:7".parse()?).await, Err(GuardError::Refused(_))));
//! # Ok(()) }
//! ```
//!
//! Test your store with the crate `fencepost-conformance`. A store that reads, decides and then writes passes every
//! test that has a single caller.

mod error;
mod resource;
mod store;
mod versioned;

pub use error::{ApplyError, CurrentMark};
pub use resource::FencedResource;
pub use store::{ConditionalStore, MarkStore, Update};
pub use versioned::{CompareAndSwap, Put, SWAP_ATTEMPTS_MAX, SwapError, Versioned, VersionedStore};
