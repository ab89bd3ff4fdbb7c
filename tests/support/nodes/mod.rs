//! A cluster of real `fencepost serve` processes.
//!
//! Dropping a [`Cluster`] kills all its processes, also stopped ones. If the test failed, the logs of the
//! nodes are printed and their directories are kept. `FENCEPOST_KEEP_CLUSTERS` keeps the directories of all
//! tests. `FENCEPOST_TEST_BINARY` names another build for the nodes.

pub mod client;
pub mod layout;
pub mod machines;
pub mod network;
pub mod observe;
pub mod pages;
#[cfg(feature = "system")]
mod power;
pub mod relays;
mod sync_delays;
mod tls;
mod volumes;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    process::{Command, Output},
    sync::LazyLock,
    time::Duration,
};

use fencepost_proto::v1::{Role, StatusResponse};
use fencepost_tls::ClientTls;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::{
    binary::{self, clean_command},
    preload,
    process::{Process, raise_open_files_limit},
    scratch,
    waiting::{TIMEOUT, eventually},
};

use self::{
    client::NodeClient,
    layout::{Layout, NODE_ID_MAX},
    network::Network,
    relays::Relays,
};

/// The number of clusters that run at the same time. An exclusive cluster takes all slots.
const SLOTS: u32 = 8;
static FREE_SLOTS: Semaphore = Semaphore::const_new(SLOTS as usize);

/// The library that delays the syncs of nodes and connects them to their relays.
static PRELOAD: LazyLock<PathBuf> =
    LazyLock::new(|| preload::build("nodes", include_str!("preload.c")));

/// The deadline of calls that the harness makes.
const CALL_DEADLINE: Duration = Duration::from_secs(2);

pub struct Cluster {
    pub layout: Layout,
    /// The nodes in `--peers`.
    initial_members: Vec<u64>,
    /// Additional arguments of every node.
    settings: Vec<String>,
    processes: BTreeMap<u64, Process>,
    /// By how many seconds the wall clocks of nodes are wrong.
    clock_shifts: BTreeMap<u64, i64>,
    /// The simulated disks of nodes that have one.
    #[cfg(feature = "system")]
    disks: BTreeMap<u64, crate::disk::Disk>,
    relays: Option<Relays>,
    has_sync_delays: bool,
    has_node_ids: bool,
    /// The value of `FENCEPOST_JOIN`. Most tests let their nodes form a cluster unasked.
    join: Option<&'static str>,
    replace_after: Option<Duration>,
    /// For the calls of the harness.
    tls: Option<ClientTls>,
    /// The programs of nodes that do not run the default one.
    binaries: BTreeMap<u64, String>,
    _permit: SemaphorePermit<'static>,
}

impl Cluster {
    /// Creates a cluster of nodes 1 to `size`, without starting them.
    pub async fn new(size: u64) -> Self {
        Self::create(size, 1, Layout::new(None, scratch::in_memory())).await
    }

    /// Like [`Self::new`], but no other cluster runs at the same time.
    pub async fn new_exclusive(size: u64) -> Self {
        Self::create(size, SLOTS, Layout::new(None, scratch::in_memory())).await
    }

    /// Like [`Self::new_exclusive`], with a [`Network`] whose links can be cut and slowed down.
    pub async fn with_network(size: u64) -> Self {
        let network = Network::for_nodes(size);
        let layout = Layout::new(Some(network), scratch::in_memory());
        let mut cluster = Self::create(size, SLOTS, layout).await;
        // A node refuses addresses other than loopback without this.
        cluster.settings.push("--insecure".into());
        cluster
    }

    /// Like [`Self::new_exclusive`], with the data on a real disk: for benchmarks.
    pub async fn on_disk(size: u64) -> Self {
        Self::create(size, SLOTS, Layout::new(None, scratch::on_disk())).await
    }

    async fn create(size: u64, slots: u32, layout: Layout) -> Self {
        raise_open_files_limit();
        let permit = FREE_SLOTS.acquire_many(slots).await.unwrap();
        Self {
            layout,
            initial_members: (1..=size).collect(),
            settings: Vec::new(),
            processes: BTreeMap::new(),
            clock_shifts: BTreeMap::new(),
            #[cfg(feature = "system")]
            disks: BTreeMap::new(),
            relays: None,
            has_sync_delays: false,
            has_node_ids: true,
            join: Some("false"),
            replace_after: None,
            tls: None,
            binaries: BTreeMap::new(),
            _permit: permit,
        }
    }

