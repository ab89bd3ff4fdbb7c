//! Operations as unary calls, each on its own HTTP/2 stream.
//!
//! A proxy may allow only 100 calls on a connection, and further ones wait in the order of their arrival. So the client
//! stays below this limit, and a renewal always finds room.

use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use fencepost_proto::v1::issuer_client::IssuerClient;
use fencepost_proto::v1::pipeline_request::Operation;
use fencepost_proto::v1::pipeline_response::Answer;
use tokio::sync::{Semaphore, SemaphorePermit};
use tonic::{Request, Status};

use crate::access_token::AuthorizedChannel;

use super::OperationClass;

/// The maximum number of calls of each class on the main connection.
const CALLS_MAX: usize = 24;

/// Waits can take hours, so further ones open other connections, each for at most this many.
const WAITS_MAX: usize = 100;

/// tonic panics if a timeout does not fit into its header.
const TIMEOUT_MAX: Duration = Duration::from_hours(99_999_999);

/// Creates another channel to the same node.
pub(super) type Connect = Box<dyn Fn() -> AuthorizedChannel + Send + Sync>;

pub(super) struct SingleCalls {
    channel: AuthorizedChannel,
    request_slots: Semaphore,
    renewal_slots: Semaphore,
    maintenance_slots: Semaphore,
    wait_slots: Semaphore,
    connect: Connect,
    /// Each of these connections ends with its last wait.
    wait_channels: Mutex<Vec<Weak<AuthorizedChannel>>>,
}

/// The room for one call.
pub(super) enum Slot<'a> {
    Main {
        channel: &'a AuthorizedChannel,
        _permit: SemaphorePermit<'a>,
    },
    Extra(Arc<AuthorizedChannel>),
}

impl SingleCalls {
    pub(super) fn new(channel: AuthorizedChannel, connect: Connect) -> Self {
        Self {
            channel,
            request_slots: Semaphore::new(CALLS_MAX),
            renewal_slots: Semaphore::new(CALLS_MAX),
            maintenance_slots: Semaphore::new(CALLS_MAX),
            wait_slots: Semaphore::new(CALLS_MAX),
            connect,
            wait_channels: Mutex::default(),
        }
    }

    /// Waits until `class` has room for another call.
    pub(super) async fn slot(&self, class: OperationClass) -> Slot<'_> {
        let permit = match class {
            OperationClass::Request => self.request_slots.acquire().await,
            OperationClass::Renewal => self.renewal_slots.acquire().await,
            OperationClass::Maintenance => self.maintenance_slots.acquire().await,
            OperationClass::Wait => match self.wait_slots.try_acquire() {
                Ok(permit) => Ok(permit),
                Err(_) => return Slot::Extra(self.wait_channel()),
            },
        };
        Slot::Main {
            channel: &self.channel,
            _permit: permit.expect("nothing closes the semaphores"),
        }
    }

    fn wait_channel(&self) -> Arc<AuthorizedChannel> {
        // Each change under the lock is complete, so the list is valid even after a panic in another thread.
        let channels = self.wait_channels.lock();
        let mut channels = channels.unwrap_or_else(PoisonError::into_inner);
        channels.retain(|channel| channel.strong_count() > 0);
        let has_room = |channel: &&Weak<_>| channel.strong_count() < WAITS_MAX;
        let channel = channels.iter().filter(has_room).find_map(Weak::upgrade);
        channel.unwrap_or_else(|| {
            let channel = Arc::new((self.connect)());
            channels.push(Arc::downgrade(&channel));
            channel
        })
    }
}

impl Slot<'_> {
    /// Sends `operation` with the timeout `limit`. Dropping the future cancels the call.
    pub(super) async fn call(
        self,
        operation: Operation,
        limit: Duration,
    ) -> Result<Answer, Status> {
        let mut client = IssuerClient::new(match &self {
            Self::Main { channel, .. } => AuthorizedChannel::clone(channel),
            Self::Extra(channel) => AuthorizedChannel::clone(channel),
        });
        macro_rules! call {
            ($($variant:ident => $method:ident),*) => {
                match operation {$(
                    Operation::$variant(message) => {
                        let mut request = Request::new(message);
                        request.set_timeout(limit.min(TIMEOUT_MAX));
                        Answer::$variant(client.$method(request).await?.into_inner())
                    }
                )*}
            };
        }
        Ok(call!(
            Acquire => acquire, Renew => renew, Release => release,
            Withdraw => withdraw, Inspect => inspect, List => list
        ))
    }
}
