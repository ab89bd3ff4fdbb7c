//! Waiting until a resource is free, without acquiring it.

use fencepost_core::resource::ResourceName;
use fencepost_proto::v1;

use super::{Change, EventBatch, WatchOptions};
use crate::api::Client;
use crate::base::backoff::RETRY_DELAY;
use crate::base::error::{Error, ErrorKind};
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
        loop {
            // The watch starts before the check, so that it reports every change after the check.
            let mut watch = self.watch(WatchOptions::resource(resource));
            let mut must_check = true;
            while let Some(result) = watch.next().await {
                let has_started = watch.cursor().is_some();
                match result {
                    Ok(batch) => must_check |= may_be_free(&batch),
                    Err(error) if has_started && error.may_retry() => continue,
                    // The next watch starts with a new check.
                    Err(error) if matches!(error.kind(), ErrorKind::HistoryLost { .. }) => break,
                    Err(error) => return Err(error),
                }
                while std::mem::take(&mut must_check) {
                    match self.is_free(resource).await {
                        Ok(true) => return Ok(()),
                        Ok(false) => {}
                        Err(error) if error.may_retry() => {
                            must_check = true;
                            tokio::time::sleep(RETRY_DELAY).await;
                        }
                        Err(error) => return Err(error),
                    }
                }
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    async fn is_free(&self, resource: &ResourceName) -> Result<bool, Error> {
        let request = v1::InspectRequest {
            resource: resource.to_string(),
            ..v1::InspectRequest::default()
        };
        let is_free =
            |response: v1::InspectResponse| Ok(response.grant.is_none() && response.queue == 0);
        self.call::<Inspect, _>(request, is_free).await
    }
}

/// Returns whether a log entry may have freed the resource: its last event is an end. If the entry also grants
/// the resource to the next holder, no check is needed.
fn may_be_free(batch: &EventBatch) -> bool {
    let is_end =
        |change: &Change| matches!(change, Change::Ended { .. } | Change::LeftQueue { .. });
    batch
        .events
        .last()
        .is_some_and(|event| is_end(&event.change))
}
