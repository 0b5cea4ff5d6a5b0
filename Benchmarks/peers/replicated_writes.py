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
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

from rounds import cpu_seconds, describe_ratios, print_row

from apus._address import Address
from apus._routing import PartitionMap

PEERS: Path = Path(__file__).resolve().parent
NODES: int = 3
KEYS: int = 1000
CONNECTIONS: int = 66
WARM_UP_SECONDS: int = 8
LATENCY_SECONDS: int = 3
THROUGHPUT_SECONDS: int = 8
FAILOVER_KEYS: int = 20
TOKEN: str = secrets.token_hex(32)


class Request(NamedTuple):
    path: str
    body: str
    method: str = "POST"


class Member(NamedTuple):
    client_port: int
    peer_port: int

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.client_port}"

    @property
    def peer_url(self) -> str:
        return f"http://127.0.0.1:{self.peer_port}"


# The keys that the clients of each member write.
Routes = dict[Member, Sequence[int]]


class Load(NamedTuple):
    """The report of one `wrk` process."""

    writes: int
    errors: int
    seconds: float
    p50_millis: float
    p99_millis: float


# The values of one round, by the title of their row.
Result = dict[str, float]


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

    @abstractmethod
    def owners(self, members: list[Member]) -> list[Member]:
        """Returns the member that writes each key without forwarding it."""

    def send(self, member: Member, request: Request, timeout: float) -> Any:
        with closing(HTTPConnection("127.0.0.1", member.client_port, timeout=timeout)) as connection:
            connection.request(request.method, request.path, request.body, self.headers)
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
                self.send(member, self.write_request(key), timeout=0.3)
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

    def owners(self, members: list[Member]) -> list[Member]:
        document = self.send(members[0], Request("/cluster/map", "", "GET"), timeout=10)
        partitions = PartitionMap.parse(document)
        by_url: dict[str | None, Member] = {member.url: member for member in members}
        return [by_url[partitions.owner_url(Address.of("counter", f"k{key}"))] for key in range(KEYS)]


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
            status = self.send(member, Request("/v3/maintenance/status", "{}"), timeout=10)
            if status.get("leader") == status["header"]["member_id"]:
                return member
        raise RuntimeError("etcd has no leader")

    def owners(self, members: list[Member]) -> list[Member]:
        return [self.main_member(members)] * KEYS


class Cluster(NamedTuple):
    system: System
    folder: Path
    processes: dict[Member, subprocess.Popen[bytes]]

    @property
    def members(self) -> list[Member]:
        return list(self.processes)

    def cpu_seconds(self) -> float:
        return sum(cpu_seconds(process.pid) for process in self.processes.values())

    def memory_bytes(self) -> int:
        texts = [Path(f"/proc/{process.pid}/status").read_text() for process in self.processes.values()]
        return 1024 * sum(int(text.partition("\nVmRSS:")[2].split()[0]) for text in texts)

    def device_bytes(self) -> int:
        """Returns the bytes that all processes have written to the folder's block device, or 0 without one.

        A process's own `write_bytes` counts whole cached folios, of which the device may receive only a part.
        """
        device = self.folder.stat().st_dev
        counters = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")
        if not counters.exists():
            return 0
        # Without this, deferred writes would count toward a later measurement.
        os.sync()
        sectors_written = int(counters.read_text().split()[6])
        return 512 * sectors_written

    def direct_routes(self) -> Routes:
        keys: defaultdict[Member, list[int]] = defaultdict(list)
        for key, owner in enumerate(self.system.owners(self.members)):
            keys[owner].append(key)
        return dict(keys)

    def load(self, routes: Routes, connections: int, seconds: int) -> list[Load]:
        """Writes to random keys, with one `wrk` process for each route. They share the connections."""
        files = {member: self.folder / f"requests-{member.client_port}" for member in routes}
        for member, keys in routes.items():
            requests = map(self.system.write_request, keys)
            files[member].write_text("".join(f"{each.path} {each.body}\n" for each in requests))
        command = ["wrk", "--threads=1", f"--connections={connections // len(routes)}"]
        command += [f"--duration={seconds}", "--timeout=10", f"--script={PEERS}/replicated_writes.lua"]
        command += [f"--header={name}: {value}" for name, value in self.system.headers.items()]
        clients = [
            subprocess.Popen([*command, member.url, file], stdout=subprocess.PIPE)
            for member, file in files.items()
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


def measure_clients(cluster: Cluster, routes: Routes, prefix: str) -> Result:
    bytes_before = cluster.device_bytes()
    cpu_before = cluster.cpu_seconds()
    loads = cluster.load(routes, CONNECTIONS, THROUGHPUT_SECONDS)
    cpu = cluster.cpu_seconds() - cpu_before
    memory_bytes = cluster.memory_bytes()
    disk_bytes = cluster.device_bytes() - bytes_before
    writes = sum(load.writes for load in loads)
    rate = sum(load.writes / load.seconds for load in loads)
    member = cluster.system.main_member(cluster.members)
    [single] = cluster.load({member: routes[member]}, 1, LATENCY_SECONDS)
    return {
        f"{prefix}Latency of one client, p50, ms": single.p50_millis,
        f"{prefix}Latency of one client, p99, ms": single.p99_millis,
        f"{prefix}Writes per second on {CONNECTIONS} connections": rate,
        f"{prefix}CPU per write at that load, on all nodes, µs": 1e6 * cpu / writes,
        f"{prefix}Disk writes per write at that load, KB": disk_bytes / 1e3 / writes,
        f"{prefix}Memory of all nodes, MB": memory_bytes / 1e6,
    }


def measure(system: System) -> Result:
    with running_cluster(system) as cluster:
        unrouted: Routes = {member: range(KEYS) for member in cluster.members}
        cluster.load(unrouted, CONNECTIONS, WARM_UP_SECONDS)
        result = measure_clients(cluster, unrouted, "")
        result |= measure_clients(cluster, cluster.direct_routes(), "Routed: ")
        return result | {"Failover, s": cluster.time_failover()}


def print_table(names: list[str], rounds: list[list[Result]]) -> None:
    """Prints the medians as a Markdown table. Each round has a result of Apus and a result of etcd."""
    print_row(f"Median of {len(rounds)} rounds", [*names, "Ratio (range)"])
    print("|---|---:|---:|---|")
    for title in rounds[0][0]:
        ours = [apus[title] for apus, _ in rounds]
        theirs = [etcd[title] for _, etcd in rounds]
        cells = [f"{value:,.{0 if value >= 100 else 2}f}" for value in (median(ours), median(theirs))]
        # A file system without a block device reports no disk writes.
        print_row(title, [*cells, describe_ratios(ours, theirs) if all(theirs) else ""])


def main(systems: list[System], round_count: int) -> None:
    rounds: list[list[Result]] = []
    for number in range(round_count):
        print(f"Round {number + 1} of {round_count}", file=sys.stderr, flush=True)
        rounds.append([measure(system) for system in systems])
    print_table([system.name for system in systems], rounds)


if __name__ == "__main__":
    main([Apus(Path(sys.argv[1])), Etcd(Path(sys.argv[2]))], int(sys.argv[3]))
