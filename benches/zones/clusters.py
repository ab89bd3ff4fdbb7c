"""Clusters of fencepost, etcd and ZooKeeper, with one node in each zone and default timeouts."""

import http.client
import json
import os
import re
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
from abc import ABC, abstractmethod
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple, Self

import programs
from network import ZONES, Network, address
from processes import TIED, InvalidError, Worker, output_of, wait_for

CLIENT_PORT, PEER_PORT, STATUS_PORT, ELECTION_PORT = 7100, 7200, 7300, 7400


def endpoint(zone: int) -> str:
    return f"{address(zone)}:{CLIENT_PORT}"


ALL_ENDPOINTS = ",".join(map(endpoint, ZONES))


class Leader(NamedTuple):
    zone: int
    # Differs after an election, even if the same node has won.
    term: int


class Cluster(ABC):
    """Runs in a `with` block. Its data is in memory, so a sync takes only the added delay."""

    name: str

    def __init__(self, network: Network, *, tls: bool = False) -> None:
        self.network = network
        self.tls = tls
        self.directory = Path(tempfile.mkdtemp(prefix="fencepost-zones.", dir="/dev/shm"))
        self._nodes: dict[int, subprocess.Popen[bytes]] = {}
        self._loads: dict[int, Worker] = {}

    def __enter__(self) -> Self:
        try:
            self.network.set_round_trips(0, 0)
            self.delay_syncs(0)
            if self.tls:
                self._create_certificates()
            for zone in ZONES:
                self.start(zone)
            self.wait_until_ready()
        except BaseException:
            self.__exit__(*sys.exc_info())
            raise
        return self

    def __exit__(self, kind: object, error: object, traceback: object) -> None:
        for load in self._loads.values():
            load.close()
        for node in self._nodes.values():
            node.kill()
            node.wait()
        if isinstance(error, InvalidError):
            for log in sorted(self.directory.glob("*.log")):
                last_lines = log.read_text(errors="replace").splitlines()[-5:]
                print(f"{self.name}, {log.name}:", *last_lines, sep="\n  ", file=sys.stderr)
        shutil.rmtree(self.directory)

    @classmethod
    @abstractmethod
    def prepare(cls) -> None:
        """Builds or finds all programs, so that no build runs beside a measurement."""

    @abstractmethod
    def version(self) -> str: ...

    @abstractmethod
    def _node_command(self, zone: int) -> list[str]: ...

    @abstractmethod
    def _load_command(self, zone: int) -> list[str]: ...

    @abstractmethod
    def _status(self, zone: int) -> tuple[bool, int] | None:
        """Returns whether the node leads, and its term. It returns `None` unless it can serve."""

    def start(self, zone: int) -> None:
        environment = os.environ | {
            "LD_PRELOAD": str(programs.sync_delay_library()),
            "PRELOAD_SYNC_DELAY_FILE": str(self.directory / "sync-delay"),
        }
        command = [*TIED, *self._node_command(zone)]
        with self.network.inside(zone), (self.directory / f"node-{zone}.log").open("a") as log:
            self._nodes[zone] = subprocess.Popen(
                command, cwd=self.directory, env=environment, stdout=log, stderr=log
            )

    def stop(self, zone: int, how: signal.Signals) -> None:
        node = self._nodes[zone]
        node.send_signal(how)
        wait_for(f"the end of node {zone}", lambda: node.poll() is not None)
        del self._nodes[zone]

    def delay_syncs(self, ms: int) -> None:
        """Has no effect on etcd, because Go makes its system calls without the C library."""
        # A node must never read a half-written file.
        draft = self.directory / "sync-delay.next"
        draft.write_text(str(ms * 1000))
        draft.replace(self.directory / "sync-delay")

    def leader(self) -> Leader:
        """Waits until exactly one node leads."""

        def only_leader() -> Leader | None:
            statuses = self._statuses().items()
            leaders = [Leader(zone, term) for zone, (leads, term) in statuses if leads]
            return leaders[0] if len(leaders) == 1 else None

        return wait_for("a leader", only_leader)

    def wait_until_ready(self) -> None:
        wait_for("all nodes", lambda: len(self._statuses()) == len(ZONES))

    def load_program(self, zone: int) -> Worker:
        """Returns the program that runs holders in this zone."""
        if zone not in self._loads:
            command = self._load_command(zone)
            with self.network.inside(zone):
                self._loads[zone] = Worker(f"the client of {self.name}", *command)
        return self._loads[zone]

    def run(self, zone: int, *command: str | Path) -> str:
        with self.network.inside(zone):
            return output_of(*command, directory=self.directory)

    def _statuses(self) -> dict[int, tuple[bool, int]]:
        statuses = {}
        for zone, node in self._nodes.items():
            if node.poll() is not None:
                raise InvalidError(f"node {zone} exited with {node.returncode}")
            with self.network.inside(zone), suppress(OSError, http.client.HTTPException):
                if status := self._status(zone):
                    statuses[zone] = status
        return statuses

    def _create_certificates(self) -> None:
        for arguments in (
            ["ca"],
            ["node", *map(address, ZONES), "--out", "node"],
            ["client", "client.test", "--out", "client"],
        ):
            output_of(programs.fencepost(), "cert", *arguments, directory=self.directory)


