//! The directory and the addresses of a development cluster.
//!
//! `dev.json` in the directory records the nodes and their addresses. The peer addresses are part of the
//! membership, so a restart must use the same ones.

use std::{
    fs::{self, File, TryLockError},
    io,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
};

use fencepost_core::{input_file, limits::SMALL_FILE_BYTES_MAX};
use serde_json::{Value, json};

use super::listen::ListenAddress;
use crate::os::ports;
use crate::output::exit::{ADDRESS_IN_USE, CONFIGURATION, Failure, IDENTITY, UNEXPECTED};

/// The first client port of a new cluster, which is the default of the client commands.
pub(super) const FIRST_PORT: u16 = 7100;

/// The offset from client ports to peer ports, and from peer ports to HTTP ports.
const PORT_STRIDE: u16 = 100;

/// How many ranges of ports are tried before any free ports are taken.
const PORT_RANGES: u16 = 9;

const RECORD_FILE: &str = "dev.json";
const LOCK_FILE: &str = "dev.lock";
/// The format of `dev.json`. A change of its meaning needs a new number.
const RECORD_FORMAT: u64 = 1;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct MemberAddresses {
    pub(super) id: u64,
    pub(super) client: SocketAddr,
    pub(super) peer: SocketAddr,
    pub(super) http: SocketAddr,
}

/// The directory, which is locked while this value exists, and the addresses of the nodes.
pub(super) struct Layout {
    pub(super) directory: PathBuf,
    pub(super) members: Vec<MemberAddresses>,
    /// The cluster existed before.
    pub(super) is_existing: bool,
    /// The default ports were busy, so clients must use others. Never with `--listen`, which is their address.
    pub(super) has_other_ports: bool,
    /// Replaces the client address of node 1, for this run only.
    pub(super) listen: Option<ListenAddress>,
    _lock: File,
}

/// Returns whether an address is free.
pub(super) type IsFree<'p> = &'p dyn Fn(SocketAddr) -> bool;

/// The options from the command line. `None` leaves the choice to this module.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct LayoutOptions {
    pub(super) nodes: Option<usize>,
    pub(super) port: Option<u16>,
    /// `--listen` replaces the client address of node 1.
    pub(super) has_listen: bool,
}

impl Layout {
    /// Opens the cluster in the directory, or creates a new one. `is_free` returns whether an address is
    /// free.
    pub(super) fn open(
        directory: &Path,
        options: LayoutOptions,
        is_free: IsFree,
    ) -> Result<Self, Failure> {
        let shown = directory.display();
        let failed = |error: io::Error| {
            Failure::new(
                UNEXPECTED,
                format_args!("cannot use the directory {shown}: {error}"),
            )
        };
        let record = directory.join(RECORD_FILE);
        let is_existing = record.try_exists().map_err(failed)?;
        if !is_existing {
            refuse_foreign_files(directory)?;
        }
        // The ports are checked first, so that a busy port leaves no files behind.
        let chosen = match is_existing {
            true => None,
            false => Some(choose_addresses(options, is_free)?),
        };
        fs::create_dir_all(directory).map_err(failed)?;
        let lock = lock(directory)?;
        let (members, has_other_ports) = match chosen {
            None => (load_members(directory, &record, options, is_free)?, false),
            Some(chosen) => chosen,
        };
        if !is_existing {
            // The rename is atomic, so a crash leaves no partial file.
            let new_record = directory.join("dev.json.new");
            fs::write(&new_record, serialize(&members)).map_err(failed)?;
            fs::rename(&new_record, &record).map_err(failed)?;
        }
        Ok(Self {
            directory: directory.to_owned(),
            members,
            is_existing,
            has_other_ports: has_other_ports && !options.has_listen,
            listen: None,
            _lock: lock,
        })
    }

    pub(super) fn listen_on(&mut self, address: ListenAddress) -> Result<(), Failure> {
        let local = address.local();
        let all = self
            .members
            .iter()
            .flat_map(|node| [node.client, node.peer, node.http]);
        if all.skip(1).any(|other| other == local) {
            let message = format!("--listen needs another port: the cluster itself uses {local}");
            return Err(Failure::new(CONFIGURATION, message));
        }
        self.members[0].client = local;
        self.listen = Some(address);
        Ok(())
    }

