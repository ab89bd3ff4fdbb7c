//! The gRPC stream of a watch. It ends when its caller loses the right to it.

use std::{pin::Pin, sync::Arc, time::Duration};

use fencepost_proto::v1;
use futures_util::{Stream, stream};
use tonic::{Request, Response, Status};

use crate::{
    access::CallOrigin,
    api::{
        base::{deadline, failure_status},
        call::Arrival,
        methods::{
            Declared,
            watch::{CurrentIndex, Watcher},
        },
        transport::Api,
    },
    clock,
    history::WatchOrigin,
    port::ConnectionInfo,
};

pub(super) type WatchResponses =
    Pin<Box<dyn Stream<Item = Result<v1::WatchResponse, Status>> + Send>>;

impl Api {
    /// Errors that are known immediately, above all a lost history, are the direct response to the call.
    pub(super) async fn open_watch(
        &self,
        request: Request<v1::WatchRequest>,
    ) -> Result<Response<WatchResponses>, Status> {
        let origin = CallOrigin::of(&request);
        // Programs that embed the services without `port` give no origin.
        let connection = request.extensions().get().map(watch_origin);
        let arrival = Arrival {
            received_at: clock::now(),
            timeout: deadline::grpc_timeout(request.metadata()),
            origin: &origin,
            waiting_calls: None,
        };
        let mut request = request.into_inner();
        let opened = self
            .start_watch(&mut request, arrival, connection.unwrap_or_default())
            .await;
        self.path
            .record_call(CurrentIndex::NAME, arrival.received_at);
        let refusal = self
            .admission
            .watch_refusal(origin, CurrentIndex::NAME, request);
        let metrics = Arc::clone(self.node.metrics());
        let events = stream::unfold(Some((opened?, Box::pin(refusal))), move |open| {
            let metrics = Arc::clone(&metrics);
            async move {
                let (mut watcher, mut refusal) = open?;
                tokio::select! {
                    biased;
                    refusal = &mut refusal => Some((Err(failure_status(&metrics, refusal)), None)),
                    message = watcher.next() => Some((message?, Some((watcher, refusal)))),
                }
            }
        });
        Ok(Response::new(Box::pin(events)))
    }

    async fn start_watch(
        &self,
        request: &mut v1::WatchRequest,
        arrival: Arrival<'_>,
        connection: WatchOrigin,
    ) -> Result<Watcher, Status> {
        let caller = self
            .path
            .authorize(arrival.origin, CurrentIndex::NAME, request)?;
        let current_index = async {
            // This step is the node's call, so it takes no turn of the client's address.
            let origin = &CallOrigin::default();
            let context = Arrival { origin, ..arrival }.context(caller.as_deref(), Duration::ZERO);
            let mark = self
                .path
                .respond::<CurrentIndex>(&mut request.clone(), &context)
                .await?;
            Ok(mark.cursor.map_or(0, |cursor| cursor.index))
        };
        self.backend
            .start_watch(request, connection, arrival.received_at, current_index)
            .await
    }
}

fn watch_origin(connection: &ConnectionInfo) -> WatchOrigin {
    WatchOrigin {
        address: Some(connection.client()),
        connection: connection.id(),
    }
}