class CommandLineCluster(Cluster):
    """A system with a command that holds a lock, and one that moves the leadership."""

    @abstractmethod
    def hold_command(self) -> list[str]:
        """Runs `true` under a lock. The command has the addresses of all nodes."""

    @abstractmethod
    def _transfer_leadership(self, leader: int, successor: int) -> None: ...

    def make_leader(self, zone: int) -> None:
        def leads() -> bool:
            leader = self.leader().zone
            if leader != zone:
                # A node refuses this until its successor has caught up.
                with suppress(InvalidError):
                    self._transfer_leadership(leader, zone)
            return leader == zone

        wait_for(f"the transfer of the leadership to node {zone}", leads)


class Fencepost(CommandLineCluster):
    name = "fencepost"

    @classmethod
    def prepare(cls) -> None:
        programs.fencepost()
        programs.go_load()

    def version(self) -> str:
        return output_of(programs.fencepost(), "--version").strip().removeprefix("fencepost ")

    def hold_command(self) -> list[str]:
        return [*self._command("hold"), "command", "--wait=1m", "--", "true"]

    def pinned_hold_command(self) -> list[str]:
        status = json.loads(self.run(1, *self._command("status"), "--output=json"))
        program, *arguments = self.hold_command()
        return [program, f"--cluster-id={status['cluster_id']}", *arguments]

    def received_calls(self, zone: int) -> float:
        """Counts the calls of clients to this node, of all methods."""
        with self.network.inside(zone):
            metrics = _metrics(zone, None).items()
        return sum(count for name, count in metrics if name.startswith("fencepost_calls_total{"))

    def _command(self, *words: str) -> list[str]:
        tls = ["--ca=ca.pem", "--cert=client.pem", "--key=client-key.pem"] if self.tls else []
        return [str(programs.fencepost()), *words, f"--endpoints={ALL_ENDPOINTS}", *tls]

    def _transfer_leadership(self, leader: int, successor: int) -> None:
        self.run(leader, *self._command("cluster", "transfer-leader", str(successor)))

    def _node_command(self, zone: int) -> list[str]:
        security = ["--insecure"]
        if self.tls:
            access = '[client]\ncertificates = ["client.test"]\noperate = true\nhold = ["*"]\n'
            (self.directory / f"access-{zone}.toml").write_text(access)
            security = ["--tls-cert=node.pem", "--tls-key=node-key.pem", "--tls-ca=ca.pem"]
            security.append(f"--access-file=access-{zone}.toml")
        return [
            "env",
            "FENCEPOST_JOIN=false",
            str(programs.fencepost()),
            "serve",
            f"--node-id={zone}",
            f"--data-dir=data-{zone}",
            f"--listen={endpoint(zone)}",
            f"--peer-listen={address(zone)}:{PEER_PORT}",
            f"--http-listen={address(zone)}:{STATUS_PORT}",
            "--peers=" + ",".join(f"{peer}={address(peer)}:{PEER_PORT}" for peer in ZONES),
            *security,
        ]

    def _load_command(self, zone: int) -> list[str]:
        return [str(programs.go_load()), "fencepost", ALL_ENDPOINTS]

    def _status(self, zone: int) -> tuple[bool, int] | None:
        context = None
        if self.tls:
            context = ssl.create_default_context(cafile=self.directory / "ca.pem")
            context.load_cert_chain(
                self.directory / "client.pem", self.directory / "client-key.pem"
            )
        metrics = _metrics(zone, context)
        if not metrics.get("fencepost_ready"):
            return None
        return bool(metrics['fencepost_role{role="leader"}']), int(metrics["fencepost_term"])


