//! A network for one cluster. Each node runs in a network namespace with its own address. Tests can cut the
//! links between nodes in either direction, or slow them down.
//!
//! An additional namespace contains a bridge that connects all nodes and this process. Its packet filter
//! drops the packets of cut links silently, as a broken network does.
//!
//! Requires Linux, root, iproute2 and nftables. Dropping a [`Network`] removes it. The next test process
//! removes what a killed one left behind.

use std::{
    fmt,
    io::Write,
    net::Ipv4Addr,
    path::Path,
    process::{self, Command, Stdio},
    sync::{
        Once,
        atomic::{AtomicU32, Ordering},
    },
};

use rustix::process::{Pid, Signal, kill_process};

use crate::binary::clean_command;

/// Prefix of all namespace names. The process id and a number follow.
const PREFIX: &str = "fencepost-";

/// The number of networks that a process may have at the same time: two bits of their addresses.
const NETWORKS_MAX: u32 = 4;

/// The largest number of nodes: four bits of the address, minus both ends of the range and this process.
const NODES_MAX: u64 = 13;

const NAMESPACES: &str = "/var/run/netns";

static NETWORKS: AtomicU32 = AtomicU32::new(0);
static LEFTOVERS: Once = Once::new();

#[derive(Debug)]
pub struct Network {
    number: u32,
    size: u64,
}

impl Network {
    /// Creates a network for nodes 1 to `size`. Panics if a tool or a privilege is missing.
    pub fn for_nodes(size: u64) -> Self {
        assert!(
            size <= NODES_MAX,
            "{size} nodes requested, the limit is {NODES_MAX}"
        );
        LEFTOVERS.call_once(remove_leftovers);
        let network = Self {
            number: NETWORKS.fetch_add(1, Ordering::Relaxed) % NETWORKS_MAX,
            size,
        };
        if let Err(why) = network.set_up() {
            panic!("cannot create network namespaces: {why}");
        }
        network
    }

    fn set_up(&self) -> Result<(), String> {
        let (bridge, uplink) = (self.namespace("bridge"), self.uplink());
        ip(None, &format!("netns add {bridge}"))?;
        let process = process::id();
        ip(
            Some(&bridge),
            &format!(
                "link add name bridge type bridge
                 link set bridge up
                 link add name clients type veth peer name {uplink} netns {process}
                 link set clients master bridge up"
            ),
        )?;
        let here = self.address(0);
        ip(
            None,
            &format!("address add {here}/28 dev {uplink}\n link set {uplink} up"),
        )?;
        for node in 1..=self.size {
            let (namespace, address) = (self.namespace(node), self.address(node));
            ip(None, &format!("netns add {namespace}"))?;
            ip(
                Some(&bridge),
                &format!(
                    "link add name node-{node} type veth peer name uplink netns {namespace}
                     link set node-{node} master bridge up"
                ),
            )?;
            ip(
                Some(&namespace),
                &format!(
                    "link set lo up
                     address add {address}/28 dev uplink
                     link set uplink up"
                ),
            )?;
        }
        self.filter(
            "table bridge faults {
                 set lost { type ipv4_addr . ipv4_addr; }
                 chain links {
                     type filter hook forward priority 0;
                     ip saddr . ip daddr @lost drop
                 }
                 chain packets { type filter hook forward priority 1; }
             }",
        )
    }

    /// The address of a node. 0 is this process.
    ///
    /// All addresses are in 240.0.0.0/4, which is unused and which Linux routes. It has room for the whole
    /// process id, so no two processes share an address.
    pub fn address(&self, node: u64) -> Ipv4Addr {
        let network = (process::id() * NETWORKS_MAX + self.number) << 4;
        let node = u32::try_from(node).expect("the size was checked");
        Ipv4Addr::from_bits(Ipv4Addr::new(240, 0, 0, 0).to_bits() + network + node + 1)
    }

    /// A command that runs in the namespace of a node.
    pub fn command(&self, node: u64, program: &str) -> Command {
        command_in_namespace(&self.namespace(node), program)
    }

    /// Cuts exactly these links and restores all others. A pair (a, b) drops what `a` sends to `b`. 0 means
    /// the clients.
    pub fn cut_links(&self, links: impl IntoIterator<Item = (u64, u64)>) {
        let pair = |(from, to)| format!("{} . {}", self.address(from), self.address(to));
        let lost: Vec<String> = links.into_iter().map(pair).collect();
        let mut rules = "flush set bridge faults lost\n".to_owned();
        if !lost.is_empty() {
            rules += &format!("add element bridge faults lost {{ {} }}\n", lost.join(", "));
        }
        self.filter(&rules).unwrap();
    }

    /// Drops the packets that match an expression of nftables, instead of those of the last call.
    pub fn drop_packets(&self, matching: Option<&str>) {
        let mut rules = "flush chain bridge faults packets\n".to_owned();
        if let Some(matching) = matching {
            rules += &format!("add rule bridge faults packets {matching} drop\n");
        }
        self.filter(&rules).unwrap();
    }

    /// Limits the bandwidth of a node, in each direction. Packets wait for up to 200 ms and are then dropped.
    pub fn limit_bandwidth(&self, node: u64, kbit: u32) {
        let limit = format!("tbf rate {kbit}kbit burst 16kb latency 200ms");
        self.shape(node, "replace", &limit);
    }

    pub fn remove_limit(&self, node: u64) {
        self.shape(node, "delete", "");
    }

    /// Shapes the outgoing traffic at both ends of a node's link.
    fn shape(&self, node: u64, verb: &str, discipline: &str) {
        let ends = [
            (self.namespace("bridge"), format!("node-{node}")),
            (self.namespace(node), "uplink".into()),
        ];
        for (namespace, device) in ends {
            let mut command = clean_command("tc");
            command.args(["-n", &namespace, "-batch", "-"]);
            let change = format!("qdisc {verb} dev {device} root {discipline}\n");
            run(command, &change).unwrap();
        }
    }

    fn filter(&self, rules: &str) -> Result<(), String> {
        let mut command = command_in_namespace(&self.namespace("bridge"), "nft");
        command.args(["-f", "-"]);
        run(command, rules).map(drop)
    }

    fn namespace(&self, part: impl fmt::Display) -> String {
        format!("{PREFIX}{}-{}-{part}", process::id(), self.number)
    }

    /// The name of this process's interface. Linux allows at most 15 bytes.
    fn uplink(&self) -> String {
        format!("fp{}-{}", process::id(), self.number)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        // Commands fail if `set_up` did not get that far. The interface goes first, because the kernel deletes
        // namespaces with a delay.
        let _ = ip(None, &format!("link delete {}", self.uplink()));
        for node in 1..=self.size {
            let _ = ip(None, &format!("netns delete {}", self.namespace(node)));
        }
        let _ = ip(None, &format!("netns delete {}", self.namespace("bridge")));
    }
}

