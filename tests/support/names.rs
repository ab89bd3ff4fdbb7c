//! A private name server, whose answers a test changes, delays or breaks.
//!
//! A process that [`Names::wrap`] has prepared asks only this server, with any resolver: it runs in a mount namespace
//! with its own `resolv.conf`. Requires root.

use std::{
    collections::BTreeMap,
    fs,
    io::ErrorKind,
    net::{Ipv4Addr, UdpSocket},
    process::{self, Command},
    sync::{
        Arc, Mutex,
        atomic::{AtomicU32, Ordering},
    },
    thread,
    time::Duration,
};

use tempfile::TempDir;

use crate::scratch;

/// The files in `/etc` that resolvers read, besides `resolv.conf`.
const FILES: [(&str, &str); 2] = [
    ("hosts", "127.0.0.1 localhost\n"),
    (
        "nsswitch.conf",
        "passwd: files\ngroup: files\nhosts: files dns\n",
    ),
];

/// Mounts the files of the directory `$0` and becomes the program, so that signals reach it.
const ENTER: &str =
    r#"for file in "$0"/*; do mount --bind "$file" "/etc/${file##*/}" || exit; done; exec "$@""#;

/// The size of the header of a DNS message.
const HEADER_BYTES: usize = 12;

/// The server stops when this value is dropped.
#[derive(Debug)]
pub struct Names {
    /// The first of 16 loopback addresses that no other test uses.
    ip: Ipv4Addr,
    zone: Arc<Mutex<Zone>>,
    etc: TempDir,
}

#[derive(Debug, Default)]
struct Zone {
    addresses: BTreeMap<String, Vec<Ipv4Addr>>,
    delay: Duration,
    is_failing: bool,
    lookups: BTreeMap<String, usize>,
}

impl Names {
    /// Starts a server that knows no name.
    pub fn start() -> Self {
        let (ip, socket) = bind();
        let etc = scratch::in_memory();
        let resolver = format!("nameserver {ip}\n");
        for (file, text) in FILES.into_iter().chain([("resolv.conf", &*resolver)]) {
            fs::write(etc.path().join(file), text).unwrap();
        }
        let zone = Arc::<Mutex<Zone>>::default();
        let shared = Arc::clone(&zone);
        thread::spawn(move || serve(socket, &shared));
        Self { ip, zone, etc }
    }

    /// The loopback address of a machine, from 1 to 15. No other test uses it.
    pub fn machine(&self, number: u64) -> Ipv4Addr {
        assert!((1..16).contains(&number), "there is no machine {number}");
        Ipv4Addr::from_bits(self.ip.to_bits() + u32::try_from(number).unwrap())
    }

    /// Gives a name the addresses of these machines, in this order and with a TTL of 1 s. Without any, the name does
    /// not exist.
    pub fn set(&self, name: &str, machines: impl IntoIterator<Item = u64>) {
        let addresses = machines.into_iter().map(|number| self.machine(number));
        let mut zone = self.zone.lock().unwrap();
        zone.addresses.insert(name.to_owned(), addresses.collect());
    }

    /// Delays the answers to queries that arrive from now on.
    pub fn set_delay(&self, delay: Duration) {
        self.zone.lock().unwrap().delay = delay;
    }

    /// While this is set, each answer is SERVFAIL.
    pub fn set_failing(&self, is_failing: bool) {
        self.zone.lock().unwrap().is_failing = is_failing;
    }

    /// The number of queries for the IPv4 addresses of a name so far.
    pub fn lookups(&self, name: &str) -> usize {
        let zone = self.zone.lock().unwrap();
        zone.lookups.get(name).copied().unwrap_or(0)
    }

