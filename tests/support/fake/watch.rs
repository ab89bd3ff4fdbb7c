//! `Watch` of the fake node: sends the steps of the script, and then nothing.

use std::pin::Pin;

use fencepost_proto::failure::Failure;
use fencepost_proto::v1::*;
use tokio_stream::{Stream, StreamExt};
use tonic::{Request, Response, Status};

use super::{Action, NodeService};

/// One step of a scripted watch.
pub enum Step {
    /// Sends events with a cursor at this index. Without events, this is a progress report.
    Send(u64, Vec<WatchEvent>),
    /// Ends the watch with an error of fencepost.
    Fail(Failure),
    /// Ends the watch without a status.
    Close,
}

pub type WatchEvents = Pin<Box<dyn Stream<Item = Result<WatchResponse, Status>> + Send>>;

/// An event for the resource "jobs" and the holder "me".
pub fn event(kind: WatchEventKind, value: u64) -> WatchEvent {
    WatchEvent {
        kind: kind.into(),
        resource: "jobs".to_owned(),
        holder: "me".to_owned(),
        token: super::token(value),
        lease_ms: 30_000,
        at_unix_ms: 1_700_000_000_000,
        ..WatchEvent::default()
    }
}

/// A message with one grant, whose token equals its index.
pub fn granted(index: u64) -> Step {
    Step::Send(index, vec![event(WatchEventKind::Granted, index)])
}

pub(super) async fn serve(
    node: &NodeService,
    request: Request<WatchRequest>,
) -> Result<Response<WatchEvents>, Status> {
    let message = request.get_ref().clone();
    node.0.lock().unwrap().watches.push(message.clone());
    let (header, action) = node.record_call("watch", &request).await?;
    let steps = match action {
        Action::Watch(steps) => steps,
        _ => {
            let start = message
                .after
                .map_or(header.applied_index, |cursor| cursor.index);
            vec![Step::Send(start, Vec::new())]
        }
    };
    let response = move |index, events| WatchResponse {
        cursor: Some(Cursor {
            cluster_id: header.cluster_id.clone(),
            index,
        }),
        header: Some(ResponseHeader {
            applied_index: index,
            ..header.clone()
        }),
        events,
    };
    let is_closed = steps.iter().any(|step| matches!(step, Step::Close));
    let responses = tokio_stream::iter(steps).filter_map(move |step| match step {
        Step::Send(index, events) => Some(Ok(response(index, events))),
        Step::Fail(failure) => Some(Err(failure.into_status())),
        Step::Close => None,
    });
    let stream: WatchEvents = match is_closed {
        true => Box::pin(responses),
        false => Box::pin(responses.chain(tokio_stream::pending())),
    };
    Ok(Response::new(stream))
}
