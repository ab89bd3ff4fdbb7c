//! Carries the packets of turmoil's TCP stack between hosts.
//!
//! No packet is dropped. A lost one waits here for the time at which TCP would have repeated it, because the stack
//! measures its own repetitions in steps and not in time. The packets of each connection stay in order.

use std::{
    collections::{BTreeMap, VecDeque},
    hash::{DefaultHasher, Hash as _, Hasher as _},
    net::{IpAddr, SocketAddr},
    sync::{Arc, Weak},
    task::{Context, Poll, Waker},
    time::Duration,
};

use fencepost_dial::simulation::TcpListener;
use fencepost_testing::rng::Rng;
use futures_util::FutureExt as _;
use turmoil_net::{EnterGuard, HostId, KernelConfig, Net, Packet, TcpFlags, TcpSegment, Transport};

use crate::{
    control::{Condition, Host, PEER_PORT, address, ip},
    filters::Filter,
    log, observer,
};

/// Linux's first timeouts for a repetition. They double each time.
const REPEAT_AFTER: Duration = Duration::from_millis(200);
const REPEAT_SYN_AFTER: Duration = Duration::from_secs(1);

pub(crate) struct Network {
    /// The stack has no `SO_REUSEADDR`, so each port stays bound. It refuses connections while no node holds it.
    listeners: BTreeMap<SocketAddr, Arc<TcpListener>>,
    stack: EnterGuard,
    hosts: BTreeMap<Host, HostId>,
    /// By source and destination.
    flows: BTreeMap<(SocketAddr, SocketAddr), Flow>,
    /// The connections that [`Filter::OpenConnections`] has found at each host.
    forgotten: BTreeMap<Host, Vec<(SocketAddr, SocketAddr)>>,
    latency: Duration,
    rng: Rng,
    trace: DefaultHasher,
}

/// One direction of a connection.
#[derive(Default)]
struct Flow {
    /// With the time of their arrival.
    packets: VecDeque<(Duration, Packet)>,
    backoff: Duration,
}

impl Network {
    pub(crate) fn new(hosts: impl Iterator<Item = Host>, latency: Duration, rng: Rng) -> Self {
        // The stack sends no probes for a closed window, so the window never closes.
        let config = KernelConfig::default()
            .retx_threshold(u32::MAX)
            .recv_buf_cap(usize::MAX);
        let mut net = Net::with_config(config);
        log::count("connections reset", 0);
        Self {
            hosts: hosts.map(|host| (host, net.add_host(ip(host)))).collect(),
            stack: net.enter(),
            listeners: BTreeMap::new(),
            flows: BTreeMap::new(),
            forgotten: BTreeMap::new(),
            latency,
            rng,
            trace: DefaultHasher::new(),
        }
    }

    /// All use of sockets from now on happens on this host.
    pub(crate) fn enter(&self, host: Host) {
        self.stack.set_current(self.hosts[&host]);
    }

    pub(crate) fn bind(&mut self, host: Host, port: u16) -> Weak<TcpListener> {
        self.enter(host);
        let listener = TcpListener::bind(address(host, port)).now_or_never();
        let listener = Arc::new(listener.unwrap().unwrap());
        let weak = Arc::downgrade(&listener);
        self.listeners.insert(address(host, port), listener);
        weak
    }

    /// Closes the connections that an ended process had not accepted yet.
    pub(crate) fn close_unaccepted(&self, host: Host) {
        self.enter(host);
        let context = &mut Context::from_waker(Waker::noop());
        for (_, listener) in self.listeners.range(address(host, 0)..address(host + 1, 0)) {
            while let Poll::Ready(Ok(_)) = listener.poll_accept(context) {}
        }
    }

    /// A hash of all bytes that were sent, with their times.
    pub(crate) fn trace(&self) -> u64 {
        self.trace.finish()
    }

    /// Takes the packets that were sent, and delivers those that are due.
    pub(crate) fn exchange(&mut self, now: Duration, conditions: &[Condition]) {
        let mut sent = Vec::new();
        self.stack.egress_all(&mut sent);
        for packet in sent {
            self.send(packet, now, conditions);
        }
        for condition in conditions {
            if let Condition::PoweredOff(host) = *condition {
                self.flows.retain(|(from, _), _| from.ip() != ip(host));
                for (local, peer) in connections(host) {
                    self.stack.deliver(reset(peer, local));
                }
            }
        }
        let mut arrived = Vec::new();
        self.forget_connections(conditions);
        self.flows.retain(|&(from, to), flow| {
            let mut forgotten = self.forgotten.values().flatten();
            let is_forgotten = forgotten.any(|ends| *ends == (from, to) || *ends == (to, from));
            flow.take_due((from, to), now, conditions, is_forgotten, &mut arrived);
            !flow.packets.is_empty()
        });
        for packet in arrived {
            let (from, to) = ends(&packet);
            let is_refused = |listener| Arc::strong_count(listener) == 1;
            let (flags, rejecting) = (
                segment(&packet).flags,
                Condition::Filtered(host_of(to.ip()), Filter::Rejecting),
            );
            if flags.syn && self.listeners.get(&to).is_some_and(is_refused)
                || !flags.rst && to.port() == PEER_PORT && conditions.contains(&rejecting)
            {
                self.send(reset(to, from), now, conditions);
            } else {
                self.stack.deliver(packet);
            }
        }
        for condition in conditions {
            if let Condition::Resetting(host) = condition
                && self.rng.percent(20)
            {
                self.reset_connection(*host);
            }
        }
    }

