//! Connections to real sockets, with lookups that the test answers.

use std::{
    io,
    net::SocketAddr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
        mpsc,
    },
    time::Duration,
};

use tokio::{
    net::{TcpListener, TcpSocket, TcpStream},
    time::{Instant, sleep, timeout},
};

use crate::{
    BoxError, Dialer, Handshake,
    name::{LOOKUP_INTERVAL, Name},
    race::Plain,
};

const LONG: Duration = Duration::from_secs(30);

struct Dns {
    name: Arc<Name>,
    /// Each lookup waits for one of these.
    answers: mpsc::Sender<io::Result<Vec<SocketAddr>>>,
    lookups: Arc<AtomicUsize>,
}

impl Dns {
    fn new() -> Self {
        let (answers, receiver) = mpsc::channel();
        let (receiver, lookups) = (Mutex::new(receiver), Arc::new(AtomicUsize::new(0)));
        let count = Arc::clone(&lookups);
        let resolver = move |_: &str| {
            count.fetch_add(1, Ordering::Relaxed);
            receiver.lock().unwrap().recv().map_err(io::Error::other)?
        };
        let name = Name::new("node.test:7100", Box::new(resolver), Arc::default());
        Self {
            name,
            answers,
            lookups,
        }
    }

    /// A name whose first lookup has ended, and whose next one is due.
    async fn knowing(addresses: &[SocketAddr]) -> Self {
        let dns = Self::new();
        dns.answer(addresses);
        dns.name.wait_for_addresses(LONG).await.unwrap();
        sleep(LOOKUP_INTERVAL * 11 / 10).await;
        dns
    }

    fn answer(&self, addresses: &[SocketAddr]) {
        self.answers.send(Ok(addresses.to_vec())).unwrap();
    }

    fn dialer(&self) -> Dialer {
        Dialer::for_name(&self.name, LONG)
    }
}

async fn connect(dialer: &Dialer) -> Result<SocketAddr, BoxError> {
    Ok(dialer.connect(Arc::new(Plain)).await?.0)
}

async fn wait_until(holds: impl Fn() -> bool) {
    let waiting = async {
        while !holds() {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(LONG, waiting).await.unwrap();
}

async fn paused_server() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

async fn running_server() -> SocketAddr {
    let (listener, address) = paused_server().await;
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            stream.writable().await.unwrap();
            drop(stream.try_write(b"settings"));
        }
    });
    address
}

fn closed_port() -> (TcpSocket, SocketAddr) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = socket.local_addr().unwrap();
    (socket, address)
}

