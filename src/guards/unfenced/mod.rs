//! Calls to services that cannot be fenced: mail, payments, devices, and anything else that compares no
//! tokens.
//!
//! Such a service does what any request says, whenever it arrives. This module offers less than fencing, by a
//! combination of four things:
//!
//! 1. **A local guard before the call**, in your own database, so that a holder that lost its lease starts
//!    nothing new.
//! 2. **An idempotency key**, [`IdempotencyKey`], `issuer@resource:token` or `issuer@resource:token:operation`,
//!    so that the service does a repeated call once. [`Operation`] makes you choose one of the two.
//! 3. **A durable record** of the call before it is sent, [`Calls::record`], in the same transaction as the
//!    guard and your own writes, so that a crash leaves a trace.
//! 4. **Reconciliation** afterwards: [`Calls::open_calls`] lists open calls, oldest first, and
//!    [`Calls::send`], [`Calls::ask`] and [`Calls::conclude`] settle them. [`Calls::purge`] deletes old
//!    settled ones.
//!
//! ```no_run
//! use std::time::{Duration, SystemTime};
//! use fencepost_guards::unfenced::{Answer, CallProgress, Calls, Operation, ServiceOptions};
//! # use fencepost_guards::{sequencer::Sequencer, sql::{SqlDatabase, GuardTable}};
//! # async fn pay(key: &str, request: &str) -> Answer { Answer::Unknown }
//! # async fn example<DB: SqlDatabase>(pool: sqlx::Pool<DB>, guard: GuardTable<DB>, grant: Sequencer, now: SystemTime) -> Result<(), Box<dyn std::error::Error>> {
//! let service = ServiceOptions::with_key_retention(Duration::from_secs(23 * 60 * 60));
//! let calls = Calls::create(&mut *pool.acquire().await?, "payments", guard, service).await?;
//!
//! let invoice = Operation::named("invoice 12")?;
//! let (tx, recorded) = calls.record(pool.begin().await?, &grant, &invoice, "12.50 EUR", now).await?;
//! let call = recorded.into_call();
//! // ... what the program itself has to remember about it, in the same transaction ...
//! tx.commit().await?;
//!
//! let call_service = async |out: fencepost_guards::unfenced::OutgoingCall| pay(out.key.as_str(), &out.request).await;
//! match calls.send(&pool, &grant, &call.key, now, call_service).await? {
//!     CallProgress::Settled(call) => println!("{:?}", call.state),
//!     open => println!("to be settled later: {open:?}"),
//! }
//! # Ok(())
//! # }
//! ```
//!
//! # The states of a call
//!
//! | state | means | what to do |
//! |---|---|---|
//! | pending | recorded, certainly never sent | send it, or give it up by concluding it as refused |
//! | unknown | a send was started, no answer recorded | send it again with the same key while the service remembers that; ask by key; or let a person find out |
//! | done | it took effect; the answer is stored | nothing |
//! | refused | it had no effect and never will; the answer is stored | nothing |
//!
//! # Limits
//!
//! A request that was sent before its holder died may *arrive* later, even after a newer holder was admitted,
//! and cannot be called back. The key still limits it to one effect. If the service has no idempotency keys
//! ([`ServiceOptions::without_idempotency`]), a call that became unknown is never sent again automatically:
//! at most once, not exactly once.

mod call;
mod error;
mod key;
mod list;
mod operation;
mod purge;
mod row;
mod send;
mod service;
mod table;
mod timeouts;

pub use call::{Answer, Call, CallState, OutgoingCall};
pub use error::CallError;
pub use key::{IdempotencyKey, KEY_BYTES_MAX, KeyError, KeyFormat, KeyTooShort};
pub use list::{Backlog, PAGE_MAX};
pub use operation::{OPERATION_CHARS_MAX, Operation, OperationError, OperationName};
pub use purge::PURGE_MAX;
pub use send::{ANSWER_BYTES_MAX, CallProgress};
pub use service::ServiceOptions;
pub use table::{Calls, REQUEST_BYTES_MAX, RecordOutcome};