    fn forget_connections(&mut self, conditions: &[Condition]) {
        for &host in self.hosts.keys() {
            if conditions.contains(&Condition::Filtered(host, Filter::OpenConnections)) {
                self.forgotten
                    .entry(host)
                    .or_insert_with(|| connections(host));
            } else {
                self.forgotten.remove(&host);
            }
        }
    }

    fn send(&mut self, packet: Packet, now: Duration, conditions: &[Condition]) {
        (now, ends(&packet), &segment(&packet).payload).hash(&mut self.trace);
        if !segment(&packet).payload.is_empty() {
            observer::record_packet(ends(&packet).1, &segment(&packet).payload);
        }
        let delays = conditions.iter().filter_map(|condition| match condition {
            Condition::Delayed(host, delay) if ip(*host) == packet.src => Some(*delay),
            _ => None,
        });
        let latency = vary(self.latency + delays.sum::<Duration>(), &mut self.rng);
        let flow = self.flows.entry(ends(&packet)).or_default();
        flow.packets.push_back((now + latency, packet));
    }

    /// Sometimes the other end learns of it only when it sends again.
    fn reset_connection(&mut self, host: Host) {
        let connections = connections(host);
        if connections.is_empty() {
            return;
        }
        let (local, peer) = *self.rng.pick(&connections);
        log::count("connections reset", 1);
        self.stack.deliver(reset(peer, local));
        if self.rng.percent(70) {
            self.stack.deliver(reset(local, peer));
        }
    }
}

impl Flow {
    fn take_due(
        &mut self,
        (from, to): (SocketAddr, SocketAddr),
        now: Duration,
        conditions: &[Condition],
        is_forgotten: bool,
        arrived: &mut Vec<Packet>,
    ) {
        let Some((due, first)) = self.packets.front_mut().filter(|(due, _)| *due <= now) else {
            return;
        };
        let link = (host_of(from.ip()), host_of(to.ip()));
        let is_filtered = |packet: &Packet| {
            conditions.iter().any(|condition| match *condition {
                Condition::Filtered(host, filter) => {
                    filter.drops(host, (from, to), segment(packet), is_forgotten)
                }
                _ => false,
            })
        };
        if is_filtered(first)
            || conditions.contains(&Condition::Cut(link.0, link.1))
            || conditions.contains(&Condition::PoweredOff(link.1))
            || to.port() == PEER_PORT && conditions.contains(&Condition::Blocked(link.0, link.1))
        {
            let first_backoff = if segment(first).flags.syn {
                REPEAT_SYN_AFTER
            } else {
                REPEAT_AFTER
            };
            self.backoff = (self.backoff * 2).max(first_backoff);
            *due = now + self.backoff;
            return;
        }
        let is_held = conditions.iter().any(|condition| match *condition {
            Condition::Held(from, to) => link == (from, to),
            Condition::SomeHeld(host, choice) => {
                let mut rng = Rng::new(choice.into())
                    .fork(u64::from(from.port()) << 16 | u64::from(to.port()));
                (link.0 == host || link.1 == host) && rng.one_in(3)
            }
            _ => false,
        });
        if is_held {
            return;
        }
        self.backoff = Duration::ZERO;
        while let Some((_, packet)) = self
            .packets
            .pop_front_if(|(due, next)| *due <= now && !is_filtered(next))
        {
            arrived.push(packet);
        }
    }
}

/// Returns between half and one and a half times `usual`.
pub(crate) fn vary(usual: Duration, rng: &mut Rng) -> Duration {
    usual * (50 + u32::from(rng.byte()) * 100 / 255) / 100
}

/// The local and the remote end of each.
pub(crate) fn connections(host: Host) -> Vec<(SocketAddr, SocketAddr)> {
    let sockets = turmoil_net::netstat(ip(host)).entries.into_iter();
    sockets
        .filter_map(|it| Some((it.local, it.peer?)))
        .collect()
}

fn host_of(ip: IpAddr) -> Host {
    match ip {
        IpAddr::V4(ip) => ip.octets()[3],
        IpAddr::V6(_) => unreachable!("hosts have IPv4 addresses"),
    }
}

fn segment(packet: &Packet) -> &TcpSegment {
    match &packet.payload {
        Transport::Tcp(segment) => segment,
        Transport::Udp(_) => unreachable!("nothing uses UDP"),
    }
}

fn ends(packet: &Packet) -> (SocketAddr, SocketAddr) {
    let segment = segment(packet);
    (
        (packet.src, segment.src_port).into(),
        (packet.dst, segment.dst_port).into(),
    )
}

fn reset(from: SocketAddr, to: SocketAddr) -> Packet {
    let segment = TcpSegment {
        src_port: from.port(),
        dst_port: to.port(),
        seq: 0,
        ack: 0,
        flags: TcpFlags {
            rst: true,
            ..TcpFlags::default()
        },
        window: 0,
        payload: Default::default(),
    };
    Packet {
        src: from.ip(),
        dst: to.ip(),
        ttl: 64,
        payload: Transport::Tcp(segment),
    }
}