#[tokio::test]
async fn a_lookup_outlives_the_attempts_that_wait_for_it() {
    let (dns, server) = (Dns::new(), running_server().await);
    let impatient = Dialer::for_name(&dns.name, Duration::from_millis(20));
    for _ in 0..3 {
        let error = connect(&impatient).await.unwrap_err().to_string();
        assert!(
            error.starts_with("the DNS lookup of node.test has no answer"),
            "{error}"
        );
    }
    assert!(dns.name.problem().is_some());
    dns.answer(&[server]);
    assert_eq!(connect(&dns.dialer()).await.unwrap(), server);
    assert_eq!(dns.lookups.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn the_last_address_serves_while_a_lookup_hangs_or_fails() {
    let server = running_server().await;
    let dns = Dns::knowing(&[server]).await;
    let dialer = dns.dialer();
    assert_eq!(connect(&dialer).await.unwrap(), server);
    dns.answers.send(Err(io::Error::other("no"))).unwrap();
    wait_until(|| {
        dns.name
            .problem()
            .is_some_and(|why| why.ends_with("failed: no"))
    })
    .await;
    assert_eq!(connect(&dialer).await.unwrap(), server);
    assert!(!dialer.is_confirmed());
    dns.answer(&[server]);
    wait_until(|| !dialer.avoid_address() && dialer.is_confirmed()).await;
}

#[tokio::test]
async fn a_refusal_at_an_old_address_names_the_failed_lookup() {
    let (_socket, closed) = closed_port();
    let dns = Dns::knowing(&[closed]).await;
    dns.answers.send(Err(io::Error::other("no"))).unwrap();
    dns.name.refresh();
    wait_until(|| dns.name.problem().is_some()).await;
    let error = connect(&dns.dialer()).await.unwrap_err();
    let error = error.downcast::<io::Error>().unwrap();
    assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
    assert!(
        error.to_string().contains("DNS lookup of node.test"),
        "{error}"
    );
}

#[tokio::test]
async fn the_server_that_answers_wins_and_is_tried_first_next_time() {
    let ((_listener, paused), (_socket, closed)) = (paused_server().await, closed_port());
    let running = running_server().await;
    let dns = Dns::knowing(&[paused, closed, running]).await;
    assert_eq!(connect(&dns.dialer()).await.unwrap(), running);
    assert_eq!(dns.name.addresses(), [running, paused, closed]);
    dns.answer(&[paused, running]);
    wait_until(|| dns.name.addresses() == [running, paused]).await;
}

#[tokio::test]
async fn a_new_address_joins_an_attempt_in_progress() {
    let ((_first, first), (_second, second)) = (paused_server().await, paused_server().await);
    let (dns, running) = (Dns::knowing(&[first, second]).await, running_server().await);
    let dialer = dns.dialer();
    let answer_late = async {
        sleep(Duration::from_millis(300)).await;
        dns.answer(&[running]);
    };
    let (connected, ()) = tokio::join!(connect(&dialer), answer_late);
    assert_eq!(connected.unwrap(), running);
}

#[tokio::test]
async fn proxies_that_wait_for_the_client_are_usable() {
    let ((_first, first), (_second, second)) = (paused_server().await, paused_server().await);
    let dns = Dns::knowing(&[first, second]).await;
    let dialer = Dialer::for_name(&dns.name, Duration::from_secs(2));
    assert!([first, second].contains(&connect(&dialer).await.unwrap()));
}

#[tokio::test]
async fn an_avoided_address_comes_last() {
    let dns = Dns::knowing(&[running_server().await, running_server().await]).await;
    let dialer = dns.dialer();
    assert!(!dialer.avoid_address(), "there is no connection yet");
    let used = connect(&dialer).await.unwrap();
    assert!(dialer.avoid_address());
    assert_eq!(dns.name.addresses()[1], used);
}

#[tokio::test]
async fn a_failed_lookup_is_not_repeated_immediately() {
    let dns = Dns::new();
    let started = crate::now();
    for _ in 0..20 {
        dns.answer(&[]);
        let error = connect(&dns.dialer()).await.unwrap_err().to_string();
        assert!(
            error.ends_with("failed: the name has no address"),
            "{error}"
        );
    }
    let lookups = u32::try_from(dns.lookups.load(Ordering::Relaxed)).unwrap();
    assert!(LOOKUP_INTERVAL * (lookups - 1) <= crate::now() - started);
}

#[tokio::test]
async fn a_handshake_may_exceed_the_timeout_by_its_extra_time() {
    const TIMEOUT: Duration = Duration::from_secs(1);
    struct Slow;
    impl Handshake for Slow {
        type Stream = TcpStream;
        const NEEDS_ANSWER: bool = true;
        async fn run(&self, stream: TcpStream, _: Instant) -> Result<TcpStream, BoxError> {
            sleep(TIMEOUT * 2).await;
            Ok(stream)
        }
    }
    let dns = Dns::knowing(&[running_server().await]).await;
    let dialer = Dialer::for_name(&dns.name, TIMEOUT);
    dialer.extend_handshakes(LONG);
    assert!(dialer.connect(Arc::new(Slow)).await.is_ok());
    dialer.extend_handshakes(Duration::ZERO);
    assert!(dialer.connect(Arc::new(Slow)).await.is_err());
}
