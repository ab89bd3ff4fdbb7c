//! Request and response bodies that count their bytes against the memory budget.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use fencepost_proto::failure::{Failure, Reason};
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use tonic::{Status, codegen::StdError, codegen::http::HeaderMap};

use super::stream::{MessageTimeout, SMALL_BYTES, StreamUsage};
use crate::limit::RETRY_AFTER;

pub(super) fn out_of_memory(stream: &StreamUsage) -> Failure {
    let message = match stream.budget().has_only_own() {
        true => {
            "this connection has neither a client certificate nor an access token with rights, so it may have only two \
                 small calls at a time"
        }
        false => "this node's memory for callers is used up: retry later, or use another node",
    };
    Failure::new(Reason::Overloaded, message).retry_after(RETRY_AFTER)
}

pub(super) fn incomplete(field: &str) -> Failure {
    Failure::invalid(field, "sent completely and without a long pause")
}

pub(super) struct RequestBody {
    body: Incoming,
    stream: Arc<StreamUsage>,
    messages: MessageTracker,
    /// Reserved for the largest message so far, because buffers grow and do not shrink.
    held: usize,
    message_timeout: MessageTimeout,
    /// The caller sends messages when it has some, and may pause between them.
    is_streaming: bool,
}

impl RequestBody {
    pub(super) fn new(body: Incoming, stream: Arc<StreamUsage>, is_streaming: bool) -> Self {
        RequestBody {
            body,
            stream,
            messages: MessageTracker::default(),
            held: SMALL_BYTES,
            message_timeout: MessageTimeout::default(),
            is_streaming,
        }
    }

    fn count(&mut self, data: &[u8]) -> Result<(), Status> {
        let largest = self.messages.track(data);
        if let Some(more) = largest.checked_sub(self.held)
            && more > 0
        {
            if !self.stream.try_reserve(more, true) {
                return Err(out_of_memory(&self.stream).into_status());
            }
            self.held = largest;
        }
        if self.messages.is_between() {
            self.message_timeout.reset();
            self.stream.connection().record_use();
        }
        Ok(())
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = StdError;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, StdError>>> {
        let this = self.get_mut();
        match Pin::new(&mut this.body).poll_frame(context) {
            Poll::Ready(Some(Ok(frame))) => {
                let counted = frame.data_ref().map_or(Ok(()), |data| this.count(data));
                Poll::Ready(Some(counted.map(|()| frame).map_err(Into::into)))
            }
            Poll::Ready(Some(Err(error))) => Poll::Ready(Some(Err(error.into()))),
            Poll::Ready(None) => Poll::Ready(None),
            Poll::Pending if this.is_streaming && this.messages.is_between() => Poll::Pending,
            Poll::Pending => {
                ready!(this.message_timeout.poll_expired(&this.stream, context));
                Poll::Ready(Some(Err(incomplete("message").into_status().into())))
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// Tracks the messages in a request. gRPC prefixes each with a byte of flags and four bytes of length.
#[derive(Debug, Default)]
struct MessageTracker {
    header: [u8; 5],
    header_bytes: usize,
    received: usize,
    remaining: usize,
}

impl MessageTracker {
    /// Returns how much of the largest message in `data` has arrived.
    fn track(&mut self, mut data: &[u8]) -> usize {
        let mut largest = 0;
        while !data.is_empty() {
            if self.header_bytes < self.header.len() {
                let count = data.len().min(self.header.len() - self.header_bytes);
                let (header, rest) = data.split_at(count);
                self.header[self.header_bytes..][..count].copy_from_slice(header);
                self.header_bytes += count;
                data = rest;
                let [_, length @ ..] = self.header;
                self.remaining = usize::try_from(u32::from_be_bytes(length)).unwrap_or(usize::MAX);
            } else {
                let count = data.len().min(self.remaining);
                self.remaining -= count;
                self.received += count;
                largest = largest.max(self.received);
                data = &data[count..];
            }
            if self.header_bytes == self.header.len() && self.remaining == 0 {
                (self.header_bytes, self.received) = (0, 0);
            }
        }
        largest
    }

    fn is_between(&self) -> bool {
        self.header_bytes == 0
    }
}

pub(super) struct ResponseBody {
    body: tonic::body::Body,
    stream: Arc<StreamUsage>,
    has_ended: bool,
}

impl ResponseBody {
    pub(super) fn new(body: tonic::body::Body, stream: Arc<StreamUsage>) -> Self {
        ResponseBody {
            body,
            stream,
            has_ended: false,
        }
    }

    /// The call may have taken effect.
    fn abort(&mut self) -> Frame<Bytes> {
        self.has_ended = true;
        let message = "this node's memory for callers is used up, and the response does not fit: \
                       retry, or use another node";
        let status = Failure::new(Reason::UnknownOutcome, message).into_status();
        let mut trailers = HeaderMap::new();
        // If this fails, the trailers have no status, and callers treat that as an unknown outcome too.
        let _ = status.add_header(&mut trailers);
        Frame::trailers(trailers)
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        if this.has_ended {
            return Poll::Ready(None);
        }
        if !this.stream.can_send(context) {
            return Poll::Pending;
        }
        let frame = match ready!(Pin::new(&mut this.body).poll_frame(context)) {
            Some(Ok(frame)) => frame,
            end => return Poll::Ready(end),
        };
        let frame = match frame.into_data() {
            Ok(data) => match this.stream.send(data) {
                Some(data) => Frame::data(data),
                None => this.abort(),
            },
            Err(trailers) => trailers,
        };
        Poll::Ready(Some(Ok(frame)))
    }

    fn is_end_stream(&self) -> bool {
        self.has_ended || self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(bytes: u8) -> Vec<u8> {
        let mut message = vec![0, 0, 0, 0, bytes];
        message.resize(5 + usize::from(bytes), 7);
        message
    }

    #[test]
    fn messages_are_tracked_however_they_are_split() {
        let bytes = [message(3), message(0), message(9), message(1)].concat();
        for size in 1..bytes.len() {
            let mut messages = MessageTracker::default();
            let mut largest = 0;
            for part in bytes.chunks(size) {
                largest = largest.max(messages.track(part));
            }
            assert_eq!(largest, 9, "in parts of {size}");
            assert!(messages.is_between());
        }
    }

    #[test]
    fn a_partial_header_or_message_is_incomplete() {
        let mut messages = MessageTracker::default();
        assert!(messages.is_between());
        for (count, byte) in message(2).into_iter().enumerate() {
            assert_eq!(messages.is_between(), count == 0);
            messages.track(&[byte]);
        }
        assert!(messages.is_between());
    }
}