    pub(super) fn data_dir(&self, member: &MemberAddresses) -> PathBuf {
        self.directory.join(format!("node-{}", member.id))
    }
}

/// Refuses a directory that contains other files.
fn refuse_foreign_files(directory: &Path) -> Result<(), Failure> {
    let is_own = |name: &std::ffi::OsStr| name == LOCK_FILE || name == "dev.json.new";
    let Ok(entries) = fs::read_dir(directory) else {
        return Ok(());
    };
    let Some(foreign) = entries.flatten().find(|entry| !is_own(&entry.file_name())) else {
        return Ok(());
    };
    let message = format!(
        "the directory {} does not belong to `fencepost dev`: it contains {:?}, but no {RECORD_FILE}",
        directory.display(),
        foreign.file_name()
    );
    Err(Failure::new(IDENTITY, message).hint("choose another directory with --dir"))
}

fn lock(directory: &Path) -> Result<File, Failure> {
    let lock = File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(directory.join(LOCK_FILE))?;
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(TryLockError::WouldBlock) => {
            let shown = directory.display();
            let message = format!("another `fencepost dev` is running on {shown}");
            Err(Failure::new(IDENTITY, message)
                .hint("use that one, or start a second cluster with --dir or --ephemeral"))
        }
        Err(TryLockError::Error(error)) => Err(error.into()),
    }
}

/// Loads the addresses of an existing cluster. Fails if the options differ from it, or if a port is in use.
fn load_members(
    directory: &Path,
    record: &Path,
    options: LayoutOptions,
    is_free: IsFree,
) -> Result<Vec<MemberAddresses>, Failure> {
    let shown = directory.display();
    let text = input_file::read_text(record, SMALL_FILE_BYTES_MAX).map_err(|error| {
        Failure::new(
            UNEXPECTED,
            format_args!("cannot read {}: {error}", record.display()),
        )
    })?;
    let members = parse(&text).map_err(|reason| {
        Failure::new(
            IDENTITY,
            format_args!("cannot read {}: {reason}", record.display()),
        )
    })?;
    let differs = |has: String, flag: &str, value: usize| {
        let message = format!("the cluster in {shown} has {has}, and {flag} says {value}");
        Failure::new(CONFIGURATION, message)
            .hint(format_args!("omit {flag} to continue with this cluster"))
            .hint("or start another cluster with --dir OTHER or --ephemeral")
            .hint(format_args!(
                "or delete {shown} to start from scratch, which loses all grants"
            ))
    };
    if let Some(nodes) = options.nodes.filter(|nodes| *nodes != members.len()) {
        let has = match members.len() {
            1 => "1 node".to_owned(),
            count => format!("{count} nodes"),
        };
        return Err(differs(has, "--nodes", nodes));
    }
    let first = members.first().map_or(0, |member| member.client.port());
    if let Some(port) = options.port.filter(|port| *port != first) {
        return Err(differs(format!("port {first}"), "--port", port.into()));
    }
    let is_replaced = |address: SocketAddr| options.has_listen && address.port() == first;
    refuse_used_ports(
        &members,
        &|address| is_replaced(address) || is_free(address),
        "the nodes of this cluster need this address; stop the other process",
    )?;
    Ok(members)
}

/// Chooses the addresses of a new cluster: from the given port, from the default ports, or any free ones.
fn choose_addresses(
    options: LayoutOptions,
    is_free: IsFree,
) -> Result<(Vec<MemberAddresses>, bool), Failure> {
    let nodes = options.nodes.unwrap_or(3);
    if let Some(port) = options.port {
        let Some(members) = consecutive_ports(port, nodes) else {
            let message = format!("--port {port} is too high for the ports of {nodes} nodes");
            return Err(
                Failure::new(CONFIGURATION, message).hint("the highest port must be at most 65535")
            );
        };
        refuse_used_ports(&members, is_free, "choose another first port with --port")?;
        return Ok((members, false));
    }
    for range in 0..=PORT_RANGES {
        if let Some(members) = consecutive_ports(FIRST_PORT + range * 10, nodes)
            .filter(|members| addresses(members).all(is_free))
        {
            return Ok((members, range > 0));
        }
    }
    let free = ports::free(nodes * 3, std::process::id())
        .ok_or_else(|| Failure::new(ADDRESS_IN_USE, "no free ports were found on 127.0.0.1"))?;
    let members = (1..)
        .zip(free.as_chunks().0)
        .map(|(id, &[client, peer, http])| MemberAddresses {
            id,
            client,
            peer,
            http,
        });
    Ok((members.collect(), true))
}

