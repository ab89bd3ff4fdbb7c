//! Operations as unary calls, each on its own HTTP/2 stream.
//!
//! A proxy may allow only 100 calls on a connection, and further ones wait in the order of their arrival. So the client
//! stays below this limit, and a renewal always finds room.

use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use fencepost_proto::v1::StatusRequest;
use fencepost_proto::v1::cluster_client::ClusterClient;
use fencepost_proto::v1::issuer_client::IssuerClient;
use fencepost_proto::v1::pipeline_request::Operation;
use fencepost_proto::v1::pipeline_response::Answer;
use tokio::sync::{Notify, Semaphore, SemaphorePermit};
use tokio::time::{sleep, timeout};
use tonic::{Request, Status};

use super::completion::LastCompletion;
use super::probe_timeout::ProbeTimeout;
use super::{OperationClass, PROBE_INTERVAL, PROBE_TIMEOUT, SILENT};
use crate::transport::credentials::access_token::AuthorizedChannel;

/// The maximum number of calls of each class on the main connection.
const CALLS_MAX: usize = 24;

/// Waits can take hours, and a renewal must not wait for one that is stuck. So further ones use extra connections, each
/// for at most this many.
const EXTRA_CALLS_MAX: usize = 4 * CALLS_MAX;

/// An extra connection ends when a check after this time finds it unused.
const EXTRA_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The timeout of a probe doubles up to this, because the node may only be slow.
const PROBE_TIMEOUT_MAX: Duration = Duration::from_secs(8);

/// tonic panics if a timeout does not fit into its header.
const TIMEOUT_MAX: Duration = Duration::from_hours(99_999_999);

/// Creates another channel to the same node.
pub(super) type Connect = Box<dyn Fn() -> AuthorizedChannel + Send + Sync>;

pub(super) struct SingleCalls {
    main: Arc<ProbedChannel>,
    request_slots: Semaphore,
    renewal_slots: Semaphore,
    maintenance_slots: Semaphore,
    wait_slots: Semaphore,
    connect: Connect,
    last_completion: LastCompletion,
    probe_timeout: Arc<ProbeTimeout>,
    /// Each is owned by its calls, and by the task that checks whether it has any.
    extra: Mutex<Vec<Weak<ProbedChannel>>>,
}

/// The room for one call.
pub(super) struct Slot<'a> {
    channel: Arc<ProbedChannel>,
    class: OperationClass,
    last_completion: &'a LastCompletion,
    probe_timeout: &'a ProbeTimeout,
    /// `None` on an extra connection.
    _permit: Option<SemaphorePermit<'a>>,
}

impl SingleCalls {
    pub(super) fn new(
        channel: AuthorizedChannel,
        connect: Connect,
        last_completion: LastCompletion,
        probe_timeout: Arc<ProbeTimeout>,
    ) -> Self {
        Self {
            main: ProbedChannel::new(channel),
            request_slots: Semaphore::new(CALLS_MAX),
            renewal_slots: Semaphore::new(CALLS_MAX),
            maintenance_slots: Semaphore::new(CALLS_MAX),
            wait_slots: Semaphore::new(CALLS_MAX),
            connect,
            last_completion,
            probe_timeout,
            extra: Mutex::default(),
        }
    }

