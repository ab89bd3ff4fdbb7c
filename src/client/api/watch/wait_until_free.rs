//! Waiting until a resource is free, without acquiring it.

use fencepost_core::resource::ResourceName;
use fencepost_proto::v1;

use super::{Change, Follower, Update, WatchEvent};
use crate::api::Client;
use crate::base::backoff::RETRY_DELAY;
use crate::base::error::Error;
use crate::transport::method::Inspect;

impl Client {
    /// Returns once `resource` is free: it has no holder and its queue is empty. Another client may acquire it
    /// before this returns. To get the resource, acquire it with a wait.
    ///
    /// Once the cluster has answered, this waits through any outage, without a time limit. Add a timeout if you
    /// need one.
    ///
    /// # Errors
    ///
    /// If the cluster cannot be reached at first, if it refuses this client, or if a response is not valid.
    pub async fn wait_until_free(&self, resource: &ResourceName) -> Result<(), Error> {
        let mut follower = Follower::new(self, resource, None);
        let mut has_answered = false;
        loop {
            let may_be_free = match follower.next().await {
                Ok(Update::Read(grant)) => grant.is_none(),
                Ok(Update::Events(events)) => ends_last(&events),
                Err(error) if has_answered && error.may_retry() => false,
                Err(error) => return Err(error),
            };
            has_answered = true;
            if may_be_free && self.is_free(resource).await? {
                return Ok(());
            }
        }
    }

    /// Retries through an outage.
    async fn is_free(&self, resource: &ResourceName) -> Result<bool, Error> {
        let request = v1::InspectRequest {
            resource: resource.to_string(),
            ..v1::InspectRequest::default()
        };
        let is_free =
            |response: v1::InspectResponse| Ok(response.grant.is_none() && response.queue == 0);
        loop {
            match self.call::<Inspect, _>(request.clone(), is_free).await {
                Err(error) if error.may_retry() => tokio::time::sleep(RETRY_DELAY).await,
                result => return result,
            }
        }
    }
}

/// Returns whether a log entry may have freed the resource: its last event is an end. If the entry also grants
/// the resource to the next holder, no check is needed.
fn ends_last(events: &[WatchEvent]) -> bool {
    let is_end =
        |change: &Change| matches!(change, Change::Ended { .. } | Change::LeftQueue { .. });
    events.last().is_some_and(|event| is_end(&event.change))
}