/// Returns consecutive ports from `first`, or `None` if they exceed the port range.
fn consecutive_ports(first: u16, nodes: usize) -> Option<Vec<MemberAddresses>> {
    let nodes = u16::try_from(nodes).ok()?;
    first.checked_add(2 * PORT_STRIDE + nodes)?;
    let at = |port: u16| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let member = |n: u16| MemberAddresses {
        id: u64::from(n) + 1,
        client: at(first + n),
        peer: at(first + PORT_STRIDE + n),
        http: at(first + 2 * PORT_STRIDE + n),
    };
    Some((0..nodes).map(member).collect())
}

fn addresses(members: &[MemberAddresses]) -> impl Iterator<Item = SocketAddr> {
    members
        .iter()
        .flat_map(|member| [member.client, member.peer, member.http])
}

fn refuse_used_ports(
    members: &[MemberAddresses],
    is_free: IsFree,
    hint: &str,
) -> Result<(), Failure> {
    let Some(busy) = addresses(members).find(|address| !is_free(*address)) else {
        return Ok(());
    };
    let message = format!("{busy} is in use by another process");
    Err(Failure::new(ADDRESS_IN_USE, message).hint(hint))
}

fn serialize(members: &[MemberAddresses]) -> String {
    let nodes = members.iter().map(|member| {
        json!({
            "id": member.id,
            "client": member.client.to_string(),
            "peer": member.peer.to_string(),
            "http": member.http.to_string(),
        })
    });
    let record = json!({ "format": RECORD_FORMAT, "nodes": nodes.collect::<Vec<_>>() });
    format!("{record:#}\n")
}