    /// Waits until `class` has room for another call.
    pub(super) async fn slot(&self, class: OperationClass) -> Slot<'_> {
        let permit = match class {
            OperationClass::Request => self.request_slots.acquire().await.ok(),
            OperationClass::Maintenance => self.maintenance_slots.acquire().await.ok(),
            OperationClass::Renewal => self.renewal_slots.try_acquire().ok(),
            OperationClass::Wait => self.wait_slots.try_acquire().ok(),
        };
        let channel = match permit {
            Some(_) => Arc::clone(&self.main),
            None => self.extra_channel(),
        };
        Slot {
            channel,
            class,
            last_completion: &self.last_completion,
            probe_timeout: &self.probe_timeout,
            _permit: permit,
        }
    }

    fn extra_channel(&self) -> Arc<ProbedChannel> {
        // Each change under the lock is complete, so the list is valid even after a panic in another thread.
        let mut channels = self.extra.lock().unwrap_or_else(PoisonError::into_inner);
        channels.retain(|channel| channel.strong_count() > 0);
        let has_room = |channel: &&Weak<_>| channel.strong_count() <= EXTRA_CALLS_MAX;
        let channel = channels.iter().filter(has_room).find_map(Weak::upgrade);
        channel.unwrap_or_else(|| {
            let channel = ProbedChannel::new((self.connect)());
            channels.push(Arc::downgrade(&channel));
            let kept = Arc::clone(&channel);
            tokio::spawn(async move {
                sleep(EXTRA_CHECK_INTERVAL).await;
                while Arc::strong_count(&kept) > 1 {
                    sleep(EXTRA_CHECK_INTERVAL).await;
                }
            });
            channel
        })
    }
}

/// A channel whose waits share a probe. A proxy may answer the pings of HTTP/2 for a dead node.
struct ProbedChannel {
    channel: AuthorizedChannel,
    /// The wait that has this lock sends the probes.
    probe_timeout: tokio::sync::Mutex<Duration>,
    probe_failed: Notify,
}

impl ProbedChannel {
    fn new(channel: AuthorizedChannel) -> Arc<Self> {
        Arc::new(Self {
            channel,
            probe_timeout: PROBE_TIMEOUT.into(),
            probe_failed: Notify::new(),
        })
    }

    /// Returns when a `Status` call has had no response in time, and no call has completed lately.
    async fn silence(&self, last_completion: &LastCompletion, least: &ProbeTimeout) {
        let probes = async {
            let mut limit = self.probe_timeout.lock().await;
            let mut client = ClusterClient::new(self.channel.clone());
            sleep(PROBE_INTERVAL).await;
            loop {
                let mut probe = pin!(client.status(StatusRequest {}));
                if timeout(PROBE_TIMEOUT, &mut probe).await.is_ok() {
                    *limit = PROBE_TIMEOUT;
                } else if timeout(least.get().max(*limit) - PROBE_TIMEOUT, probe)
                    .await
                    .is_err()
                {
                    if last_completion.excuses(*limit) {
                        continue;
                    }
                    break;
                }
                sleep(PROBE_INTERVAL).await;
            }
            *limit = PROBE_TIMEOUT_MAX.min(*limit * 2);
            self.probe_failed.notify_waiters();
        };
        tokio::select! {
            biased;
            () = self.probe_failed.notified() => {}
            () = probes => {}
        }
    }
}

impl Slot<'_> {
    /// Sends `operation` with the timeout `limit`. Dropping the future cancels the call.
    pub(super) async fn call(
        self,
        operation: Operation,
        limit: Duration,
    ) -> Result<Answer, Status> {
        tokio::select! {
            biased;
            answer = send(self.channel.channel.clone(), operation, limit, self.last_completion) => answer,
            () = self.channel.silence(self.last_completion, self.probe_timeout), if self.class == OperationClass::Wait => Err(Status::unavailable(SILENT)),
        }
    }
}

async fn send(
    channel: AuthorizedChannel,
    operation: Operation,
    limit: Duration,
    last_completion: &LastCompletion,
) -> Result<Answer, Status> {
    let mut client = IssuerClient::new(channel);
    macro_rules! call {
        ($($variant:ident => $method:ident),*) => {
            match operation {$(
                Operation::$variant(message) => {
                    let mut request = Request::new(message);
                    request.set_timeout(limit.min(TIMEOUT_MAX));
                    let response = client.$method(request).await?.into_inner();
                    last_completion.record_from(response.header.as_ref().map_or(0, |header| header.node_id));
                    Answer::$variant(response)
                }
            )*}
        };
    }
    Ok(call!(
        Acquire => acquire, Renew => renew, Release => release,
        Withdraw => withdraw, Inspect => inspect, List => list
    ))
}
