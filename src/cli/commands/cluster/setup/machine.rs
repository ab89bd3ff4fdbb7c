//! The part of `fencepost cluster install` that concerns the machine: its addresses and the data directory.

use std::fs;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, ToSocketAddrs as _, UdpSocket};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use fencepost_server::config::{Config, is_blank};

use crate::os::unit::{self, PRIVATE_DIR, STATE_DIR, User};
use crate::output::exit::{self, Failure, REFUSED, UNEXPECTED, USAGE};

pub(super) const UNIT: &str = "fencepost@node";

const LISTEN_ON_IPV6: &str =
    "Replace 0.0.0.0 by [::] in settings.toml, and run `fencepost cluster bundle`.";

/// Checks that this process can install a node. Returns the user of the unit.
pub(super) fn check_system() -> Result<User, Failure> {
    let hint = "A node needs Linux with systemd, and the package: see \"Installation\" in docs/running-a-cluster.md.";
    systemctl("cat").map_err(|failure| failure.map_code(|_| USAGE).hint(hint))?;
    if !rustix::process::geteuid().is_root() {
        return Err(Failure::new(
            USAGE,
            "this command needs root; run it with sudo",
        ));
    }
    User::find().ok_or_else(|| Failure::new(USAGE, "there is no user fencepost").hint(hint))
}

/// Checks that the node's name leads to this machine, and that of a single node to no other.
pub(super) fn check_name(config: &Config) -> exit::CommandResult {
    let address = config.peer_advertise.as_deref().unwrap_or_default();
    let refuse =
        |why: String| Failure::new(REFUSED, format_args!("the bundle is for {address}, {why}"));
    let hint = "Check the bundle and the DNS name. If others reach this machine there, as behind NAT, add --force. \
        For a wrong name, see \"Forming a cluster\" in docs/reference/cluster.md.";
    let found = address.to_socket_addrs();
    let found =
        found.map_err(|error| refuse(format!("which is not known here: {error}")).hint(hint))?;
    let (own, foreign): (Vec<_>, Vec<_>) = found.partition(is_own);
    if own.is_empty() {
        return Err(refuse("which is not an address of this machine".to_owned()).hint(hint));
    }
    if config.cluster_setup.peers().len() == 1
        && let Some(other) = find_other_machine(&own, &foreign)
    {
        let why = format!("which also leads to another machine, {}", other.ip());
        return Err(refuse(why).hint(
            "Each machine with this bundle could become a separate cluster, and grant the same locks. Give `fencepost cluster init` \
             one name for each machine. If all addresses lead to this one, as behind NAT, add --force.",
        ));
    }
    if config.peer_listen.is_ipv4() && !own.iter().any(SocketAddr::is_ipv4) {
        let why = "which has only IPv6, but the node would listen on IPv4";
        return Err(refuse(why.to_owned()).hint(LISTEN_ON_IPV6));
    }
    Ok(())
}

/// Warns if the node listens on IPv4, and the machine has only IPv6. [`check_name`] misses that if the name leads to a
/// loopback address here, as on Debian. This is no error, because a single node can serve its own machine.
pub(super) fn find_missing_ipv4(config: &Config) -> Option<String> {
    let read = |table| fs::read_to_string(table).ok();
    let listens_on_ipv4 = [config.listen, config.peer_listen]
        .iter()
        .any(|listen| listen.ip() == Ipv4Addr::UNSPECIFIED);
    let (ipv4, ipv6) = (read("/proc/net/fib_trie")?, read("/proc/net/if_inet6")?);
    (listens_on_ipv4 && has_only_ipv6(&ipv4, &ipv6)).then(|| {
        format!(
            "this machine has only IPv6, but the node listens on IPv4, so other machines cannot reach it. \
             {LISTEN_ON_IPV6}"
        )
    })
}

/// Reads the tables of Linux. Loopback and link-local addresses do not count.
fn has_only_ipv6(fib_trie: &str, if_inet6: &str) -> bool {
    // Each address is followed by its routes, and the machine's own have the type LOCAL.
    let has_ipv4 = fib_trie.split("|-- ").any(|leaf| {
        let address = leaf.lines().next().and_then(|it| it.parse().ok());
        let is_reachable = |it: Ipv4Addr| !it.is_loopback() && !it.is_link_local();
        address.is_some_and(is_reachable) && leaf.contains("host LOCAL")
    });
    // The fourth column is the scope.
    let is_global = |line: &str| line.split_whitespace().nth(3) == Some("00");
    !has_ipv4 && if_inet6.lines().any(is_global)
}

