//! Opens one connection: to an IP address, or to the first address of a name whose server answers.

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    task::JoinSet,
    time::{Instant, timeout, timeout_at},
};

use crate::{BoxError, name::Name, now};

/// The next address starts after this time without an answer. It is short, because a waiter has only half a second to
/// find another node. The cost of starting too early is one unused connection.
const STAGGER: Duration = Duration::from_millis(100);

/// What happens on a new TCP connection before HTTP/2 begins.
pub trait Handshake: Send + Sync + 'static {
    /// The connection after the handshake.
    type Stream: AsyncRead + AsyncWrite + Unpin + Send + 'static;

    /// Whether success shows that the server's process runs.
    const NEEDS_ANSWER: bool;

    /// Makes the handshake, which is cancelled at `deadline`. An error other than [`io::Error`] is reported in
    /// preference to those of other addresses.
    fn run(
        &self,
        stream: TcpStream,
        deadline: Instant,
    ) -> impl Future<Output = Result<Self::Stream, BoxError>> + Send;
}

pub(crate) struct Plain;

impl Handshake for Plain {
    type Stream = TcpStream;

    const NEEDS_ANSWER: bool = false;

    async fn run(&self, stream: TcpStream, _: Instant) -> Result<TcpStream, BoxError> {
        Ok(stream)
    }
}

/// Connects to one address. Waits up to `patience` for the server's HTTP/2 settings: some proxies send nothing before
/// the client does, so silence is no error. The handshake may end `extra_time` after the deadline.
pub(crate) async fn open<H: Handshake>(
    address: SocketAddr,
    handshake: Arc<H>,
    deadline: Instant,
    extra_time: Duration,
    patience: Option<Duration>,
) -> Result<H::Stream, BoxError> {
    let connecting = async {
        let accepted = timeout_at(deadline, TcpStream::connect(address)).await;
        let stream = accepted.map_err(|_| timed_out())??;
        stream.set_nodelay(true)?;
        if let Some(patience) = patience
            && let Ok(received) = timeout(patience, stream.peek(&mut [0])).await
            && received? == 0
        {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
        handshake.run(stream, deadline + extra_time).await
    };
    let connected = timeout_at(deadline + extra_time, connecting).await;
    connected.unwrap_or_else(|_| Err(timed_out()))
}

/// Connects to one of the addresses of `name`, within `limit` after the first of them is known.
pub(crate) async fn race<H: Handshake>(
    name: &Arc<Name>,
    handshake: Arc<H>,
    limit: Duration,
    extra_time: Duration,
) -> Result<(SocketAddr, H::Stream), BoxError> {
    name.wait_for_addresses(limit).await?;
    let deadline = now() + limit;
    let (mut tried, mut running) = (Vec::new(), JoinSet::new());
    let mut failure: Option<BoxError> = None;
    let winner = loop {
        let mut untried = name.addresses();
        untried.retain(|address| !tried.contains(address));
        if let Some(&address) = untried.first().filter(|_| now() < deadline) {
            let has_rivals = untried.len() > 1 || !running.is_empty();
            let patience = (has_rivals && !H::NEEDS_ANSWER).then_some(limit / 2);
            let opening = open(
                address,
                Arc::clone(&handshake),
                deadline,
                extra_time,
                patience,
            );
            running.spawn(async move { Ok((address, opening.await?)) });
            tried.push(address);
        }
        match timeout(STAGGER.min(limit / 4), running.join_next()).await {
            Ok(Some(ended)) => match ended.map_err(BoxError::from).flatten() {
                Ok(connected) => break Some(connected),
                Err(error) => failure = Some(more_telling(failure, error)),
            },
            Ok(None) => break None,
            // The name may have moved since the attempt began.
            Err(_) => name.refresh(),
        }
    };
    let is_loser = |address: &SocketAddr| winner.as_ref().is_none_or(|(won, _)| won != address);
    for address in tried.into_iter().take_while(is_loser) {
        name.try_last(address);
    }
    winner.ok_or_else(|| with_dns_problem(failure.unwrap_or_else(timed_out), name))
}

fn timed_out() -> BoxError {
    io::Error::from(io::ErrorKind::TimedOut).into()
}

/// A refused certificate says more than an address that does not answer.
fn more_telling(earlier: Option<BoxError>, later: BoxError) -> BoxError {
    let earlier = earlier.filter(|error| !error.is::<io::Error>());
    earlier.unwrap_or(later)
}

fn with_dns_problem(error: BoxError, name: &Name) -> BoxError {
    match (error.downcast_ref::<io::Error>(), name.problem()) {
        (Some(error), Some(dns)) => io::Error::new(error.kind(), format!("{error}; {dns}")).into(),
        _ => error,
    }
}