class Etcd(CommandLineCluster):
    name = "etcd"

    @classmethod
    def prepare(cls) -> None:
        programs.etcd_directory()
        programs.go_load()

    def version(self) -> str:
        return output_of(str(programs.etcd_directory() / "etcd"), "--version").split()[2]

    def hold_command(self) -> list[str]:
        return [*self._etcdctl(ALL_ENDPOINTS), "lock", "command", "true"]

    def _etcdctl(self, endpoints: str) -> list[str]:
        tls = ["--cacert=ca.pem", "--cert=client.pem", "--key=client-key.pem"] if self.tls else []
        return [str(programs.etcd_directory() / "etcdctl"), f"--endpoints={endpoints}", *tls]

    def _transfer_leadership(self, leader: int, successor: int) -> None:
        etcdctl = self._etcdctl(endpoint(leader))
        members = json.loads(self.run(leader, *etcdctl, "member", "list", "--write-out=json"))
        ids = {member.get("name"): member["ID"] for member in members["members"]}
        self.run(leader, *etcdctl, "move-leader", f"{ids[str(successor)]:x}")

    def _node_command(self, zone: int) -> list[str]:
        peers = {peer: f"http://{address(peer)}:{PEER_PORT}" for peer in ZONES}
        clients = f"{'https' if self.tls else 'http'}://{endpoint(zone)}"
        tls = ["--cert-file=node.pem", "--key-file=node-key.pem", "--trusted-ca-file=ca.pem"]
        return [
            str(programs.etcd_directory() / "etcd"),
            f"--name={zone}",
            f"--data-dir=data-{zone}",
            "--logger=zap",
            "--log-level=error",
            f"--listen-client-urls={clients}",
            f"--advertise-client-urls={clients}",
            f"--listen-peer-urls={peers[zone]}",
            f"--initial-advertise-peer-urls={peers[zone]}",
            f"--listen-metrics-urls=http://{address(zone)}:{STATUS_PORT}",
            "--initial-cluster=" + ",".join(f"{peer}={url}" for peer, url in peers.items()),
            *([*tls, "--client-cert-auth"] if self.tls else []),
        ]

    def _load_command(self, zone: int) -> list[str]:
        # With all addresses, the client would send two of three calls to another zone.
        return [str(programs.go_load()), "etcd", endpoint(zone)]

    def _status(self, zone: int) -> tuple[bool, int] | None:
        metrics = _metrics(zone, None)
        if not metrics.get("etcd_server_has_leader"):
            return None
        changes = int(metrics["etcd_server_leader_changes_seen_total"])
        return bool(metrics["etcd_server_is_leader"]), changes


class ZooKeeper(Cluster):
    """Its settings and flags are those of benches/common/zookeeper.rs."""

    name = "ZooKeeper"

    @classmethod
    def prepare(cls) -> None:
        programs.curator_load()

    def version(self) -> str:
        zone = self.leader().zone
        with self.network.inside(zone):
            return self._report(zone).removeprefix("Zookeeper version: ").partition("-")[0]

    def received_calls(self, zone: int) -> float:
        """Counts the requests of clients to this node."""
        with self.network.inside(zone):
            return int(self._report(zone).partition("Received: ")[2].split()[0])

    def _node_command(self, zone: int) -> list[str]:
        data = self.directory / f"data-{zone}"
        data.mkdir(exist_ok=True)
        (data / "myid").write_text(str(zone))
        settings = [
            "tickTime=2000",
            "initLimit=10",
            "syncLimit=5",
            f"dataDir={data}",
            "forceSync=yes",
            "maxClientCnxns=0",
            "admin.enableServer=false",
            "4lw.commands.whitelist=srvr",
            f"clientPort={CLIENT_PORT}",
            *(f"server.{peer}={address(peer)}:{PEER_PORT}:{ELECTION_PORT}" for peer in ZONES),
        ]
        (self.directory / f"zoo-{zone}.cfg").write_text("\n".join(settings))
        return [
            "java",
            "-Xmx1000m",
            "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
            f"-Djdk.net.hosts.file={_hosts_file(self.directory)}",
            "-cp",
            str(programs.ZOOKEEPER_CLASS_PATH),
            "org.apache.zookeeper.server.quorum.QuorumPeerMain",
            f"./zoo-{zone}.cfg",
        ]

    def _load_command(self, zone: int) -> list[str]:
        # This replaces the flags by which the program starts quickly and runs slowly.
        options = f"JAVA_OPTS=-Djdk.net.hosts.file={_hosts_file(self.directory)}"
        return ["env", options, str(programs.curator_load()), endpoint(zone)]

    def _status(self, zone: int) -> tuple[bool, int] | None:
        report = self._report(zone)
        last_change = re.search(r"^Zxid: 0x(\w+)", report, re.MULTILINE)
        if last_change is None:
            return None
        epoch = int(last_change[1], 16) >> 32
        return "Mode: leader" in report, epoch

    def _report(self, zone: int) -> str:
        with socket.create_connection((address(zone), CLIENT_PORT), timeout=5) as connection:
            connection.sendall(b"srvr")
            return connection.makefile().read()


def _hosts_file(directory: Path) -> Path:
    """Java looks up the names of addresses, and the zones have no DNS."""
    file = directory / "hosts"
    if not file.exists():
        file.write_text("".join(f"{address(zone)} zone-{zone}\n" for zone in ZONES))
    return file


def _metrics(zone: int, tls: ssl.SSLContext | None) -> dict[str, float]:
    connection = (
        http.client.HTTPSConnection(address(zone), STATUS_PORT, timeout=5, context=tls)
        if tls
        else http.client.HTTPConnection(address(zone), STATUS_PORT, timeout=5)
    )
    try:
        connection.request("GET", "/metrics")
        page = connection.getresponse().read().decode()
    finally:
        connection.close()
    samples = re.findall(r"^([a-z].*) (\S+)$", page, re.MULTILINE)
    return {name: float(value) for name, value in samples}