    /// Three nodes among which a busy machine causes no election.
    pub async fn patient() -> Self {
        let mut cluster = Self::new(3).await;
        cluster.set_flag("election-min", "1s");
        cluster.set_flag("election-max", "1500ms");
        cluster
    }

    /// Starts a [patient](Self::patient) cluster and waits until it is ready.
    pub async fn start_patient() -> Self {
        let mut cluster = Self::patient().await;
        cluster.start_and_wait().await;
        cluster
    }

    /// Starts three nodes with the product's timeouts, and waits until they are ready.
    pub async fn start_three() -> Self {
        let mut cluster = Self::new(3).await;
        cluster.start_and_wait().await;
        cluster
    }

    /// Starts all initial members that are not running, and returns the leader when they are ready.
    pub async fn start_and_wait(&mut self) -> u64 {
        self.start_all();
        self.wait_until_ready().await
    }

    /// Adds a flag to every node that starts from now on.
    pub fn set_flag(&mut self, name: &str, value: &str) {
        self.settings.extend([format!("--{name}"), value.into()]);
    }

    /// Nodes that start from now on have the default of `join`, so they wait for `cluster form`.
    pub fn use_default_join(&mut self) {
        self.join = None;
    }

    /// Shifts the wall clock of a node from its next start on.
    pub fn shift_clock(&mut self, node: u64, seconds: i64) {
        self.clock_shifts.insert(node, seconds);
    }

    /// Runs a node with another build of `fencepost` from its next start on.
    pub fn use_binary(&mut self, node: u64, path: impl AsRef<Path>) {
        let path = path.as_ref().to_str().expect("the path is UTF-8");
        self.binaries.insert(node, path.to_owned());
    }

    /// The arguments of `fencepost serve` for an initial member.
    pub fn initial_member_args(&self, node: u64) -> Vec<String> {
        let mut arguments = self.common_args(node);
        arguments.extend([
            "--peers".into(),
            self.layout.peer_list(self.initial_members.iter().copied()),
        ]);
        arguments
    }

    /// The arguments of `fencepost serve` for a node that will be added to the cluster.
    pub fn joining_node_args(&self, node: u64) -> Vec<String> {
        let mut arguments = self.common_args(node);
        let mut members: BTreeSet<u64> = self.initial_members().collect();
        members.extend(self.processes.keys());
        let members = self.layout.peer_list(members);
        arguments.extend(["--join".into(), "--peers".into(), members]);
        arguments
    }

    fn common_args(&self, node: u64) -> Vec<String> {
        let layout = &self.layout;
        let mut arguments = vec!["serve".to_owned()];
        let mut set = |name: &str, value: String| arguments.extend([format!("--{name}"), value]);
        if self.has_node_ids {
            set("node-id", node.to_string());
        }
        set("data-dir", layout.data_dir(node).display().to_string());
        set("listen", layout.client_address(node).to_string());
        set("peer-listen", layout.peer_address(node).to_string());
        set("http-listen", layout.http_address(node).to_string());
        set("audit-log", layout.audit_log(node).display().to_string());
        // The test machine may have less free space than a server needs.
        set("free-space-floor", "0".into());
        arguments.extend(self.settings.iter().cloned());
        arguments
    }

    pub fn start(&mut self, node: u64) {
        self.start_with(node, &self.initial_member_args(node));
    }

    /// Starts a node with the given arguments.
    pub fn start_with(&mut self, node: u64, arguments: &[String]) {
        let binary = self.binaries.get(&node).cloned();
        let binary = binary.unwrap_or_else(default_binary);
        let mut command = match self.layout.network() {
            Some(network) => network.command(node, &binary),
            None => clean_command(&binary),
        };
        self.preload_relays(node, &mut command);
        self.preload_sync_delays(node, &mut command);
        command.args(arguments);
        command.envs(self.join.map(|value| ("FENCEPOST_JOIN", value)));
        if let Some(seconds) = self.clock_shifts.get(&node) {
            command.env("FENCEPOST_TEST_CLOCK_SHIFT_SECONDS", seconds.to_string());
        }
        if let Some(silence) = self.replace_after {
            command.env(
                "FENCEPOST_TEST_REPLACE_AFTER_MS",
                silence.as_millis().to_string(),
            );
        }
        let mut command = self.with_name_server(command);
        let process = Process::with_log(&mut command, &self.layout.log_file(node));
        assert!(
            self.processes.insert(node, process).is_none(),
            "node {node} is already running"
        );
    }

