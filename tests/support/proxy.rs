//! A TCP proxy that holds, delays, throttles or loses bytes. It does not interpret them, so TLS works.
//!
//! Bytes keep their order, and the end of a connection travels like a byte. Unlike on a real network, `connect` returns
//! immediately. The first bytes wait for the round trip of the handshake instead.

use std::{
    net::SocketAddr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        TcpListener, TcpSocket, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    sync::{mpsc, watch},
    task::JoinSet,
    time::{Instant, sleep_until},
};
use tokio_util::task::AbortOnDropHandle;

use crate::waiting::wait_until;

/// The size of a read, and how many of the first bytes [`Proxy::wait_for_request`] searches.
const BUFFER_BYTES: usize = 64 << 10;

/// The size of a read in front of a slow link: about a network packet.
const PACKET_BYTES: usize = 1_400;

/// The queue in front of a slow link.
const QUEUE_BYTES: usize = 32 * PACKET_BYTES;

/// The receive buffer in front of a slow link. The kernel's default is megabytes.
const SOCKET_BYTES: u32 = 16 << 10;

/// Dropping the proxy closes all connections.
pub struct Proxy {
    address: SocketAddr,
    link: Arc<Link>,
    _accept_task: AbortOnDropHandle<()>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// From the side that connected to the target.
    Requests,
    Responses,
}

impl Proxy {
    /// Starts a proxy in front of `target`, an IP address with a port.
    pub fn start(target: impl ToString) -> Self {
        Self::listen(0, target, None)
    }

    /// Starts a proxy on a given port of the target's IP address.
    pub fn on_port(port: u16, target: SocketAddr) -> Self {
        Self::listen(port, target, None)
    }

    /// Starts a slow link. The requests of all connections wait in one short queue, as at the slowest router of a path.
    /// Responses are not limited.
    pub fn with_bandwidth(target: impl ToString, bytes_per_second: u32) -> Self {
        Self::listen(0, target, Some(bytes_per_second))
    }

    fn listen(port: u16, target: impl ToString, bytes_per_second: Option<u32>) -> Self {
        let target: SocketAddr = target.to_string().parse().unwrap();
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_reuseaddr(true).unwrap();
        if bytes_per_second.is_some() {
            socket.set_recv_buffer_size(SOCKET_BYTES).unwrap();
        }
        socket.bind((target.ip(), port).into()).unwrap();
        let listener = socket.listen(1_024).unwrap();
        let link = Arc::new(Link {
            target: Mutex::new(target),
            bytes_returned: AtomicU64::new(0),
            bytes_per_second,
            faults: watch::Sender::default(),
            requests: Mutex::default(),
        });
        Self {
            address: listener.local_addr().unwrap(),
            link: Arc::clone(&link),
            _accept_task: AbortOnDropHandle::new(tokio::spawn(link.accept(listener))),
        }
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sends new connections to `target`. Open ones stay where they are, as when a load balancer reloads.
    pub fn redirect(&self, target: impl ToString) {
        *self.link.target.lock().unwrap() = target.to_string().parse().unwrap();
    }

    /// Holds all bytes until [`Self::resume`]. Neither side gets an error. New connections reach the target only then,
    /// so it may restart in the meantime.
    pub fn pause(&self) {
        self.change(|faults| faults.is_held = [true; 2]);
    }

    /// Delivers the held bytes and everything after them.
    pub fn resume(&self) {
        self.change(|faults| faults.is_held = [false; 2]);
    }

    /// Like [`Self::pause`], for one direction.
    pub fn hold(&self, direction: Direction) {
        self.change(|faults| faults.is_held[direction as usize] = true);
    }

    /// Like [`Self::resume`], for one direction.
    pub fn release(&self, direction: Direction) {
        self.change(|faults| faults.is_held[direction as usize] = false);
    }

    /// Sets the latency of bytes that are sent from now on. It does not limit the throughput.
    pub fn set_delay(&self, one_way: Duration) {
        self.change(|faults| faults.one_way = one_way);
    }

    /// Closes all connections and loses their held bytes. The proxy still accepts new ones.
    pub fn disconnect(&self) {
        self.change(|faults| faults.disconnects += 1);
    }

    /// Loses all bytes of the open connections without closing them, as a NAT that has forgotten them. New ones work.
    pub fn forget_connections(&self) {
        self.change(|faults| faults.forgets += 1);
    }

    /// Begins a partition: closes all connections and forwards no new ones. Connecting still works, as with a stopped
    /// process.
    pub fn cut(&self) {
        self.pause();
        self.disconnect();
    }

    /// Ends a partition. What was sent during it is lost.
    pub fn heal(&self) {
        self.change(|faults| {
            faults.disconnects += 1;
            faults.is_held = [false; 2];
        });
    }

    /// Waits until the proxy has received these bytes, even if it holds them.
    pub async fn wait_for_request(&self, bytes: &[u8]) {
        wait_until("the proxy receives the request", || {
            self.has_received(bytes)
        })
        .await;
    }

    /// Whether the first requests contain these bytes, even if the proxy holds them.
    pub fn has_received(&self, bytes: &[u8]) -> bool {
        let received = &self.link.requests.lock().unwrap().first_bytes;
        received.windows(bytes.len()).any(|part| part == bytes)
    }

    /// The number of connections so far.
    pub fn connections(&self) -> usize {
        self.link.requests.lock().unwrap().connections
    }

    /// The number of bytes that arrived at the clients.
    pub fn bytes_returned(&self) -> u64 {
        self.link.bytes_returned.load(Ordering::Relaxed)
    }

    /// The number of bytes that arrived at the target.
    pub fn bytes_carried(&self) -> u64 {
        self.link.requests.lock().unwrap().bytes_carried
    }

    /// How often the target has responded to new requests on a connection. Requests that are sent together count once.
    pub fn round_trips(&self) -> u64 {
        self.link.requests.lock().unwrap().round_trips
    }

    fn change(&self, change: impl FnOnce(&mut Faults)) {
        self.link.faults.send_modify(change);
    }
}

/// What the connections of a proxy share.
struct Link {
    target: Mutex<SocketAddr>,
    bytes_returned: AtomicU64,
    bytes_per_second: Option<u32>,
    faults: watch::Sender<Faults>,
    requests: Mutex<RequestTraffic>,
}

#[derive(Default)]
struct Faults {
    /// By [`Direction`].
    is_held: [bool; 2],
    one_way: Duration,
    /// Connections end when this number increases.
    disconnects: u32,
    /// Connections fall silent when this number increases.
    forgets: u32,
}

#[derive(Default)]
struct RequestTraffic {
    connections: usize,
    first_bytes: Vec<u8>,
    bytes_carried: u64,
    round_trips: u64,
    /// When a slow link will have sent its queue.
    busy_until: Option<Instant>,
}

impl Link {
    async fn accept(self: Arc<Self>, listener: TcpListener) {
        // Aborting this task drops the set, which closes all connections.
        let mut connections = JoinSet::new();
        loop {
            let (caller, _) = listener.accept().await.unwrap();
            self.requests.lock().unwrap().connections += 1;
            let Faults {
                disconnects,
                forgets,
                ..
            } = *self.faults.borrow();
            let connection = Connection {
                link: Arc::clone(&self),
                disconnects,
                forgets,
                awaits_response: AtomicBool::new(false),
            };
            connections.spawn(connection.run(caller));
            while connections.try_join_next().is_some() {}
        }
    }

