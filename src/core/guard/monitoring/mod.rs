//! Monitoring of guards: counters, logs, and an observe mode for the introduction of fencing.
//!
//! Wrap any [`Guard`](super::Guard) or [`FencedResource`](super::fenced::FencedResource) in [`Monitored`]. Its
//! [`Monitor`] records the verdicts. Several guards and the HTTP or gRPC layers in front of them can share one.
//!
//! ```
//! use std::sync::Arc;
//! use fencepost_core::guard::{Guard as _, GuardError, Rules, memory::MemoryGuard};
//! use fencepost_core::guard::monitoring::{Mode, Monitor, Monitored, openmetrics};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let monitor = Arc::new(Monitor::new("accounts", Mode::Observe));
//! let guard = MemoryGuard::new(Rules::issued_by("prod".parse()?));
//! let guard = Monitored::new(guard, Arc::clone(&monitor));
//!
//! guard.admit(&"prod:accounts/1:131".parse()?).await?;
//! // In observe mode a stale token is admitted and counted.
//! guard.admit(&"prod:accounts/1:130".parse()?).await?;
//! assert_eq!((monitor.counts().stale, monitor.counts().overlooked), (1, 1));
//!
//! monitor.set_mode(Mode::Enforce);
//! let refused = guard.admit(&"prod:accounts/1:130".parse()?).await;
//! assert!(matches!(refused, Err(GuardError::Refused(_))));
//! println!("{}", openmetrics([&*monitor]));
//! # Ok(()) }
//! ```
//!
//! # Introducing a guard
//!
//! Begin with [`Mode::Observe`]. Every call is allowed, and calls that *would* be rejected are counted and logged. After
//! some days without unexpected missing, foreign or stale tokens, switch to [`Mode::Enforce`]. Neither this nor switching
//! back needs a restart.
//!
//! In observe mode **nothing is protected**: a stale write overwrites a newer one, as without a guard. The marks are
//! maintained, however, and never fall, so they are correct when you enforce.
//!
//! # Reporting tokens to the issuer
//!
//! A token higher than any that the issuer has issued means that a restore lost grants: the issuer will issue the same
//! tokens again. [`Monitor::feedback`] returns the highest admitted sequencer whenever it increases. A task reports
//! it to the issuer (`fencepost guard report` does so by hand) and passes the response to [`Monitor::record_ahead`].
//! Reports delay no write; if they are slower than grants, only the newest token is reported, which is enough. The
//! remedy is `fencepost raise-floor TOKEN`.

mod counts;
mod fenced;
mod guard;
mod monitor;
mod openmetrics;

pub use counts::Counts;
pub use guard::Monitored;
pub use monitor::{Mode, ModeError, Monitor};
pub use openmetrics::openmetrics;
