"""Compares synced, replicated writes over HTTP on three nodes of Apus and of etcd, with `wrk` as the client.

The systems alternate, and each round starts a new cluster in the current directory. It needs Linux.

usage: replicated_writes.py EXAMPLE-NODE ETCD ROUNDS
"""

import json
import os
import secrets
import socket
import subprocess
import sys
import tempfile
import time
from abc import ABC, abstractmethod
from base64 import b64encode
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

from rounds import cpu_seconds

PEERS: Path = Path(__file__).resolve().parent
NODES: int = 3
KEYS: int = 1000
CONNECTIONS_PER_NODE: int = 22
WARM_UP_SECONDS: int = 8
LATENCY_SECONDS: int = 5
THROUGHPUT_SECONDS: int = 8
FAILOVER_KEYS: int = 20
TOKEN: str = secrets.token_hex(32)


class Request(NamedTuple):
    path: str
    body: str


class Member(NamedTuple):
    client_port: int
    peer_port: int

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.client_port}"

    @property
    def peer_url(self) -> str:
        return f"http://127.0.0.1:{self.peer_port}"


class Load(NamedTuple):
    """The report of one `wrk` process."""

    writes: int
    errors: int
    seconds: float
    p50_millis: float
    p99_millis: float


class Result(NamedTuple):
    p50_millis: float
    p99_millis: float
    writes_per_second: float
    cpu_micros_per_write: float
    disk_kb_per_write: float
    failover_seconds: float
    memory_mb: float


class System(ABC):
    name: str
    headers: dict[str, str]

    @abstractmethod
    def command(self, member: Member, members: list[Member], folder: Path) -> list[str]: ...

    @abstractmethod
    def bootstrap(self, members: list[Member], folder: Path) -> None: ...

    @abstractmethod
    def write_request(self, key: int) -> Request: ...

    @abstractmethod
    def main_member(self, members: list[Member]) -> Member:
        """Returns the member that serves the single client, and that is killed for the failover."""

    def post(self, member: Member, request: Request, timeout: float) -> Any:
        with closing(HTTPConnection("127.0.0.1", member.client_port, timeout=timeout)) as connection:
            connection.request("POST", request.path, request.body, self.headers)
            response = connection.getresponse()
            body = response.read()
        if response.status != 200:
            raise HTTPException(f"{self.name} responded with status {response.status}: {body.decode()}")
        return json.loads(body)

    def write_with_retries(self, member: Member, key: int) -> None:
        deadline = time.monotonic() + 60
        while True:
            try:
                # The timeout is short, because etcd does not repeat a proposal that it sent to a lost leader.
                self.post(member, self.write_request(key), timeout=0.3)
                return
            except (OSError, HTTPException):
                if time.monotonic() > deadline:
                    raise
                time.sleep(0.02)


class Apus(System):
    def __init__(self, program: Path) -> None:
        self.name = "Apus"
        self.headers = {"Authorization": f"Bearer {TOKEN}"}
        self.program = program

    def command(self, member: Member, members: list[Member], folder: Path) -> list[str]:
        return [
            str(self.program),
            "serve",
            f"--data={folder}/{member.client_port}",
            f"--listen=127.0.0.1:{member.client_port}",
            f"--mesh=127.0.0.1:{member.peer_port}",
            f"--operator-token-file={folder}/token",
        ]

    def bootstrap(self, members: list[Member], folder: Path) -> None:
        script = PEERS.parents[1] / "deploy/cluster-init"
        options = ["--replication-factor", str(NODES), "--in-sync-min", str(NODES - 1)]
        variables = {
            "PATH": f"{self.program.parent}:{os.environ['PATH']}",
            "APUS_ACCESS_TOKEN_FILE": f"{folder}/token",
        }
        command = [str(script), *options, *(member.url for member in members)]
        finished = subprocess.run(command, env=os.environ | variables, capture_output=True, text=True)
        if finished.returncode != 0:
            raise RuntimeError(f"the bootstrap of Apus failed: {finished.stderr}")

    def write_request(self, key: int) -> Request:
        return Request(f"/v2/actors/counter/k{key}/actions/increment", "1")

    def main_member(self, members: list[Member]) -> Member:
        """Returns any member, because each owns a third of the keys."""
        return members[0]


