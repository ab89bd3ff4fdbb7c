//! The phases of a stream from opening to closing, its probes, and the task that reads its responses.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use fencepost_proto::v1::PipelineResponse;
use fencepost_proto::v1::issuer_client::IssuerClient;
use futures_util::FutureExt as _;
use tokio::time::{sleep, timeout};
use tonic::{Status, Streaming};

use super::{PipelineStream, RequestStream, wake};
use crate::transport::credentials::access_token::AuthorizedChannel;
use crate::transport::failure::{is_connect_error, is_end_of_call};
use crate::transport::pipeline::completion::LastCompletion;
use crate::transport::pipeline::probe_timeout::ProbeTimeout;
use crate::transport::pipeline::{OperationError, PROBE_INTERVAL, PROBE_TIMEOUT, SILENT};

/// A stream without operations in flight is closed after this time. An idle client has no open stream, and so
/// sends no pings that a proxy could object to.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// The time for the response to the first probe, including the connection. A node answers a probe without its disk or
/// its leader.
const OPEN_TIMEOUT: Duration = Duration::from_secs(3);

/// After this time, a stream is old, and its connection replaces it.
const AGE_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::transport::pipeline) enum Phase {
    /// The connection has not taken the first probe yet.
    #[default]
    Connecting,
    /// The first probe has no response yet.
    Probing,
    Ready,
    /// It takes no more operations, and ends with its last caller.
    Retired,
    Closed,
    /// It has worked, until the node or a proxy ended it.
    Cut,
    /// It was closed without any response, and not for lack of a connection.
    Refused,
}

impl Phase {
    pub(in crate::transport::pipeline) fn is_new(self) -> bool {
        matches!(self, Self::Connecting | Self::Probing)
    }

    pub(super) fn is_closed(self) -> bool {
        matches!(self, Self::Closed | Self::Cut | Self::Refused)
    }
}

impl PipelineStream {
    /// Opens a stream over `channel`. If streams are known to work there, it is ready before its probe has a response.
    pub(in crate::transport::pipeline) fn open(
        channel: AuthorizedChannel,
        last_completion: LastCompletion,
        probe_timeout: Arc<ProbeTimeout>,
        is_known_to_work: bool,
    ) -> Arc<Self> {
        let phase = match is_known_to_work {
            true => Phase::Ready,
            false => Phase::Connecting,
        };
        let stream = Self::new(phase, last_completion, probe_timeout);
        stream.state().push(None, OPEN_TIMEOUT);
        let task = tokio::spawn(run(channel, CloseOnDrop(Arc::clone(&stream))));
        // This is the only place that sets the cell.
        let _ = stream.task.set(task.abort_handle());
        stream
    }

    pub(in crate::transport::pipeline) fn phase(&self) -> Phase {
        self.state().phase
    }

    pub(in crate::transport::pipeline) fn is_old(&self) -> bool {
        self.is_old.load(Ordering::Relaxed)
    }

    /// Waits until the stream has a connection, or has ended.
    pub(in crate::transport::pipeline) async fn connected(&self) {
        self.wait_while(|phase| phase == Phase::Connecting).await;
    }

    /// Waits until the first probe has a response, or the stream has ended. Fails if there was no connection.
    pub(in crate::transport::pipeline) async fn probed(&self) -> Result<(), Status> {
        self.wait_while(Phase::is_new).await;
        self.state().connect_error.clone().map_or(Ok(()), Err)
    }

    async fn wait_while(&self, condition: impl Fn(Phase) -> bool) {
        loop {
            let changed = self.phase_changed.notified();
            if !condition(self.phase()) {
                return;
            }
            changed.await;
        }
    }