    /// Starts all initial members that are not running.
    pub fn start_all(&mut self) {
        for node in self.initial_members.clone() {
            if !self.processes.contains_key(&node) {
                self.start(node);
            }
        }
    }

    pub fn initial_members(&self) -> impl Iterator<Item = u64> + use<> {
        self.initial_members.clone().into_iter()
    }

    pub fn process(&mut self, node: u64) -> &mut Process {
        self.processes
            .get_mut(&node)
            .unwrap_or_else(|| panic!("node {node} is not running"))
    }

    /// The network of a cluster that was created by [`Self::with_network`].
    pub fn network(&self) -> &Network {
        self.layout
            .network()
            .expect("the cluster was created with a network")
    }

    pub fn kill(&mut self, node: u64) {
        self.processes
            .remove(&node)
            .unwrap_or_else(|| panic!("node {node} is not running"))
            .kill();
    }

    /// Kills all nodes. It stops all of them first, so that none reacts to the death of another.
    pub fn kill_all(&mut self) {
        self.processes.values().for_each(Process::pause);
        self.processes.clear();
    }

    /// Copies the data directory of a node, for [`Self::restore_data`]. A running node is stopped in the meantime,
    /// so the copy is a state that a power cut could leave.
    pub fn copy_data(&self, node: u64) -> PathBuf {
        let running = self.processes.get(&node);
        running.inspect(|process| process.pause_and_wait());
        let copies = fs::read_dir(self.layout.dir()).unwrap().count();
        let copy = self.layout.dir().join(format!("copy-{copies}-of-{node}"));
        copy_directory(&self.layout.data_dir(node), &copy);
        running.inspect(|process| process.resume());
        copy
    }

    /// Replaces the data directory of a stopped node by an earlier copy.
    pub fn restore_data(&self, node: u64, copy: &Path) {
        assert!(
            !self.processes.contains_key(&node),
            "node {node} is running"
        );
        let data = self.layout.data_dir(node);
        if data.exists() {
            fs::remove_dir_all(&data).unwrap();
        }
        copy_directory(copy, &data);
    }

    /// Sends SIGTERM and returns the exit code.
    pub async fn terminate(&mut self, node: u64) -> i32 {
        self.process(node).terminate();
        self.wait_for_exit(node).await
    }

    /// Waits until a node exits, and returns its exit code.
    pub async fn wait_for_exit(&mut self, node: u64) -> i32 {
        let code = self.process(node).wait_for_exit(TIMEOUT).await;
        self.processes.remove(&node);
        code
    }

    /// Returns a node that has exited by itself, with its exit code.
    pub fn take_exited(&mut self) -> Option<(u64, i32)> {
        let mut ended = self
            .processes
            .iter_mut()
            .filter_map(|(node, process)| Some((*node, process.try_exit()?.code()?)));
        let first = ended.next()?;
        self.processes.remove(&first.0);
        Some(first)
    }

    /// Names the nodes that have exited by themselves, with their exit codes and last messages.
    fn describe_exits(&self) -> Option<String> {
        let exits = self.processes.iter().filter_map(|(node, process)| {
            let (code, log) = (process.peek_exit()?, self.read_log(*node));
            let last = log.lines().rfind(|line| !line.starts_with(' '));
            let last = last.unwrap_or_default();
            Some(format!("node {node} exited with code {code} ({last})"))
        });
        exits.reduce(|all, next| format!("{all}; {next}"))
    }

    pub fn client(&self, node: u64) -> NodeClient {
        let address = self.layout.client_address(node);
        match &self.tls {
            Some(tls) => NodeClient::with_tls(address, CALL_DEADLINE, tls),
            None => NodeClient::new(address, CALL_DEADLINE),
        }
    }

    /// Gives a command the cluster's name server and the files for TLS, if it has them.
    pub fn as_client(&self, mut command: Command) -> Command {
        command.envs(self.tls_variables());
        self.with_name_server(command)
    }

    fn with_name_server(&self, command: Command) -> Command {
        match self.layout.names() {
            Some(names) => names.wrap(&command),
            None => command,
        }
    }

    pub async fn status(&self, node: u64) -> Option<StatusResponse> {
        self.client(node).status().await.ok()
    }

    /// Waits until all running nodes agree on the leader, and returns its id.
    pub async fn wait_until_ready(&self) -> u64 {
        eventually("the cluster is ready", TIMEOUT, async || {
            self.agreed_leader().await
        })
        .await
    }