/// With `ip_nonlocal_bind`, as for keepalived, any address can be bound. But only an own one is the source of a connection to
/// itself. Nothing is sent.
fn is_own(address: &SocketAddr) -> bool {
    // Linux does not check a bound IPv6 source. For IPv4, it would choose the first address of the interface.
    let source = match address {
        SocketAddr::V4(_) => address.ip(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let used = UdpSocket::bind((source, 0)).and_then(|socket| {
        socket.connect(address)?;
        socket.local_addr()
    });
    used.is_ok_and(|used| used.ip() == address.ip())
}

/// One machine may have an own IPv6 address, and an IPv4 address behind NAT. Debian maps its name to a loopback address.
fn find_other_machine<'a>(own: &[SocketAddr], foreign: &'a [SocketAddr]) -> Option<&'a SocketAddr> {
    let is_public = |address: &&SocketAddr| !address.ip().is_loopback();
    foreign.iter().filter(is_public).find(|other| {
        let mut own = own.iter().filter(is_public);
        own.any(|address| address.is_ipv4() == other.is_ipv4())
    })
}

/// Refuses a data directory whose disk is in `/etc/fstab`, but not mounted. The directory would seem empty, and the unit would
/// then mount the disk over it.
pub(super) fn check_mounted(config: &Config) -> exit::CommandResult {
    let read = |table| fs::read_to_string(table).unwrap_or_default();
    let (wanted, mounted) = (read("/etc/fstab"), read("/proc/self/mounts"));
    let Some(missing) = find_unmounted(&unit::private_path(&config.data_dir), &wanted, &mounted)
    else {
        return Ok(());
    };
    let missing = missing.display();
    let message = format!("/etc/fstab has a disk for {missing}, but it is not mounted");
    Err(Failure::new(REFUSED, message).hint(format_args!("Run `mount {missing}` first.")))
}

/// Warns of a disk at the path in the settings, which gets only the symbolic link.
pub(super) fn find_unused_disk() -> Option<String> {
    let device = |path: &Path| Some(path.ancestors().find_map(|it| it.metadata().ok())?.dev());
    let (linked, private) = (Path::new(STATE_DIR), unit::private_path(STATE_DIR.as_ref()));
    let is_unused =
        device(linked) != linked.parent().and_then(device) && device(linked) != device(&private);
    is_unused.then(|| {
        format!(
            "the disk at {STATE_DIR} gets no data, because systemd keeps that in {0}. Stop the node, move its data to the \
             disk, and mount it at {0}",
            private.display()
        )
    })
}

fn find_unmounted<'a>(directory: &Path, wanted: &'a str, mounted: &str) -> Option<&'a Path> {
    fn targets(table: &str) -> impl Iterator<Item = &Path> {
        let entries = table.lines().filter(|it| !it.trim_start().starts_with('#'));
        entries.filter_map(|entry| entry.split_whitespace().nth(1).map(Path::new))
    }
    // A chroot has no entry for its root.
    let mut above = targets(wanted).filter(|it| directory.starts_with(it) && it.parent().is_some());
    above.find(|target| {
        // The kernel lists the path without symbolic links.
        let target = target
            .canonicalize()
            .unwrap_or_else(|_| target.to_path_buf());
        !targets(mounted).any(|it| it == target)
    })
}

/// Checks that the node's ports are free.
pub(super) fn check_ports(config: &Config) -> exit::CommandResult {
    for listen in [config.listen, config.peer_listen, config.http_listen] {
        TcpListener::bind(listen).map_err(|error| {
            Failure::new(
                REFUSED,
                format_args!("the node cannot listen on {listen}: {error}"),
            )
        })?;
    }
    Ok(())
}