    /// Returns a command with the same program, arguments, variables and directory that uses this server.
    pub fn wrap(&self, command: &Command) -> Command {
        let mut wrapped = Command::new("unshare");
        wrapped.args(["--mount", "--propagation=private", "sh", "-c", ENTER]);
        wrapped.arg(self.etc.path()).arg(command.get_program());
        wrapped.args(command.get_args());
        // gRPC would leave the lookup to a proxy.
        for proxy in ["grpc_proxy", "http_proxy", "https_proxy", "HTTPS_PROXY"] {
            wrapped.env_remove(proxy);
        }
        for (name, value) in command.get_envs() {
            match value {
                Some(value) => wrapped.env(name, value),
                None => wrapped.env_remove(name),
            };
        }
        if let Some(dir) = command.get_current_dir() {
            wrapped.current_dir(dir);
        }
        wrapped
    }
}

/// Finds a free block of addresses in 127.128.0.0/9. The server's socket reserves it.
fn bind() -> (Ipv4Addr, UdpSocket) {
    static BLOCKS: AtomicU32 = AtomicU32::new(0);
    loop {
        let block = ((process::id() << 6) + BLOCKS.fetch_add(1, Ordering::Relaxed)) % (1 << 18);
        let ip = Ipv4Addr::from_bits(Ipv4Addr::new(127, 128, 0, 0).to_bits() + (block << 4));
        match UdpSocket::bind((ip, 53)) {
            Ok(socket) => return (ip, socket),
            Err(error) if error.kind() == ErrorKind::AddrInUse => {}
            Err(error) => panic!("cannot start a name server at {ip}: {error}"),
        }
        let tried = BLOCKS.load(Ordering::Relaxed);
        assert!(tried < 10_000, "port 53 is in use at all addresses");
    }
}

fn serve(socket: UdpSocket, zone: &Arc<Mutex<Zone>>) {
    let check_interval = Duration::from_millis(200);
    socket.set_read_timeout(Some(check_interval)).unwrap();
    let (socket, mut query) = (Arc::new(socket), [0; 1_500]);
    while Arc::strong_count(zone) > 1 {
        let Ok((length, client)) = socket.recv_from(&mut query) else {
            continue;
        };
        let mut zone = zone.lock().unwrap();
        if let Some(answer) = zone.answer(&query[..length]) {
            let (socket, delay) = (Arc::clone(&socket), zone.delay);
            thread::spawn(move || {
                thread::sleep(delay);
                socket.send_to(&answer, client)
            });
        }
    }
}

impl Zone {
    /// The formats are those of RFC 1035, section 4.1. Returns `None` for an incomplete query.
    fn answer(&mut self, query: &[u8]) -> Option<Vec<u8>> {
        let (mut labels, mut rest) = (Vec::new(), query.get(HEADER_BYTES..)?);
        while let (&length @ 1.., after) = rest.split_first()? {
            let (label, after) = after.split_at_checked(length.into())?;
            labels.push(String::from_utf8_lossy(label).to_lowercase());
            rest = after;
        }
        // The name's last byte, the type and the class.
        let is_for_ipv4 = rest.get(..5)? == [0, 0, 1, 0, 1];
        let question = &query[HEADER_BYTES..query.len() - rest.len() + 5];
        let name = labels.join(".");
        let known = self.addresses.get(&name).map_or(&[][..], Vec::as_slice);
        let (no_error, server_failure, no_such_name) = (0, 2, 3);
        let (code, addresses) = match known {
            _ if self.is_failing => (server_failure, &[][..]),
            [] => (no_such_name, known),
            _ if is_for_ipv4 => (no_error, known),
            _ => (no_error, &[][..]),
        };
        let count = u8::try_from(addresses.len()).unwrap();
        let mut answer = query[..2].to_vec();
        answer.extend([0x85, 0x80 | code, 0, 1, 0, count, 0, 0, 0, 0]);
        answer.extend(question);
        for address in addresses {
            // A pointer to the name, the type, the class, the TTL and the length.
            answer.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 1, 0, 4]);
            answer.extend(address.octets());
        }
        *self.lookups.entry(name).or_default() += usize::from(is_for_ipv4);
        Some(answer)
    }
}