    /// Runs while no response arrives. Returns why the stream should end.
    pub(super) async fn watch_silence(&self) -> &'static str {
        let mut idle = pin!(sleep(IDLE_TIMEOUT));
        loop {
            sleep(PROBE_INTERVAL).await;
            if self.probe_if_needed() {
                sleep(PROBE_TIMEOUT).await;
                // The client may have learned only meanwhile that the node is congested.
                if let Some(timeout) = self.probe_timeout.extended() {
                    sleep(timeout - PROBE_TIMEOUT).await;
                }
                return SILENT;
            }
            if idle.as_mut().now_or_never().is_some() && self.close_if_idle() {
                return "the stream was idle";
            }
        }
    }

    /// Sends a probe if no timeout would reveal soon that the stream is stuck. Returns whether it did.
    fn probe_if_needed(&self) -> bool {
        let mut state = self.state();
        let has_waiters = state.waits > 0 && state.has_callers();
        let is_needed = has_waiters || state.has_lost_caller;
        if is_needed {
            state.push(None, self.probe_timeout.get());
            wake(state);
        }
        is_needed
    }

    /// Retires the stream because of a timeout after `waited`, unless that is excused.
    pub(in crate::transport::pipeline) fn retire_if_stuck(&self, waited: Duration) {
        if !self.last_completion.excuses(waited) {
            self.retire();
        }
    }

    /// Lets a ready stream take no more operations.
    pub(in crate::transport::pipeline) fn retire(&self) {
        let mut state = self.state();
        if state.phase != Phase::Ready {
            return;
        }
        state.phase = Phase::Retired;
        drop(state);
        self.close_slots();
        self.close_if_idle();
    }

    /// Closes the stream because of `status`. All operations in flight fail. `is_cut` if the other side has ended it.
    fn close(&self, status: &Status, is_cut: bool) {
        let mut state = self.state();
        state.phase = match state.phase {
            Phase::Connecting if is_connect_error(status) => {
                state.connect_error = Some(status.clone());
                Phase::Closed
            }
            phase if phase.is_closed() => phase,
            _ if !state.has_responded => Phase::Refused,
            _ if is_cut => Phase::Cut,
            _ => Phase::Closed,
        };
        let first_unsent = state.queue.front().map_or(u64::MAX, |request| request.id);
        state.queue.clear();
        let in_flight = std::mem::take(&mut state.in_flight);
        wake(state);
        self.close_slots();
        self.phase_changed.notify_waiters();
        for (id, operation) in in_flight {
            // The code and the details are those of the stream. The node may have executed the operation.
            let (detail, sent) = (status.message().to_owned(), id < first_unsent);
            operation.complete(Err(match is_cut {
                true => OperationError::StreamCut { detail, sent },
                false => {
                    let status = Status::unavailable(detail);
                    OperationError::Failed { status, sent }
                }
            }));
        }
    }

    pub(in crate::transport::pipeline) fn abort(&self, reason: &'static str) {
        self.close(&Status::unavailable(reason), false);
        if let Some(task) = self.task.get() {
            task.abort();
        }
    }

    /// Aborts the stream if no caller waits for a response. Returns whether it did.
    pub(super) fn close_if_idle(&self) -> bool {
        let mut state = self.state();
        if state.has_callers() {
            return false;
        }
        // Under the same lock, so that no operation comes in between.
        if state.phase == Phase::Ready {
            state.phase = Phase::Closed;
        }
        drop(state);
        self.abort("the stream was idle");
        true
    }
}

/// Closes the stream even if its task is dropped, as when the runtime shuts down.
struct CloseOnDrop(Arc<PipelineStream>);

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.0.abort("the runtime of the stream has shut down");
    }
}

/// Opens the stream and delivers its responses until it ends.
async fn run(channel: AuthorizedChannel, close_on_drop: CloseOnDrop) {
    let stream = &close_on_drop.0;
    let mut responses = pin!(read_responses(channel, stream));
    let ended = match timeout(AGE_MAX, &mut responses).await {
        Ok(ended) => ended,
        Err(_) => {
            stream.is_old.store(true, Ordering::Relaxed);
            responses.await
        }
    };
    match ended {
        Ok(reason) => stream.abort(reason),
        Err(status) => stream.close(&status, is_end_of_call(&status)),
    }
}

/// Returns why the client gives the stream up, or fails if it ends otherwise.
async fn read_responses(
    channel: AuthorizedChannel,
    stream: &Arc<PipelineStream>,
) -> Result<&'static str, Status> {
    let open = async {
        let requests = RequestStream::new(Arc::clone(stream));
        let answers = IssuerClient::new(channel).pipeline(requests).await?;
        let mut answers = answers.into_inner();
        receive(&mut answers, stream).await.map(|()| answers)
    };
    let Ok(opened) = timeout(OPEN_TIMEOUT, open).await else {
        return Ok(SILENT);
    };
    let mut answers = opened?;
    loop {
        tokio::select! {
            biased;
            received = receive(&mut answers, stream) => received?,
            reason = stream.watch_silence() => return Ok(reason),
        }
    }
}

/// Delivers the next response.
async fn receive(
    answers: &mut Streaming<PipelineResponse>,
    stream: &PipelineStream,
) -> Result<(), Status> {
    let response = answers.message().await?;
    stream.deliver(response.ok_or_else(|| Status::unavailable("the node closed the stream"))?);
    Ok(())
}