/// Removes the namespaces of test processes that no longer exist, and kills the nodes in them.
fn remove_leftovers() {
    let Ok(namespaces) = Path::new(NAMESPACES).read_dir() else {
        return;
    };
    for namespace in namespaces.flatten() {
        let name = namespace.file_name().to_string_lossy().into_owned();
        let rest = name.strip_prefix(PREFIX);
        let Some(made_by) = rest.and_then(|rest| rest.split('-').next()?.parse::<u32>().ok())
        else {
            continue;
        };
        // This process has no namespaces yet, so those with its id belong to an earlier process.
        if made_by != process::id() && Path::new(&format!("/proc/{made_by}")).exists() {
            continue;
        }
        let mut inside = clean_command("ip");
        inside.args(["netns", "pids", &name]);
        let pids = run(inside, "").unwrap_or_default();
        for pid in pids.lines().filter_map(|pid| pid.parse().ok()) {
            let _ = Pid::from_raw(pid).map(|pid| kill_process(pid, Signal::KILL));
        }
        let _ = ip(None, &format!("netns delete {name}"));
    }
}

/// Runs `ip` commands, one per line, in a namespace or in that of this process.
fn ip(namespace: Option<&str>, commands: &str) -> Result<(), String> {
    let mut command = clean_command("ip");
    command.args(namespace.iter().flat_map(|name| ["-n", name]));
    command.args(["-batch", "-"]);
    run(command, &format!("{commands}\n")).map(drop)
}

fn command_in_namespace(namespace: &str, program: &str) -> Command {
    let mut command = clean_command("nsenter");
    command.arg(format!("--net={NAMESPACES}/{namespace}"));
    command.arg(program);
    command
}

/// Runs a command with this input. Returns its output or the reason for its failure.
fn run(mut command: Command, input: &str) -> Result<String, String> {
    let what = format!("{command:?}");
    let failed = |why: &dyn fmt::Display| format!("{what}: {why}");
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn().map_err(|error| failed(&error))?;
    // The command may exit before it has read everything. Its exit status then tells the reason.
    let _ = child
        .stdin
        .take()
        .map(|mut stdin| stdin.write_all(input.as_bytes()));
    let output = child.wait_with_output().map_err(|error| failed(&error))?;
    if output.status.success() {
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    } else {
        Err(failed(&String::from_utf8_lossy(&output.stderr)))
    }
}