    /// The leader, if all running nodes name the same one and that node considers itself the leader.
    ///
    /// # Panics
    ///
    /// If a node has exited by itself, because it would never agree.
    pub async fn agreed_leader(&self) -> Option<u64> {
        if let Some(exits) = self.describe_exits() {
            panic!("no agreed leader: {exits}");
        }
        let (mut agreed, mut leading) = (None, None);
        for node in self.processes.keys() {
            let status = self.status(*node).await?;
            let header = status.header.as_ref()?;
            let leader = header.leader.as_ref()?.node_id;
            let role = status.role();
            let own_role = if leader == header.node_id {
                leading = Some(*node);
                role == Role::Leader
            } else {
                !matches!(role, Role::Leader | Role::Forming)
            };
            if !own_role || *agreed.get_or_insert(leader) != leader {
                return None;
            }
        }
        // `None` while the followers still name a dead leader.
        leading
    }

    /// Waits until a running node considers itself the leader, and returns its id.
    pub async fn wait_for_leader(&self) -> u64 {
        eventually("somebody leads", TIMEOUT, async || {
            for node in self.processes.keys() {
                if self
                    .status(*node)
                    .await
                    .is_some_and(|status| status.role() == Role::Leader)
                {
                    return Some(*node);
                }
            }
            None
        })
        .await
    }

    /// Waits until all running nodes have applied the same entries with the same state hash, and returns the
    /// last index.
    pub async fn wait_until_caught_up(&self) -> u64 {
        eventually(
            "all nodes have applied the same entries",
            TIMEOUT,
            async || {
                let mut seen: Option<(u64, String)> = None;
                for node in self.processes.keys() {
                    let status = self.status(*node).await?;
                    let applied = (status.applied_index, status.state_hash);
                    if *seen.get_or_insert_with(|| applied.clone()) != applied {
                        return None;
                    }
                }
                seen.map(|(index, _)| index)
            },
        )
        .await
    }

    /// Runs a `fencepost` command with all endpoints in its environment.
    pub async fn run_command(&self, arguments: &[&str]) -> Output {
        let mut command = self.as_client(binary::fencepost(arguments));
        command.env("FENCEPOST_ENDPOINTS", self.endpoints());
        let ran = tokio::task::spawn_blocking(move || command.output());
        tokio::time::timeout(TIMEOUT, ran)
            .await
            .expect("the command exits in time")
            .unwrap()
            .unwrap()
    }

    /// The client addresses of all initial members, separated by commas.
    pub fn endpoints(&self) -> String {
        let address = |node: &u64| self.layout.client_address(*node).to_string();
        self.initial_members
            .iter()
            .map(address)
            .collect::<Vec<_>>()
            .join(",")
    }

    pub fn read_log(&self, node: u64) -> String {
        fs::read_to_string(self.layout.log_file(node)).unwrap_or_default()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // Any wait may have timed out because of this.
        if let Some(exits) = std::thread::panicking()
            .then(|| self.describe_exits())
            .flatten()
        {
            println!("--- {exits}");
        }
        #[cfg(feature = "system")]
        self.unmount_disks();
        self.processes.clear();
        let failed = std::thread::panicking();
        if failed || std::env::var_os("FENCEPOST_KEEP_CLUSTERS").is_some() {
            self.layout.keep_dir();
            println!("kept: {}", self.layout.dir().display());
        }
        if !failed {
            return;
        }
        for node in self
            .initial_members
            .iter()
            .copied()
            .chain(self.initial_members.len() as u64 + 1..=NODE_ID_MAX)
        {
            let text = self.read_log(node);
            let lines: Vec<&str> = text.lines().collect();
            let tail = &lines[lines.len().saturating_sub(40)..];
            // A backtrace can be longer than the tail.
            for panic in lines
                .windows(2)
                .filter(|two| two[0].contains("panicked at"))
            {
                println!("--- node {node}: {}", panic.join(" "));
            }
            if !tail.is_empty() {
                println!(
                    "--- node {node}, last lines of {}:\n{}",
                    self.layout.log_file(node).display(),
                    tail.join("\n")
                );
            }
        }
    }
}

/// The program that nodes run: `FENCEPOST_TEST_BINARY`, or else this build.
pub fn default_binary() -> String {
    std::env::var("FENCEPOST_TEST_BINARY").unwrap_or_else(|_| binary::path().to_owned())
}

fn copy_directory(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let (source, target) = (entry.path(), to.join(entry.file_name()));
        if source.is_dir() {
            copy_directory(&source, &target);
        } else {
            fs::copy(source, target).unwrap();
        }
    }
}
