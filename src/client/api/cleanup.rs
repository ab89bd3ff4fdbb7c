//! Releases and withdrawals that their callers cannot repeat. They run in the background until a node answers.
//!
//! The [queue](crate::leases::cleanup) decides what to call. Each call is a task, which starts the next calls when it
//! ends. No task stays, so cleanup ties a client to no runtime, and a panic here does not affect the renewals.

use std::pin::pin;
use std::time::Duration;

use fencepost_core::resource::ResourceName;
use tokio::runtime::Handle;

use super::Client;
use crate::base::error::{Error, ErrorKind};
use crate::base::outcome::{ReleaseOutcome, RenewOutcome, Renewal};
use crate::leases::cleanup::{Call, Job, JobId, Request};

/// How often a hold checks whether an earlier release has ended. The check makes no call.
const RELEASE_CHECK_INTERVAL: Duration = Duration::from_millis(5);

impl Client {
    /// Waits until every dropped lock is released, and every acquire whose future was dropped is withdrawn. Call it
    /// before the program exits. Otherwise, these resources stay locked until their leases expire.
    ///
    /// It waits as long as the cluster completes these calls, and stops after the [timeout](crate::Options::timeout)
    /// without a response, or after 2 s if the calls have already failed for this long. It then logs a warning about the
    /// resources that are left. The client goes on trying while its runtime runs.
    /// A [listener](crate::Options::listener) gets one more second for its last events, and so does the log.
    ///
    /// ```no_run
    /// # async fn example(client: fencepost::Client, lock: fencepost::HeldLock) {
    /// drop(lock);
    /// client.finish().await;
    /// # }
    /// ```
    pub async fn finish(&self) {
        self.finish_cleanup().await;
        self.flush_events().await;
    }

    pub(crate) async fn finish_cleanup(&self) {
        let cleanup = &self.state.cleanup;
        let mut emptied = pin!(cleanup.emptied.notified());
        let began = self.now();
        let current_deadline = || cleanup.queue().final_deadline(began);
        let Some(mut deadline) = current_deadline() else {
            return;
        };
        self.state.view().window.open(began);
        while tokio::time::timeout(deadline.since(self.now()), &mut emptied)
            .await
            .is_err()
        {
            match current_deadline() {
                Some(later) if later > deadline => deadline = later,
                _ => {
                    cleanup.queue().report_rest("no node has answered in time");
                    return cleanup.publish(&self.state.log);
                }
            }
        }
    }

    pub(crate) async fn flush_events(&self) {
        if let Some(events) = &self.state.events {
            events.flush(&self.state.log).await;
        }
        self.state.log.flush().await;
    }

    /// The resources that the client is still releasing or withdrawing in the background. They may stay locked if the
    /// program exits now; see [`finish`](Self::finish).
    #[must_use]
    pub fn unreleased(&self) -> Vec<ResourceName> {
        self.state.cleanup.queue().resources()
    }

    /// Waits until the pending releases of the resources that `matches` accepts have ended. Fails after the timeout.
    ///
    /// It is public for Python, whose cancelled holds wait for their cleanup, and is not a stable interface.
    #[doc(hidden)]
    pub async fn finish_releases(
        &self,
        matches: impl Fn(&ResourceName) -> bool,
    ) -> Result<(), Error> {
        let cleanup = &self.state.cleanup;
        let jobs = cleanup.queue().jobs_of(matches);
        let released = async {
            for job in jobs {
                while cleanup.queue().has_job(job) {
                    tokio::time::sleep(RELEASE_CHECK_INTERVAL).await;
                }
            }
        };
        let began = self.now();
        tokio::time::timeout(self.timeout, released)
            .await
            .map_err(|_| {
                let cause = self.state.view().last_failure.outage_since(began).cloned();
                Error::new("release", ErrorKind::Unavailable).with_cause(cause, self.leader())
            })
    }

    /// Queues `job`, and starts the calls that are due on `runtime`. Without one, the job is given up.
    pub(crate) fn clean_up(&self, job: Job, runtime: Option<&Handle>) {
        let Some(runtime) = runtime else {
            return job.give_up(NO_RUNTIME, None).write_to(&self.state.log);
        };
        self.state.cleanup.queue().push(self.now(), job);
        self.start_cleanup(runtime);
    }

    fn start_cleanup(&self, runtime: &Handle) {
        loop {
            // Not under the lock: a runtime that has ended drops the task immediately, and `RunningCall` locks.
            let Some(call) = self.state.cleanup.queue().next_call(self.now()) else {
                return;
            };
            let running = RunningCall {
                client: self.clone(),
                id: Some(call.id),
            };
            runtime.spawn(running.run(call));
        }
    }

    /// Releases a grant, or lets its lease end with its minimum hold.
    async fn end_hold(&self, grant: &Renewal, timeout: Duration) -> Result<ReleaseOutcome, Error> {
        let holds = &self.state.cleanup.minimum_holds;
        let Some(end) = holds.end(self.now(), grant.token) else {
            return self.release_within(grant, timeout).await;
        };
        Ok(match self.renew_until(grant, end, timeout).await? {
            RenewOutcome::Renewed { .. } => ReleaseOutcome::Released,
            RenewOutcome::Ended(ended) => ReleaseOutcome::Ended(ended),
            RenewOutcome::Unknown => ReleaseOutcome::Unknown,
        })
    }
}

const NO_RUNTIME: &str = "the runtime has shut down";

/// Gives its job up if the task is dropped.
struct RunningCall {
    client: Client,
    /// `None` when the call has ended.
    id: Option<JobId>,
}

impl RunningCall {
    async fn run(mut self, call: Call) {
        let client = &self.client;
        if !call.delay.is_zero() {
            tokio::time::sleep(call.delay).await;
        }
        let result = match &call.request {
            Request::Release(grant) => client.end_hold(grant, call.timeout).await.map(Some),
            Request::Withdraw(withdrawal) => {
                let withdrawn = client.withdraw_and_release(withdrawal, call.timeout);
                withdrawn.await.map(|()| None)
            }
        };
        self.id = None;
        client
            .state
            .cleanup
            .queue()
            .complete(client.now(), call.id, result);
        client.start_cleanup(&Handle::current());
    }
}

impl Drop for RunningCall {
    fn drop(&mut self) {
        let cleanup = &self.client.state.cleanup;
        if let Some(id) = self.id {
            cleanup.queue().abandon(id, NO_RUNTIME);
        }
        cleanup.publish(&self.client.state.log);
    }
}