    fn delay(&self) -> Duration {
        self.faults.borrow().one_way
    }

    /// Records a request, waits for room in the queue of a slow link, and returns when the link will have sent it.
    async fn enqueue(&self, bytes: &[u8]) -> Instant {
        let now = Instant::now();
        let (sent_at, queue_time) = {
            let mut requests = self.requests.lock().unwrap();
            if requests.first_bytes.len() < BUFFER_BYTES {
                requests.first_bytes.extend_from_slice(bytes);
            }
            let Some(rate) = self.bytes_per_second else {
                return now;
            };
            let time = |bytes: usize| Duration::from_secs(bytes as u64) / rate;
            let sent_at = requests.busy_until.unwrap_or(now).max(now) + time(bytes.len());
            requests.busy_until = Some(sent_at);
            (sent_at, time(QUEUE_BYTES))
        };
        sleep_unless_due(sent_at - queue_time).await;
        sent_at
    }
}

struct Connection {
    link: Arc<Link>,
    /// [`Faults::disconnects`] when the connection was accepted.
    disconnects: u32,
    /// The same for [`Faults::forgets`].
    forgets: u32,
    /// Whether a request was received after the last response was delivered.
    awaits_response: AtomicBool,
}

/// The bytes of one read. No bytes mean the end of the stream.
struct Chunk {
    bytes: Vec<u8>,
    due: Instant,
}

impl Connection {
    async fn run(self, caller: TcpStream) {
        tokio::select! {
            () = self.forward(caller) => {}
            () = self.wait_for(|faults| faults.disconnects > self.disconnects) => {}
        }
    }

    async fn forward(&self, caller: TcpStream) {
        use Direction::{Requests, Responses};
        // A listener accepts a connection after the third packet of the handshake.
        let accepted_at = Instant::now() + 3 * self.link.delay();
        let (from_caller, to_caller) = split(caller);
        let (requests, queued_requests) = mpsc::unbounded_channel();
        let target_side = async {
            self.wait_for_arrival(Requests, accepted_at).await;
            let target = *self.link.target.lock().unwrap();
            let Ok(stream) = TcpStream::connect(target).await else {
                return;
            };
            let (from_target, to_target) = split(stream);
            let (responses, queued_responses) = mpsc::unbounded_channel();
            tokio::join!(
                self.deliver(Requests, queued_requests, to_target),
                self.receive(Responses, from_target, responses),
                self.deliver(Responses, queued_responses, to_caller),
            );
        };
        tokio::join!(self.receive(Requests, from_caller, requests), target_side);
    }