fn parse(text: &str) -> Result<Vec<MemberAddresses>, String> {
    let record: Value = serde_json::from_str(text).map_err(|error| error.to_string())?;
    if record["format"] != RECORD_FORMAT {
        return Err(format!(
            "its format is {}, not {RECORD_FORMAT}",
            record["format"]
        ));
    }
    let address = |node: &Value, name: &str| {
        let text = node[name].as_str().unwrap_or_default();
        text.parse()
            .map_err(|_| format!("{name} {text:?} is not an address"))
    };
    let nodes = record["nodes"].as_array().map_or(&[][..], Vec::as_slice);
    let member = |node: &Value| {
        Ok(MemberAddresses {
            id: node["id"].as_u64().ok_or("a node has no id")?,
            client: address(node, "client")?,
            peer: address(node, "peer")?,
            http: address(node, "http")?,
        })
    };
    let members = nodes
        .iter()
        .map(member)
        .collect::<Result<Vec<_>, String>>()?;
    match members.len() {
        1 | 3 | 5 => Ok(members),
        other => Err(format!("it names {other} nodes")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(nodes: usize) -> LayoutOptions {
        LayoutOptions {
            nodes: Some(nodes),
            port: None,
            has_listen: false,
        }
    }

    fn open(directory: &tempfile::TempDir, options: LayoutOptions) -> Result<Layout, Failure> {
        Layout::open(directory.path(), options, &|_| true)
    }

    fn message(result: Result<Layout, Failure>) -> String {
        format!("{:?}", result.err().expect("it is refused"))
    }

    #[test]
    fn a_restart_uses_the_same_addresses() {
        let directory = tempfile::tempdir().unwrap();
        let first = open(&directory, nodes(5)).unwrap();
        assert!(!first.is_existing);
        let members = first.members.clone();
        drop(first);
        let again = open(&directory, LayoutOptions::default()).unwrap();
        assert!(again.is_existing);
        assert_eq!(again.members, members);
    }

    #[test]
    fn a_different_number_of_nodes_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        drop(open(&directory, nodes(1)).unwrap());
        let refused = message(open(&directory, nodes(3)));
        assert!(
            refused.contains("has 1 node, and --nodes says 3"),
            "{refused}"
        );
        assert!(open(&directory, nodes(1)).is_ok());
    }

    #[test]
    fn a_directory_is_locked() {
        let directory = tempfile::tempdir().unwrap();
        let _first = open(&directory, nodes(1)).unwrap();
        let refused = message(open(&directory, nodes(1)));
        assert!(refused.contains("another `fencepost dev`"), "{refused}");
    }

    #[test]
    fn a_directory_with_other_files_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("thesis.txt"), "precious").unwrap();
        let refused = message(open(&directory, nodes(1)));
        assert!(refused.contains("thesis.txt"), "{refused}");
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_busy_port_of_an_existing_cluster_is_reported() {
        let directory = tempfile::tempdir().unwrap();
        let peer = open(&directory, nodes(3)).unwrap().members[1].peer;
        let busy = Layout::open(directory.path(), LayoutOptions::default(), &|address| {
            address != peer
        });
        let refused = message(busy);
        assert!(refused.contains("127.0.0.1:7201 is in use"), "{refused}");
        assert!(open(&directory, LayoutOptions::default()).is_ok());
    }

    #[test]
    fn with_listen_a_busy_default_port_is_not_blamed() {
        let options = LayoutOptions {
            has_listen: true,
            ..LayoutOptions::default()
        };
        let is_free = |address: SocketAddr| address.port() != FIRST_PORT;
        let [new, existing] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        drop(open(&existing, nodes(3)).unwrap());
        for directory in [new, existing] {
            let layout = Layout::open(directory.path(), options, &is_free).unwrap();
            assert!(!layout.has_other_ports);
        }
    }

    #[test]
    fn a_new_cluster_avoids_busy_ports() {
        let directory = tempfile::tempdir().unwrap();
        let usual = |address: SocketAddr| address.port() != 7302;
        let layout = Layout::open(directory.path(), nodes(3), &usual).unwrap();
        assert!(layout.has_other_ports);
        assert_eq!(layout.members, consecutive_ports(7110, 3).unwrap());
        let directory = tempfile::tempdir().unwrap();
        let options = LayoutOptions {
            nodes: None,
            port: Some(7100),
            has_listen: false,
        };
        let refused = message(Layout::open(directory.path(), options, &usual));
        assert!(refused.contains("127.0.0.1:7302 is in use"), "{refused}");
        assert!(
            fs::read_dir(directory.path())
                .unwrap()
                .all(|entry| entry.unwrap().file_name() == LOCK_FILE)
        );
    }

    #[test]
    fn a_record_survives_a_round_trip_and_invalid_ones_are_refused() {
        let members = consecutive_ports(7100, 3).unwrap();
        assert_eq!(parse(&serialize(&members)), Ok(members.clone()));
        assert_eq!(members[2].http.to_string(), "127.0.0.1:7302");
        for wrong in [
            "",
            "{}",
            "[]",
            r#"{"format":2,"nodes":[]}"#,
            r#"{"format":1,"nodes":[{}]}"#,
        ] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
        assert!(parse(&serialize(&members[..2])).is_err());
        assert_eq!(consecutive_ports(65_400, 3), None);
    }

    #[test]
    fn listen_may_take_only_the_client_port_of_node_1() {
        let directory = tempfile::tempdir().unwrap();
        let options = LayoutOptions {
            nodes: None,
            port: None,
            has_listen: false,
        };
        let mut layout = Layout::open(directory.path(), options, &|_| true).unwrap();
        for (port, is_accepted) in [(7101, false), (7200, false), (7100, true), (8000, true)] {
            let address = ListenAddress(([0, 0, 0, 0], port).into());
            assert_eq!(layout.listen_on(address).is_ok(), is_accepted, "{port}");
        }
    }
}
