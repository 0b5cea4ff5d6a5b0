"""Resizes a real cluster under a verifying load, and reports what each change costs.

`scale` starts this program in the clients' network namespace. The exit code is 0 on success, 1 if
acknowledged data was lost or duplicated, and 75 if the cluster did not converge or a load was inconclusive.
"""

import argparse
import json
import os
import re
import signal
import statistics
import subprocess
import sys
import threading
import time
import urllib.request
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import pairwise
from math import ceil, floor
from pathlib import Path
from typing import Any

FOLDER = Path(os.environ["CHAOS_DIR"])
SMALL = [1, 2, 3]
LARGE = list(range(1, 13))
ADDED = LARGE[len(SMALL) :]
CALLS_PER_SECOND = int(os.environ.get("CHAOS_RATE", "100"))
COUNTERS_PER_PHASE = int(os.environ.get("CHAOS_ACTORS", "1000"))
COUNTERS_AT_START = 5 * COUNTERS_PER_PHASE
# The planner leaves a node alone while its load is within this fraction of its fair share.
TOLERANCE = 0.15
TIMEOUT_SECONDS = int(os.environ.get("CHAOS_RECOVERY_S", "180"))
# Creating and removing a replica takes several plans, so that polling at this interval detects it.
POLL_SECONDS = 0.2
IDLE_INTERVALS = 5
IDLE_INTERVAL_SECONDS = 2

Document = dict[str, Any]


class Failure(Exception):
    """Ends the scenario with an exit code."""

    def __init__(self, message: str, code: int = 75) -> None:
        super().__init__(message)
        self.code = code


def say(message: str) -> None:
    print(f"chaos: {time.strftime('%T')} {message}", file=sys.stderr, flush=True)


def run(*command: str) -> str:
    result = subprocess.run(command, capture_output=True, text=True, stdin=subprocess.DEVNULL)
    if result.returncode != 0:
        raise Failure(f"{' '.join(command)} exited with {result.returncode}: {result.stdout}{result.stderr}")
    return result.stdout


def for_nodes(function: str, nodes: Iterable[int]) -> list[str]:
    """Calls a function of lib/processes.sh for each node, and returns the output lines."""
    script = f'set -e; source "$0"; for node; do {function} "$node"; done'
    library = Path(__file__).parent / "lib/trial.sh"
    return run("bash", "-c", script, str(library), *(f"node{node}" for node in nodes)).splitlines()


URLS = dict(zip(LARGE, for_nodes("node_url", LARGE), strict=True))
ZONES = dict(zip(LARGE, for_nodes("node_zone", LARGE), strict=True))


def apus_cluster(node: int, *arguments: str) -> str:
    return run("apus", "cluster", *arguments, "--node", URLS[node])


def request(node: int, path: str, body: bytes | None = None) -> bytes:
    headers = {"Authorization": f"Bearer {os.environ['APUS_ACCESS_TOKEN']}"}
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(urllib.request.Request(URLS[node] + path, body, headers), timeout=15) as response:
        return bytes(response.read())