/// Refuses a machine that has a node with other settings. A new cluster would grant the locks of that node's cluster again.
pub(super) fn check_no_other_node(config: &Config) -> exit::CommandResult {
    // On a reinstalled machine, no unit has linked the private directories yet.
    let parents = [Path::new(PRIVATE_DIR).join("fencepost"), STATE_DIR.into()];
    let entries = parents.iter().flat_map(fs::read_dir).flatten().flatten();
    let own = data_directory(config).canonicalize().ok();
    // The recovery from lost disks leaves such names.
    let is_retired = |path: &Path| {
        path.file_name()
            .is_some_and(|name| name.to_string_lossy().contains(".old-"))
    };
    let other = entries
        .flat_map(|entry| entry.path().canonicalize())
        .filter(|path| path.is_dir() && !is_blank(path))
        .find(|path| Some(path) != own.as_ref() && !is_retired(path));
    let Some(other) = other else {
        return Ok(());
    };
    let message = format!("{} has the data of another node", other.display());
    Err(Failure::new(REFUSED, message).hint(
        "To secure its cluster, see \"TLS by hand\" in docs/reference/certificates.md. If that cluster has ended, \
         stop and disable its unit, and add .old-1 to the name of this directory.",
    ))
}

/// Returns where the node's files are. systemd keeps them in `/var/lib/private`, and links them when the unit starts.
pub(super) fn data_directory(config: &Config) -> PathBuf {
    let is_unlinked = !config.data_dir.exists() && Path::new("/run/systemd/system").exists();
    match is_unlinked {
        true => unit::private_path(&config.data_dir),
        false => config.data_dir.clone(),
    }
}

pub(super) fn systemctl(verb: &str) -> exit::CommandResult {
    let why = match Command::new("systemctl").args([verb, UNIT]).output() {
        Ok(output) if output.status.success() => return Ok(()),
        Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        Err(error) => error.to_string(),
    };
    let message = format!("`systemctl {verb} {UNIT}` has failed: {why}");
    Err(Failure::new(UNEXPECTED, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_foreign_address_of_an_own_family_is_another_machine() {
        let parse = |list: &str| {
            Vec::from_iter(
                list.split(' ')
                    .map(|ip| SocketAddr::new(ip.parse().unwrap(), 1)),
            )
        };
        for (own, foreign, is_shared) in [
            ("192.0.2.1", "192.0.2.2", true),
            ("127.0.1.1 2001:db8::1", "192.0.2.2 2001:db8::2", true),
            ("2001:db8::1", "192.0.2.2", false),
            ("127.0.1.1", "192.0.2.2", false),
            ("2001:db8::1", "::1", false),
        ] {
            let found = find_other_machine(&parse(own), &parse(foreign)).is_some();
            assert_eq!(found, is_shared, "{own}, and {foreign}");
        }
    }

    #[test]
    fn loopback_and_link_local_addresses_do_not_hide_a_machine_with_only_ipv6() {
        let leaf = |address, route| format!("     |-- {address}\n        {route}\n");
        let local = |address| leaf(address, "/32 host LOCAL");
        let without_ipv4 = "Main:\n  +-- 0.0.0.0/0 3 0 5\n".to_owned()
            + &leaf("0.0.0.0", "/0 universe UNICAST")
            + &leaf("127.0.0.0", "/8 host LOCAL")
            + &local("127.0.0.1")
            + &local("169.254.3.4")
            + &leaf("198.51.100.0", "/24 link UNICAST");
        let with_ipv4 = without_ipv4.clone() + &local("192.0.2.1");
        let without_ipv6 = "00000000000000000000000000000001 01 80 10 80       lo\n\
            fe800000000000000000000000000001 02 40 20 80     eth0\n";
        let with_ipv6 =
            format!("{without_ipv6}20010db8000000000000000000000001 02 40 00 82     eth0\n");
        assert!(has_only_ipv6(&without_ipv4, &with_ipv6));
        assert!(!has_only_ipv6(&with_ipv4, &with_ipv6));
        assert!(!has_only_ipv6(&without_ipv4, without_ipv6));
    }

    #[test]
    fn only_a_missing_disk_above_the_directory_counts() {
        let directory = Path::new("/var/lib/private/fencepost/node");
        let mounted = "/dev/vdb /var ext4 rw 0 0\n";
        let others = "/dev/vda / ext4\nLABEL=a\t/var/ ext4\n\n #x /var/lib ext4\nx /var/lib/private/fence ext4\nx none swap\n";
        assert_eq!(find_unmounted(directory, others, mounted), None);
        let wanted = format!("{others}UUID=1 /var/lib/private/fencepost ext4 nofail 0 2\n");
        assert_eq!(
            find_unmounted(directory, &wanted, mounted),
            directory.parent()
        );
    }
}
