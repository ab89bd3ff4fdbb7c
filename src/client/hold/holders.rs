//! The successive holders of a resource. For leader election, these are the leaders.

use fencepost_core::resource::{Holder, ResourceName};
use fencepost_core::token::Token;
use fencepost_proto::v1;

use crate::api::watch::{Change, EventBatch, Watch, WatchOptions};
use crate::api::{Client, convert};
use crate::base::backoff::RETRY_DELAY;
use crate::base::error::{Error, ErrorKind};
use crate::transport::method::Inspect;

/// The holder of a resource, with its token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CurrentHolder {
    /// The holder.
    pub holder: Holder,
    /// The token of the grant.
    pub token: Token,
}

/// The successive holders of one resource; see [`Client::holders`].
pub struct Holders {
    client: Client,
    resource: ResourceName,
    /// Starts at the state from which `current` was read.
    watch: Option<Watch>,
    current: Option<CurrentHolder>,
    /// The last returned value; `None` before the first one.
    last_returned: Option<Option<CurrentHolder>>,
}

impl Client {
    /// Follows the holder of `resource`: the current one, and then each change. It never goes back in time. If
    /// several changes follow each other quickly, it may return only the last. To get every event, use
    /// [`watch`](Self::watch).
    #[must_use]
    pub fn holders(&self, resource: &ResourceName) -> Holders {
        Holders {
            client: self.clone(),
            resource: resource.clone(),
            watch: None,
            current: None,
            last_returned: None,
        }
    }
}

impl Holders {
    /// Returns the current holder, and on later calls the next one; `None` if the resource is free. It is
    /// cancel safe.
    ///
    /// Once the cluster has answered, this waits through any outage. The holder may have lost the resource by
    /// the time this returns, so send its token with every request that depends on it.
    ///
    /// # Errors
    ///
    /// If the cluster cannot be reached at first, if it refuses this client, or if a response is not valid.
    pub async fn next(&mut self) -> Result<Option<CurrentHolder>, Error> {
        loop {
            let Some(watch) = &mut self.watch else {
                match self.inspect().await {
                    Ok(()) => {}
                    Err(error) if self.last_returned.is_some() && error.may_retry() => {
                        tokio::time::sleep(RETRY_DELAY).await;
                    }
                    Err(error) => return Err(error),
                }
                continue;
            };
            if self.last_returned.as_ref() != Some(&self.current) {
                self.last_returned = Some(self.current.clone());
                return Ok(self.current.clone());
            }
            match watch.next().await {
                Some(Ok(batch)) => apply(&mut self.current, batch),
                Some(Err(error)) if error.may_retry() => {}
                // Events are missing: read the current holder, and continue from there.
                Some(Err(error)) if matches!(error.kind(), ErrorKind::HistoryLost { .. }) => {
                    self.watch = None;
                    tokio::time::sleep(RETRY_DELAY).await;
                }
                Some(Err(error)) => return Err(error),
                None => self.watch = None,
            }
        }
    }

    /// Reads the current holder and starts a watch at the same state.
    async fn inspect(&mut self) -> Result<(), Error> {
        let client = &self.client;
        let request = v1::InspectRequest {
            resource: self.resource.to_string(),
            ..v1::InspectRequest::default()
        };
        let decode = |response: v1::InspectResponse| {
            let cursor = convert::cursor(response.header)?;
            Ok((cursor, response.grant.map(convert::grant).transpose()?))
        };
        let (cursor, grant) = client.call::<Inspect, _>(request, decode).await?;
        self.current = grant.map(|grant| CurrentHolder {
            holder: grant.holder,
            token: grant.token,
        });
        self.watch = Some(client.watch(WatchOptions::resource(&self.resource).after(cursor)));
        Ok(())
    }
}

/// Applies the events of one batch.
fn apply(current: &mut Option<CurrentHolder>, batch: EventBatch) {
    for event in batch.events {
        match event.change {
            Change::Granted { token, .. } => {
                let holder = event.holder;
                *current = Some(CurrentHolder { holder, token });
            }
            Change::Ended { token, .. }
                if current.as_ref().is_some_and(|holder| holder.token == token) =>
            {
                *current = None;
            }
            _ => {}
        }
    }
}