def wait_for(goal: str, problem: Callable[[], str | None], stable_seconds: float = 0) -> float:
    """Waits until `problem` has returned None for `stable_seconds`, and returns the start of that period."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    since = None
    while True:
        try:
            found = problem()
        except (OSError, Failure) as error:
            found = str(error)
        now = time.monotonic()
        since = None if found else since or now
        if since and now - since >= stable_seconds:
            return since
        if found and now > deadline:
            raise Failure(f"waited {TIMEOUT_SECONDS} s for {goal}: {found}")
        time.sleep(POLL_SECONDS)


def wait_for_path(node: int, path: str) -> None:
    def problem() -> None:
        request(node, path)

    wait_for(f"{path} of node {node}", problem)


# MARK: The partition map


@dataclass(frozen=True)
class PartitionMap:
    summary: Document
    partitions: list[Document]
    up: list[int]

    def replicas(self) -> set[tuple[int, int]]:
        return {(p["partition"], node) for p in self.partitions for node in p["inSync"] + p["learners"]}

    def replica_counts(self) -> Counter[int]:
        return Counter(node for _, node in self.replicas())

    def owner_counts(self) -> Counter[int]:
        return Counter(partition.get("owner", 0) for partition in self.partitions)

    def outage(self, nodes: list[int]) -> str | None:
        """Describes a partition that cannot commit while only `nodes` run."""
        for partition in self.partitions:
            if partition.get("owner") not in nodes or not set(partition["inSync"]) <= set(nodes):
                return f"a partition depends on a lost node: {partition}"
        return None

    def risk(self) -> str | None:
        return next((f"a partition is at risk: {p}" for p in self.partitions if p["state"] != "ok"), None)

    def imbalance(self, nodes: list[int]) -> str | None:
        """Describes why the cluster has not converged on `nodes`."""
        if self.up != nodes:
            return f"the nodes {self.up} are up"
        if "slowNodes" in self.summary:
            return f"the nodes {self.summary['slowNodes']} are slow; the machine may be overloaded"
        zone_count = len({ZONES[node] for node in nodes})
        for partition in self.partitions:
            targets = partition["targets"]
            is_moving = partition["learners"] or sorted(targets) != sorted(partition["inSync"])
            if is_moving or partition["state"] != "ok" or partition.get("owner") != targets[0]:
                return f"a partition is moving: {partition}"
            if len({ZONES[node] for node in targets}) < min(len(targets), zone_count):
                return f"two replicas share a zone: {partition}"
        for name, counts in [("replicas", self.replica_counts()), ("owners", self.owner_counts())]:
            share = counts.total() / len(nodes)
            allowed = range(floor(share * (1 - TOLERANCE)), ceil(share * (1 + TOLERANCE)) + 1)
            if any(counts[node] not in allowed for node in nodes):
                return f"the {name} are uneven: {sorted(counts.items())}"
        voters = self.summary["voters"]
        largest_zone = max(Counter(ZONES[voter] for voter in voters).values())
        is_spread = largest_zone <= ceil(len(voters) / zone_count)
        if len(voters) != (5 if self.summary["nodes"] >= 10 else 3) or not is_spread or {*voters} - {*nodes}:
            return f"the voters are {voters}"
        return None


class MapWatcher:
    """Follows the partition map at one node, and counts the replicas that the cluster creates."""

    def __init__(self) -> None:
        self.node = 1
        self.created = 0
        self.lock = threading.Lock()
        self.map = self.fetch(json.loads(request(self.node, "/cluster")))

    def fetch(self, summary: Document) -> PartitionMap:
        nodes = json.loads(request(self.node, "/cluster/nodes"))["nodes"]
        partitions = json.loads(request(self.node, "/cluster/partitions"))["partitions"]
        return PartitionMap(summary, partitions, [node["node"] for node in nodes if node["state"] == "up"])

    def poll(self) -> PartitionMap:
        with self.lock:
            summary = json.loads(request(self.node, "/cluster"))
            # After `node` changes, the new node's map can be older than the last one.
            if summary["mapVersion"] > self.map.summary["mapVersion"]:
                previous, self.map = self.map, self.fetch(summary)
                self.created += len(self.map.replicas() - previous.replicas())
            return self.map

    @contextmanager
    def following(self) -> Iterator[None]:
        done = threading.Event()

        def follow() -> None:
            while not done.wait(POLL_SECONDS):
                try:
                    self.poll()
                except OSError as error:
                    say(f"cannot read the partition map: {error}")

        thread = threading.Thread(target=follow)
        thread.start()
        try:
            yield
        finally:
            done.set()
            thread.join()


# MARK: Idle cost


def process_id(node: int) -> int:
    return int((FOLDER / f"node{node}/pid").read_text())


def idle_counters(node: int) -> list[float]:
    """Returns the time, the node's CPU seconds, and the segments and bytes of its mesh connections."""
    namespace = f"{os.environ['CHAOS_NAME']}-node{node}"
    sockets = run("ss", "-N", namespace, "-Htin", "sport = :7430 or dport = :7430")
    segments = sum(map(int, re.findall(r"data_segs_(?:in|out):(\d+)", sockets)))
    traffic = sum(map(int, re.findall(r"bytes_(?:sent|received):(\d+)", sockets)))
    # The process's CPU clock, as clock_getcpuclockid(3) computes it. /proc counts only whole ticks.
    cpu_seconds = time.clock_gettime(~process_id(node) << 3 | 2)
    return [time.monotonic(), cpu_seconds, segments, traffic]


def resident_megabytes(node: int) -> float:
    pages = int(Path(f"/proc/{process_id(node)}/statm").read_text().split()[1])
    return pages * os.sysconf("SC_PAGE_SIZE") / 1e6


# MARK: The scenario