class Etcd(System):
    def __init__(self, program: Path) -> None:
        version = subprocess.check_output([program, "--version"], text=True).splitlines()[0].split()[-1]
        self.name = f"etcd {version}"
        self.headers = {}
        self.program = program

    def command(self, member: Member, members: list[Member], folder: Path) -> list[str]:
        return [
            str(self.program),
            f"--name={member.client_port}",
            f"--data-dir={folder}/{member.client_port}",
            f"--listen-client-urls={member.url}",
            f"--advertise-client-urls={member.url}",
            f"--listen-peer-urls={member.peer_url}",
            f"--initial-advertise-peer-urls={member.peer_url}",
            "--initial-cluster=" + ",".join(f"{each.client_port}={each.peer_url}" for each in members),
        ]

    def bootstrap(self, members: list[Member], folder: Path) -> None:
        """Does nothing, because the command line names all members."""

    def write_request(self, key: int) -> Request:
        entry = {"key": b64encode(f"k{key}".encode()).decode(), "value": b64encode(b"1").decode()}
        return Request("/v3/kv/put", json.dumps(entry))

    def main_member(self, members: list[Member]) -> Member:
        """Returns the leader, which is the best case for the latency of etcd."""
        for member in members:
            status = self.post(member, Request("/v3/maintenance/status", "{}"), timeout=10)
            if status.get("leader") == status["header"]["member_id"]:
                return member
        raise RuntimeError("etcd has no leader")


class Cluster(NamedTuple):
    system: System
    folder: Path
    processes: dict[Member, subprocess.Popen[bytes]]

    @property
    def members(self) -> list[Member]:
        return list(self.processes)

    def cpu_seconds(self) -> float:
        return sum(cpu_seconds(process.pid) for process in self.processes.values())

    def total(self, file: str, name: str) -> int:
        """Returns the sum of a value in the nodes' files in /proc."""
        texts = [Path(f"/proc/{process.pid}/{file}").read_text() for process in self.processes.values()]
        return sum(int(text.partition(f"\n{name}:")[2].split()[0]) for text in texts)

    def load(self, members: list[Member], connections: int, seconds: int) -> list[Load]:
        """Writes to random keys, with one `wrk` process for each of the members."""
        command = ["wrk", "--threads=1", f"--connections={connections}", f"--duration={seconds}"]
        command += ["--timeout=10", f"--script={PEERS}/replicated_writes.lua"]
        command += [f"--header={name}: {value}" for name, value in self.system.headers.items()]
        clients = [
            subprocess.Popen([*command, member.url, f"{self.folder}/requests"], stdout=subprocess.PIPE)
            for member in members
        ]
        outputs = [client.communicate()[0] for client in clients]
        loads = [Load(**json.loads(output.splitlines()[-1])) for output in outputs]
        errors = sum(load.errors for load in loads)
        if errors > 0:
            raise RuntimeError(f"{errors} writes to {self.system.name} failed")
        return loads

    def time_failover(self) -> float:
        lost = self.system.main_member(self.members)
        survivor = next(member for member in self.members if member != lost)
        began = time.monotonic()
        self.processes[lost].kill()
        for key in range(FAILOVER_KEYS):
            self.system.write_with_retries(survivor, key)
        return time.monotonic() - began


def choose_members() -> list[Member]:
    with ExitStack() as probes:

        def free_port() -> int:
            probe = probes.enter_context(socket.create_server(("127.0.0.1", 0)))
            return int(probe.getsockname()[1])

        return [Member(free_port(), free_port()) for _ in range(NODES)]


