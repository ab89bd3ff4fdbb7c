//! An HTTP/2 connection without a client library, so that callers can break the rules of the protocol.

use std::net::{Ipv4Addr, SocketAddr};

use bytes::{BufMut, Bytes, BytesMut};
use h2::{
    SendStream,
    client::{Builder, ResponseFuture, SendRequest},
};
use http::Request;
use prost::Message;
use tokio::net::TcpSocket;
use tokio_util::task::AbortOnDropHandle;

/// The end of a connection: closed, or failed with an error.
pub type ConnectionResult = Result<(), Box<dyn std::error::Error + Send + Sync>>;

/// The default window of HTTP/2.
pub const WINDOW: u32 = 65_535;

pub struct Connection {
    address: SocketAddr,
    streams: SendRequest<Bytes>,
    task: AbortOnDropHandle<ConnectionResult>,
    kept: Vec<Call>,
}

/// An open call. Dropping it resets the stream.
pub struct Call {
    pub request: SendStream<Bytes>,
    pub response: ResponseFuture,
}

impl Connection {
    /// Connects to a node. Nobody reads the responses, so the node can send only `window` bytes of each.
    pub async fn open(
        address: SocketAddr,
        window: u32,
    ) -> Result<Self, Box<dyn std::error::Error + Send + Sync>> {
        // Regular clients use another address.
        Self::open_from(other_address(address, 2), address, window).await
    }

    /// Connects from the given address of this machine.
    pub async fn open_from(
        client: Ipv4Addr,
        address: SocketAddr,
        window: u32,
    ) -> Result<Self, Box<dyn std::error::Error + Send + Sync>> {
        let socket = TcpSocket::new_v4()?;
        socket.bind((client, 0).into())?;
        let stream = socket.connect(address).await?;
        let mut builder = Builder::new();
        builder.initial_window_size(window).enable_push(false);
        let (streams, connection) = builder.handshake(stream).await?;
        let task = tokio::spawn(async move { Ok(connection.await?) });
        Ok(Self {
            address,
            streams,
            task: AbortOnDropHandle::new(task),
            kept: Vec::new(),
        })
    }

    /// Sends the headers of a call, as soon as the node allows another stream.
    pub async fn call(&mut self, path: &str) -> Result<Call, h2::Error> {
        self.call_with_fields(path, 0).await
    }

    /// Sends the headers of a call, with additional short fields.
    pub async fn call_with_fields(&mut self, path: &str, fields: usize) -> Result<Call, h2::Error> {
        let mut request = Request::post(format!("http://{}{path}", self.address))
            .header("content-type", "application/grpc")
            .header("te", "trailers");
        for number in 0..fields {
            request = request.header(format!("{number:x}"), "");
        }
        let request = request.body(()).expect("a request");
        self.streams = self.streams.clone().ready().await?;
        let (response, request) = self.streams.send_request(request, false)?;
        Ok(Call { request, response })
    }

    /// Keeps a call open until the connection ends.
    pub fn keep(&mut self, call: Call) {
        self.kept.push(call);
    }

    /// Waits until the connection ends.
    pub async fn wait_for_end(self) -> ConnectionResult {
        self.task.await?
    }
}

/// One of this machine's loopback addresses, if the node uses loopback.
pub fn other_address(node: SocketAddr, number: u8) -> Ipv4Addr {
    match node.ip().is_loopback() {
        true => Ipv4Addr::new(127, 0, 0, number),
        false => Ipv4Addr::UNSPECIFIED,
    }
}

/// Encodes a message with its gRPC header.
pub fn framed(message: &impl Message) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_u8(0);
    bytes.put_u32(u32::try_from(message.encoded_len()).expect("the message is small"));
    message.encode(&mut bytes).expect("the buffer grows");
    bytes.freeze()
}

/// A message of this size without its last byte.
pub fn unfinished(bytes: u32) -> Bytes {
    let mut message = BytesMut::new();
    message.put_u8(0);
    message.put_u32(bytes);
    message.resize(4 + usize::try_from(bytes).expect("it fits"), 0);
    message.freeze()
}