@dataclass
class Scenario:
    seed: int
    settle_seconds: float
    watcher: MapWatcher = field(default_factory=MapWatcher)
    loads: list[Document] = field(default_factory=list)
    phase_rows: list[str] = field(default_factory=list)
    idle_rows: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    lost_nodes: list[int] = field(default_factory=list)

    @contextmanager
    def load(self, *options: str) -> Iterator[subprocess.Popen[bytes]]:
        """Runs `apus-load`, and appends its results to `loads` when it has verified its actors."""
        nodes = [word for node in SMALL for word in ("--node", URLS[node])]
        seed = str(self.seed + len(self.loads))
        command = ["apus-load", "--json", *nodes, "--seed", seed, *options]
        # Calls with idempotency keys use plain HTTP, and would wait for a lost node instead of being routed.
        command += ["--keyed", "0", "--patience", str(TIMEOUT_SECONDS)]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
            try:
                yield process
                output = process.communicate()[0].decode()
            finally:
                process.kill()
        if process.returncode != 0:
            raise Failure(f"the load failed: {output}", 1 if process.returncode == 1 else 75)
        self.loads.append(json.loads(output))
        if self.loads[-1]["errors"] + self.loads[-1]["unknown"] > 0:
            raise Failure(f"calls failed: {output}")

    def phase(self, title: str, nodes: list[int], change: Callable[[], None]) -> None:
        """Performs `change` under load, and waits until the cluster is balanced on `nodes`."""
        say(title)
        before, created = self.watcher.poll(), self.watcher.created
        options = f"--seconds 86400 --rate {CALLS_PER_SECOND} --actors {COUNTERS_PER_PHASE}".split()
        # Many concurrent calls keep the load running while some partitions are unavailable.
        options += ["--in-flight", str(min(CALLS_PER_SECOND, 1000))]
        with self.load(*options) as load, self.watcher.following():
            time.sleep(1)
            start = time.monotonic()
            change()
            seconds = wait_for("balance", lambda: self.watcher.map.imbalance(nodes), 1.5) - start
            load.send_signal(signal.SIGINT)
        after, results = self.watcher.map, self.loads[-1]
        # No plan can reach the new distribution with fewer copies than the nodes have gained.
        minimum = (after.replica_counts() - before.replica_counts()).total()
        replicas = after.replica_counts().values()
        self.phase_rows.append(
            f"| {title} | {seconds:.0f} s | {self.watcher.created - created} / {minimum} "
            f"| {min(replicas)} to {max(replicas)} | {results['acknowledged']:,} "
            f"| {results['latencyMicrosMax'] / 1e6:.2f} s |"
        )
        say(self.phase_rows[-1])

    def measure_idle(self, nodes: list[int]) -> None:
        say(f"measuring {len(nodes)} idle nodes")
        time.sleep(self.settle_seconds)
        samples = [[idle_counters(node) for node in nodes]]
        for _ in range(IDLE_INTERVALS):
            time.sleep(IDLE_INTERVAL_SECONDS)
            samples.append([idle_counters(node) for node in nodes])
        summary = json.loads(request(1, "/cluster"))
        roles: dict[str, list[list[float]]] = {"Leader": [], "Other voters": [], "Other nodes": []}
        for node, series in zip(nodes, zip(*samples, strict=True), strict=True):
            # The median excludes delayed work from the load, such as checkpoints and hibernation.
            cpu, segments, traffic = (
                statistics.median((new[i] - old[i]) / (new[0] - old[0]) for old, new in pairwise(series))
                for i in (1, 2, 3)
            )
            role = "Other voters" if node in summary["voters"] else "Other nodes"
            row = [cpu * 100, resident_megabytes(node), segments, traffic / 1000]
            roles["Leader" if node == summary["leader"] else role].append(row)
        for role, rows in roles.items():
            if rows:
                cpu, memory, segments, traffic = map(statistics.mean, zip(*rows, strict=True))
                self.idle_rows.append(
                    f"| {len(nodes)} | {role} | {cpu:.1f}% | {memory:.0f} MB | {segments:.0f} "
                    f"| {traffic:.1f} KB/s |"
                )
                say(self.idle_rows[-1])

    def grow(self) -> None:
        for_nodes("node_start", ADDED)
        token = str(FOLDER / "join.token")
        apus_cluster(1, "token", "--uses", str(len(ADDED)), "--file", token)
        for node in ADDED:
            wait_for_path(node, "/cluster")
            joined = json.loads(apus_cluster(node, "join", URLS[1], "--token-file", token, "--json"))
            if joined["node"] != node:
                raise Failure(f"node{node} joined with the ID {joined['node']}")

    def lose_zone(self) -> None:
        survivors = [node for node in LARGE if node not in self.lost_nodes]
        self.watcher.node = survivors[0]
        start = time.monotonic()
        # Unplugging first hides the kill, so the survivors see only silence, as after a power failure.
        for_nodes("node_unplug", self.lost_nodes)
        for_nodes("node_kill", self.lost_nodes)
        failover = wait_for("the failover", lambda: self.watcher.map.outage(survivors)) - start
        rebuild = wait_for("new replicas", lambda: self.watcher.map.risk()) - start
        self.notes.append(
            f"After the loss of the leader's zone, every partition had failed over in {failover:.1f} s, "
            f"and had all its replicas again in {rebuild:.0f} s."
        )
        say(self.notes[-1])

    def restore_zone(self) -> None:
        for_nodes("node_replug", self.lost_nodes)
        for_nodes("node_start", self.lost_nodes)

    def restart_all(self) -> None:
        start = time.monotonic()
        # A node that failed recently waits twice as long for its partitions, so those nodes go first.
        for node in sorted(LARGE, key=lambda node: node not in self.lost_nodes):
            with self.watcher.lock:
                self.watcher.node = 2 if node == 1 else 1
            apus_cluster(node, "ok-to-stop")
            for_nodes("node_stop", [node])
            for_nodes("node_start", [node])
            wait_for_path(node, "/readyz")
        self.notes.append(f"The twelve restarts took {time.monotonic() - start:.0f} s.")
        say(self.notes[-1])

    def shrink(self) -> None:
        self.watcher.node = 1
        for node in ADDED:
            apus_cluster(1, "drain", str(node), "--no-wait")
        for node in ADDED:
            apus_cluster(1, "drain", str(node), "--timeout", str(TIMEOUT_SECONDS))
            for_nodes("node_stop", [node])
            apus_cluster(1, "leave", str(node))

    def verify_again(self) -> None:
        """Reads every load's counters again, because each load verified them only after its own phase."""

        def count(key: str) -> int:
            response = request(1, f"/actors/counter/{key}/actions/getState", b"")
            return int(json.loads(response)["output"]["count"])

        with ThreadPoolExecutor(8) as pool:
            for load in self.loads:
                total = sum(pool.map(count, (f"{load['name']}/{number}" for number in range(load["actors"]))))
                if total != load["totalFound"]:
                    raise Failure(f"{load['name']} stored {load['totalFound']}, but {total} remain", 1)

    def play(self, only_grow: bool) -> None:
        with self.load("--actors", str(COUNTERS_AT_START), "--operations", str(COUNTERS_AT_START)):
            say("creating actors")
        self.measure_idle(SMALL)
        self.phase("Grow from 3 to 12 nodes", LARGE, self.grow)
        self.measure_idle(LARGE)
        if not only_grow:
            zone = ZONES[json.loads(request(1, "/cluster"))["leader"]]
            self.lost_nodes = [node for node in LARGE if ZONES[node] == zone]
            self.phase("Lose a zone", [node for node in LARGE if ZONES[node] != zone], self.lose_zone)
            self.phase("Restart the zone", LARGE, self.restore_zone)
            self.phase("Restart each node", LARGE, self.restart_all)
            self.phase("Shrink to 3 nodes", SMALL, self.shrink)
        self.verify_again()

    def report(self, verdict: str) -> str:
        lines = [
            f"**{verdict}**",
            "",
            "| Change | Balanced after | Copies / minimum | Replicas per node | Calls | Longest call |",
            "|---|---:|---:|---:|---:|---:|",
            *self.phase_rows,
            "",
            *self.notes,
            "",
            "| Nodes | Idle node | CPU, of one core | Memory | Mesh packets/s | Mesh traffic |",
            "|---:|---|---:|---:|---:|---:|",
            *self.idle_rows,
            "",
            f"Seed {self.seed}, {len(self.watcher.map.partitions)} partitions, {os.cpu_count()} cores, "
            f"load average {os.getloadavg()[1]:.1f}.",
        ]
        return "\n".join(lines) + "\n"


def main() -> int:
    parser = argparse.ArgumentParser(prog="scale", description=__doc__)
    parser.add_argument("--seed", type=int, default=1, help="the seed of the load")
    parser.add_argument("--report", type=Path, help="also write the report to this file")
    parser.add_argument(
        "--settle-seconds", type=float, default=3, help="the wait before measuring idle nodes"
    )
    parser.add_argument("--only-grow", action="store_true", help="stop after measuring twelve idle nodes")
    options = parser.parse_args()
    # Unwind on SIGTERM too, so that the load ends with this program.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    scenario = Scenario(options.seed, options.settle_seconds)
    try:
        scenario.play(options.only_grow)
        verdict, code = "No call failed, no write was lost or duplicated, and the cluster converged.", 0
    except (Failure, OSError) as error:
        verdict, code = f"FAILED: {error}", error.code if isinstance(error, Failure) else 75
    report = scenario.report(verdict)
    print(report, end="")
    if options.report:
        options.report.write_text(report)
    return code


if __name__ == "__main__":
    sys.exit(main())
