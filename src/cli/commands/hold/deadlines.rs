//! Follows the leases and the maximum hold of a job, says when they demand its end, and explains that afterwards.

use std::{fmt::Display, pin::Pin, time::Duration};

use fencepost::{BootClock, BootInstant, Client, Clock as _, HeldLock, LockLost, LossReason};

use super::command_end::Cause;
use super::grant_end;
use super::locks::Locks;
use super::phase::{Event, Rules};
use super::print_notice;
use super::watchdog::Watchdog;
use crate::text::duration;
use crate::text::shell::quote;

/// The watchdog kills the command at most this long before the lease ends. This process should have done it by then.
const WATCHDOG_MARGIN: Duration = Duration::from_millis(50);

const NO_ANSWER: &str = "no renewal was answered in time, or this process was paused";

pub(super) struct Deadlines<'a> {
    locks: &'a Locks,
    ttl: Duration,
    rules: Rules,
    /// Completes when a lock is lost or revoked, with the reason.
    loss: Pin<Box<dyn Future<Output = String> + 'a>>,
    /// The end of the earliest lease, as the watchdog knows it.
    safe_until: Option<BootInstant>,
    /// The lease is near its end, and has not been renewed since.
    is_running_out: bool,
    is_near_maximum: bool,
    is_over: bool,
    /// The last lock whose lease was near its end, with what was known about the cause.
    not_renewed: Option<(&'a HeldLock, String)>,
    loss_reason: Option<String>,
}

impl<'a> Deadlines<'a> {
    pub(super) fn new(client: &Client, locks: &'a Locks, ttl: Duration, rules: Rules) -> Self {
        let grant_end = grant_end::wait_for_any_end(client.clone(), locks);
        let loss = async move {
            tokio::select! {
                biased;
                lost = locks.lost() => explain_loss(&lost, ttl, rules.grace),
                end = grant_end => end.to_string(),
            }
        };
        Self {
            locks,
            ttl,
            rules,
            loss: Box::pin(loss),
            safe_until: locks.first_to_end().safe_until(),
            is_running_out: false,
            is_near_maximum: false,
            is_over: false,
            not_renewed: None,
            loss_reason: None,
        }
    }

    /// The time at which the watchdog kills the job. If a lease is already lost, it does so immediately.
    pub(super) fn for_watchdog(&self) -> BootInstant {
        let margin = (self.locks.first_to_end().grant().lease / 40).min(WATCHDOG_MARGIN);
        let safe_until = self.safe_until.unwrap_or_else(|| BootClock.now());
        safe_until.minus(margin).min(self.rules.maximum.end)
    }

    /// Waits until the job must end, and tells `watchdog` of each renewal meanwhile. Only a job that `is_working` is asked to
    /// end soon. This is cancel safe.
    pub(super) async fn next(&mut self, watchdog: &Watchdog, is_working: bool) -> Event {
        let (locks, Rules { grace, maximum, .. }) = (self.locks, self.rules);
        while !self.is_over {
            tokio::select! {
                biased;
                reason = &mut self.loss => {
                    (self.is_over, self.loss_reason) = (true, Some(reason));
                    return Event::Kill(Cause::Lost);
                }
                () = BootClock.sleep_until(maximum.end) => {
                    self.is_over = true;
                    return Event::Kill(Cause::Maximum);
                }
                safe_until = locks.deadline_changed(self.safe_until) => {
                    self.safe_until = safe_until;
                    self.is_running_out &= locks.first_to_end().remaining() <= grace;
                    if safe_until.is_some() {
                        watchdog.set_deadline(self.for_watchdog());
                    }
                }
                () = BootClock.sleep_until(maximum.end.minus(grace)), if is_working && !self.is_near_maximum => {
                    self.is_near_maximum = true;
                    return Event::Terminate(Cause::Maximum);
                }
                lock = locks.running_out(grace), if is_working && !self.is_running_out => {
                    (self.is_running_out, self.not_renewed) = (true, Some((lock, announce_termination(lock))));
                    return Event::Terminate(Cause::NotRenewed);
                }
            }
        }
        std::future::pending().await
    }

    /// Says why the job was ended.
    pub(super) fn explain(&self, cause: Cause) -> String {
        match cause {
            Cause::Lost => self.loss_reason.clone().unwrap_or_else(|| {
                // The watchdog was faster than this process.
                match self.locks.first_to_end().check() {
                    Err(lost) => explain_loss(&lost, self.ttl, self.rules.grace),
                    Ok(_) => self.explain_no_renewal(),
                }
            }),
            Cause::NotRenewed => self.explain_no_renewal(),
            Cause::Maximum => self.rules.maximum.reason(&self.locks.names()),
            Cause::WaitOver(limit) => format!("they still ran after {}", duration::human(limit)),
            Cause::Cancelled => "the job was cancelled".to_owned(),
            Cause::Signal(_) => "a signal has interrupted the job".to_owned(),
            Cause::NoTerminal => "it could not get the terminal".to_owned(),
            Cause::NoWatchdog => "the watchdog process of fencepost has ended".to_owned(),
        }
    }

    /// A renewal may have failed since the command got SIGTERM, which gives a better cause.
    fn explain_no_renewal(&self) -> String {
        let (lock, cause) = match &self.not_renewed {
            Some((lock, cause)) => (*lock, cause.as_str()),
            None => (self.locks.first_to_end(), NO_ANSWER),
        };
        let resource = quote(lock.resource().as_str());
        let cause = renewal_error(lock, cause);
        let reason = format!("the lease of {resource} could not be renewed: {cause}");
        with_advice(reason, self.ttl, self.rules.grace)
    }
}

fn renewal_error(lock: &HeldLock, otherwise: &str) -> String {
    let error = lock.renewal_error();
    error.map_or_else(|| otherwise.to_owned(), |error| error.to_string())
}

/// Says that the lease of `lock` runs out. Returns the cause, for the last message.
fn announce_termination(lock: &HeldLock) -> String {
    let resource = quote(lock.resource().as_str());
    let remaining = duration::human(lock.remaining());
    let cause = renewal_error(lock, NO_ANSWER);
    print_notice(&format!(
        "cannot renew the lease of {resource}, which ends in {remaining}: terminating the command\n  {cause}"
    ));
    cause
}

fn explain_loss(lost: &LockLost, ttl: Duration, grace: Duration) -> String {
    match lost.reason() {
        LossReason::NotRenewed => with_advice(lost.without_advice(), ttl, grace),
        _ => lost.to_string(),
    }
}

/// The advice stays on the line of the reason, because schedulers may show only the last line.
fn with_advice(reason: impl Display, ttl: Duration, grace: Duration) -> String {
    // An outage can begin just before a renewal, which is due after a third of the TTL.
    let outage = duration::human((ttl * 2 / 3).saturating_sub(grace));
    format!(
        "{reason}. With a TTL of {}, an outage or a pause of {outage} can end the command. A longer --ttl \
         outlasts it, but also blocks the lock for longer after a crash.",
        duration::human(ttl)
    )
}
