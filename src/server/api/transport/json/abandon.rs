//! Gives up a request whose caller can neither repeat it nor release its lock, because the node has made its id.

use std::time::Duration;

use fencepost_proto::{
    failure::Failure,
    v1::{self, withdraw_response::Outcome},
};
use tokio::time::{sleep, timeout};

use super::calls::call_method;
use crate::{
    access::CallOrigin,
    api::{
        methods::issuer::{Release, Withdraw},
        transport::Api,
    },
};

const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// After a longer outage, a grant stays until its lease ends.
const RETRY_TIME: Duration = Duration::from_secs(60);

/// The claim of an early grant is in the log before its release is committed. If that takes long, and the call fails or its
/// caller leaves, the lock would stay held for a whole TTL. So dropping this withdraws the request, and releases its grant.
pub(super) struct AbandonOnDrop(Option<Abandoned>);

struct Abandoned {
    api: Api,
    origin: CallOrigin,
    withdrawal: v1::WithdrawRequest,
}

impl AbandonOnDrop {
    pub(super) fn new(api: &Api, origin: &CallOrigin, request: &v1::AcquireRequest) -> Self {
        Self(Some(Abandoned {
            api: api.clone(),
            origin: origin.clone(),
            withdrawal: v1::WithdrawRequest {
                resource: request.resource.clone(),
                holder: request.holder.clone(),
                request_id: request.request_id.clone(),
                ..v1::WithdrawRequest::default()
            },
        }))
    }

    /// The caller gets the outcome.
    pub(super) fn disarm(mut self) {
        self.0 = None;
    }
}

impl Drop for AbandonOnDrop {
    fn drop(&mut self) {
        if let Some(abandoned) = self.0.take() {
            let draining = abandoned.api.draining.clone();
            let retries = timeout(RETRY_TIME, async move {
                while abandoned.give_up().await.is_err() {
                    sleep(RETRY_PAUSE).await;
                }
            });
            tokio::spawn(draining.run_until_cancelled_owned(retries));
        }
    }
}

impl Abandoned {
    async fn give_up(&self) -> Result<(), Failure> {
        let (api, origin, mut withdrawal) = (&self.api, &self.origin, self.withdrawal.clone());
        let response = call_method::<Withdraw>(api, origin, None, &mut withdrawal).await?;
        if let Some(Outcome::Granted(granted)) = response.outcome {
            let mut release = v1::ReleaseRequest {
                resource: withdrawal.resource,
                holder: withdrawal.holder,
                token: granted.token.unwrap_or_default().value,
            };
            call_method::<Release>(api, origin, None, &mut release).await?;
        }
        Ok(())
    }
}