@contextmanager
def running_cluster(system: System) -> Iterator[Cluster]:
    with ExitStack() as cleanup:
        folder = Path(cleanup.enter_context(tempfile.TemporaryDirectory(dir="."))).resolve()
        (folder / "token").write_text(TOKEN)
        requests = map(system.write_request, range(KEYS))
        (folder / "requests").write_text("".join(f"{path} {body}\n" for path, body in requests))
        members = choose_members()
        cluster = Cluster(system, folder, {})
        for member in members:
            command = system.command(member, members, folder)
            process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
            cleanup.enter_context(process)
            cleanup.callback(process.kill)
            cluster.processes[member] = process
        system.bootstrap(members, folder)
        for member in members:
            system.write_with_retries(member, 0)
        yield cluster


def measure(system: System) -> Result:
    with running_cluster(system) as cluster:
        cluster.load(cluster.members, CONNECTIONS_PER_NODE, WARM_UP_SECONDS)
        cpu_before = cluster.cpu_seconds()
        bytes_before = cluster.total("io", "write_bytes")
        loads = cluster.load(cluster.members, CONNECTIONS_PER_NODE, THROUGHPUT_SECONDS)
        cpu = cluster.cpu_seconds() - cpu_before
        disk_bytes = cluster.total("io", "write_bytes") - bytes_before
        memory_kib = cluster.total("status", "VmRSS")
        writes = sum(load.writes for load in loads)
        [single] = cluster.load([system.main_member(cluster.members)], 1, LATENCY_SECONDS)
        return Result(
            p50_millis=single.p50_millis,
            p99_millis=single.p99_millis,
            writes_per_second=sum(load.writes / load.seconds for load in loads),
            cpu_micros_per_write=1e6 * cpu / writes,
            disk_kb_per_write=disk_bytes / 1e3 / writes,
            failover_seconds=cluster.time_failover(),
            memory_mb=memory_kib * 1024 / 1e6,
        )


def print_row(name: str, cells: list[str]) -> None:
    print(f"| {name} | {' | '.join(cells)} |")


def print_table(names: list[str], rounds: list[list[Result]]) -> None:
    """Prints the medians as a Markdown table. Each round has a result of Apus and a result of etcd."""
    measurements = {
        "p50_millis": ("Latency of one client, p50", "{:.2f} ms"),
        "p99_millis": ("Latency of one client, p99", "{:.1f} ms"),
        "writes_per_second": (f"Throughput on {NODES * CONNECTIONS_PER_NODE} connections", "{:,.0f}/s"),
        "cpu_micros_per_write": ("CPU per write at that load, on all nodes", "{:,.0f} µs"),
        "disk_kb_per_write": ("Disk writes per write at that load", "{:.1f} KB"),
        "memory_mb": ("Memory of all nodes", "{:,.0f} MB"),
        "failover_seconds": ("Failover", "{:.2f} s"),
    }
    print_row(f"Median of {len(rounds)} rounds", [*names, "Ratio (range)"])
    print("|---|---:|---:|---|")
    for field, (title, pattern) in measurements.items():
        pairs = [[getattr(result, field) for result in results] for results in rounds]
        cells = [pattern.format(median(values)) for values in zip(*pairs, strict=True)]
        # A file system in memory reports no disk writes.
        ratios = [apus / etcd for apus, etcd in pairs if etcd > 0]
        ratio = f"{median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})" if ratios else ""
        print_row(title, [*cells, ratio])


def main(systems: list[System], round_count: int) -> None:
    rounds: list[list[Result]] = []
    for number in range(round_count):
        print(f"Round {number + 1} of {round_count}", file=sys.stderr, flush=True)
        rounds.append([measure(system) for system in systems])
    print_table([system.name for system in systems], rounds)


if __name__ == "__main__":
    main([Apus(Path(sys.argv[1])), Etcd(Path(sys.argv[2]))], int(sys.argv[3]))