    /// Queues all bytes of a stream. The flow control of HTTP/2 limits the queue.
    async fn receive(
        &self,
        direction: Direction,
        mut stream: OwnedReadHalf,
        queue: mpsc::UnboundedSender<Chunk>,
    ) {
        let size = self
            .link
            .bytes_per_second
            .map_or(BUFFER_BYTES, |_| PACKET_BYTES);
        let mut buffer = vec![0; size];
        loop {
            let count = stream.read(&mut buffer).await.unwrap_or(0);
            let bytes = buffer[..count].to_vec();
            let sent_at = match direction {
                Direction::Requests => {
                    self.awaits_response.store(true, Ordering::Relaxed);
                    self.link.enqueue(&bytes).await
                }
                Direction::Responses => Instant::now(),
            };
            let due = sent_at + self.link.delay();
            if queue.send(Chunk { bytes, due }).is_err() || count == 0 {
                return;
            }
        }
    }

    async fn deliver(
        &self,
        direction: Direction,
        mut queue: mpsc::UnboundedReceiver<Chunk>,
        mut stream: OwnedWriteHalf,
    ) {
        while let Some(Chunk { bytes, due }) = queue.recv().await {
            self.wait_for_arrival(direction, due).await;
            if direction == Direction::Requests {
                self.link.requests.lock().unwrap().bytes_carried += bytes.len() as u64;
            } else {
                self.link
                    .bytes_returned
                    .fetch_add(bytes.len() as u64, Ordering::Relaxed);
                if self.awaits_response.swap(false, Ordering::Relaxed) {
                    self.link.requests.lock().unwrap().round_trips += 1;
                }
            }
            if stream.write_all(&bytes).await.is_err() {
                return;
            }
        }
    }

    /// Waits until `due` has passed and the direction is not held. After a disconnect, nothing arrives.
    async fn wait_for_arrival(&self, direction: Direction, due: Instant) {
        sleep_unless_due(due).await;
        self.wait_for(|faults| {
            !faults.is_held[direction as usize]
                && (faults.disconnects, faults.forgets) == (self.disconnects, self.forgets)
        })
        .await;
    }

    async fn wait_for(&self, condition: impl FnMut(&Faults) -> bool) {
        let mut faults = self.link.faults.subscribe();
        faults
            .wait_for(condition)
            .await
            .expect("the link has the sender");
    }
}

/// Even a timer that is due can take a millisecond.
async fn sleep_unless_due(due: Instant) {
    if due > Instant::now() {
        sleep_until(due).await;
    }
}

fn split(stream: TcpStream) -> (OwnedReadHalf, OwnedWriteHalf) {
    stream.set_nodelay(true).unwrap();
    stream.into_split()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn paused_bytes_arrive_later_and_disconnect_closes_connections() {
        let node = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy = Proxy::start(node.local_addr().unwrap());
        proxy.pause();
        let mut caller = TcpStream::connect(proxy.address()).await.unwrap();
        caller.write_all(b"late").await.unwrap();
        proxy.wait_for_request(b"late").await;
        proxy.resume();
        let (mut connection, _) = node.accept().await.unwrap();
        let mut read = [0; 4];
        connection.read_exact(&mut read).await.unwrap();
        assert_eq!(&read, b"late");

        proxy.pause();
        connection.write_all(b"answer").await.unwrap();
        proxy.disconnect();
        assert_eq!(caller.read(&mut read).await.unwrap(), 0);
    }

    #[tokio::test]
    async fn what_is_sent_during_a_partition_is_lost() {
        let node = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy = Proxy::start(node.local_addr().unwrap());
        proxy.cut();
        let mut during = TcpStream::connect(proxy.address()).await.unwrap();
        during.write_all(b"lost").await.unwrap();
        proxy.wait_for_request(b"lost").await;
        proxy.heal();
        let mut after = TcpStream::connect(proxy.address()).await.unwrap();
        after.write_all(b"kept").await.unwrap();
        let (mut connection, _) = node.accept().await.unwrap();
        let mut read = [0; 4];
        connection.read_exact(&mut read).await.unwrap();
        assert_eq!(&read, b"kept");
        assert_eq!(proxy.bytes_carried(), 4);
    }

    #[tokio::test]
    async fn a_slow_link_takes_the_time_of_its_bandwidth() {
        let node = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy = Proxy::with_bandwidth(node.local_addr().unwrap(), 100_000);
        let started = Instant::now();
        let mut caller = TcpStream::connect(proxy.address()).await.unwrap();
        let mut bytes = [0; 10_000];
        caller.write_all(&bytes).await.unwrap();
        let (mut connection, _) = node.accept().await.unwrap();
        connection.read_exact(&mut bytes).await.unwrap();
        assert!(started.elapsed() >= Duration::from_millis(100));
    }
}
