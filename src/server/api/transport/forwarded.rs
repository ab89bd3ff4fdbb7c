//! Calls that other nodes forward to this one.

use std::{
    future::Future,
    pin::Pin,
    sync::{PoisonError, RwLock},
    time::Duration,
};

use tonic::Status;

use super::{Api, grpc::execute_forwarded};
use crate::{
    api::routing::forward_status,
    raft::{ForwardHandler, ForwardResult, ForwardedCall},
};

/// Passes forwarded calls to the [`Api`]. Raft needs this handler when it starts, and the `Api` needs Raft.
/// So the `Api` is added later, and removed before Raft shuts down.
#[derive(Default)]
pub struct ForwardedCalls(RwLock<Option<Api>>);

impl ForwardedCalls {
    /// Starts to answer calls.
    pub fn open(&self, api: Api) {
        self.set(Some(api));
    }

    /// Stops answering calls.
    pub fn close(&self) {
        self.set(None);
    }

    fn set(&self, api: Option<Api>) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = api;
    }

    fn api(&self) -> Option<Api> {
        self.0
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }
}

impl ForwardHandler for ForwardedCalls {
    fn handle<'a>(
        &'a self,
        call: ForwardedCall,
        remaining: Duration,
    ) -> Pin<Box<dyn Future<Output = ForwardResult> + Send + 'a>> {
        Box::pin(async move {
            match self.api() {
                Some(api) => api.dispatch(call, remaining).await,
                None => ForwardResult::NotLeader { leader: None },
            }
        })
    }
}

impl Api {
    async fn dispatch(&self, call: ForwardedCall, remaining: Duration) -> ForwardResult {
        if let Err(refusal) = self.admission.check_forwarded(&call.caller) {
            return ForwardResult::Status(forward_status(&refusal.into_status()));
        }
        let result = execute_forwarded(self, call, remaining).await;
        result.unwrap_or_else(|method| {
            let status =
                Status::unimplemented(format!("the leader has no method {method}: upgrade it"));
            ForwardResult::Status(forward_status(&status))
        })
    }
}
