#!/usr/bin/env python3
"""Creates, finishes and expires runs on three nodes, kills nodes, and checks that disk and memory level off.

Node 1 is never killed, because a restart would hide a memory leak. The test fails unless:

- disk and memory use in the last third of the time are at the level of the middle third;
- sampled runs have the right outcome, and none is deleted before its retention period has passed;
- after the load, exactly the kept runs remain.
"""

import argparse
import http.client
import json
import os
import random
import secrets
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

TOKEN = secrets.token_hex(32)
MIB = 1 << 20
# The shortest period in Examples/Actors/Load/Soak.swift.
RETENTION_SECONDS = 20
PATIENCE_SECONDS = 180
OUTCOMES = ["completed"] * 7 + ["failed", "cancelled", "waiting"]
# Prime numbers, so that each selection includes all outcomes.
KEPT_EVERY, VERIFIED_EVERY, ARCHIVE_EVERY = 499, 7, 41
JOURNAL_LOG_BYTES = 18 * MIB
# A level may exceed the previous one by this factor plus a constant.
GROWTH_FACTOR = 1.1
DISK_SLACK, MEMORY_SLACK = 4 * MIB, 8 * MIB


class Failure(Exception):
    """An expectation was not met."""


def wait_for(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise Failure(f"timed out waiting for {what}")
        time.sleep(0.5)


def free_ports() -> Iterator[int]:
    """Yields ports below the ephemeral range, so that no connection takes one while its node is down."""
    for port in range(random.randrange(20_000, 30_000), 32_000):
        try:
            socket.create_server(("127.0.0.1", port)).close()
        except OSError:
            continue
        yield port


class Node:
    """One data directory and the process that serves it."""

    def __init__(self, programs: Path, directory: Path, ports: Iterator[int]) -> None:
        self.programs, self.directory = programs, directory
        self.port, self.mesh_port = next(ports), next(ports)
        self.url = f"http://127.0.0.1:{self.port}"
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("APUS_")}
        self.environment.update(APUS_OPERATOR_TOKEN=TOKEN, APUS_ACCESS_TOKEN=TOKEN)
        self.process: subprocess.Popen[bytes] | None = None

    def start(self, *options: str) -> None:
        # The default journal would take most of the test to reach its final size.
        self.launch("--mesh", f"127.0.0.1:{self.mesh_port}", "--journal-mib", "4", *options)

    def launch(self, *options: str) -> None:
        """Starts the process, which is a single node unless the options include `--mesh`."""
        command = [str(self.programs / "example-node"), "--data", str(self.directory)]
        command += ["--listen", f"127.0.0.1:{self.port}", "--shards", "2", *options]
        with self.directory.with_suffix(".log").open("ab") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log, env=self.environment)

    def kill(self) -> None:
        if process := self.process:
            self.process = None
            process.kill()
            process.wait()

    def stop(self) -> None:
        if process := self.process:
            process.terminate()
            process.wait(PATIENCE_SECONDS)
            self.process = None

    def require_running(self) -> None:
        if self.process and self.process.poll() is not None:
            raise Failure(f"{self.directory.name} exited with status {self.process.returncode}")

    def request(self, method: str, path: str, body: object = None) -> tuple[int, Any]:
        """Returns the status and the JSON response. The status is 0 if there was no response."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=30)
        try:
            text = None if body is None else json.dumps(body)
            connection.request(method, path, text, {"Authorization": f"Bearer {TOKEN}"})
            response = connection.getresponse()
            return response.status, json.loads(response.read() or "null")
        except (OSError, http.client.HTTPException):
            return 0, None
        finally:
            connection.close()

    def is_replicated(self) -> bool:
        status, cluster = self.request("GET", "/cluster")
        if status != 200 or cluster.get("nodesUp") != 3 or len(cluster.get("voters", [])) != 3:
            return False
        return not any(cluster.get(f"partitions{name}") for name in ("AtRisk", "WithoutOwner", "Offline"))

    def apus(self, *arguments: str) -> None:
        command = [str(self.programs / "apus"), *arguments, "--node", self.url]
        result = subprocess.run(command, capture_output=True, text=True, env=self.environment, check=False)
        if result.returncode != 0:
            raise Failure(f"apus {' '.join(arguments)} failed: {result.stderr}")

    def disk_bytes(self) -> int:
        total = 0
        for path in self.directory.rglob("*"):
            with suppress(FileNotFoundError):
                size = path.stat().st_size
                # The journal's write-ahead log takes minutes to reach its fixed size, so it counts as full.
                total += max(size, JOURNAL_LOG_BYTES) if path.name == "journal.db-wal" else size
        return total

    def memory_bytes(self) -> int:
        if not self.process:
            return 0
        command = ["ps", "-o", "rss=", "-p", str(self.process.pid)]
        return int(subprocess.run(command, capture_output=True, text=True, check=False).stdout or 0) * 1024


@dataclass
class Sample:
    seconds: float
    disk: list[int]
    memory: list[int]


class Soak:
    def __init__(self, options: argparse.Namespace, directory: Path) -> None:
        self.options = options
        ports = free_ports()
        self.nodes = [Node(options.programs, directory / f"node{number}", ports) for number in (1, 2, 3)]
        self.samples: list[Sample] = []
        self.created = self.kills = 0
        self.stopping = threading.Event()

    def bootstrap(self) -> None:
        first = self.nodes[0]
        for node in self.nodes:
            node.start()
        wait_for("the nodes to listen", lambda: all(n.request("GET", "/cluster")[0] for n in self.nodes))
        first.apus("cluster", "init", "--partitions", "16", "--nodes", "3")
        for node in self.nodes[1:]:
            token = str(node.directory.with_suffix(".token"))
            first.apus("cluster", "token", "--file", token)
            node.apus("cluster", "join", first.url, "--token-file", token)
        wait_for("three replicas", first.is_replicated)

    def request(self, method: str, path: str, body: object = None) -> tuple[int, Any]:
        """Repeats a request on random nodes until one responds with anything but a temporary error."""
        deadline = time.monotonic() + PATIENCE_SECONDS
        while True:
            status, response = random.choice(self.nodes).request(method, path, body)
            if status not in (0, 429, 503, 504):
                return status, response
            if time.monotonic() > deadline or self.stopping.wait(0.25):
                raise Failure(f"{method} {path} was not served: {status} {response}")

    def create(self, path: str, body: object = None) -> None:
        status, response = self.request("PUT", path, body)
        if status not in (200, 201):
            raise Failure(f"cannot create {path}: {status} {response}")

    def run_one(self, number: int) -> None:
        path, outcome = f"/actors/soakRun/{number}", OUTCOMES[number % len(OUTCOMES)]
        earliest_expiry = time.monotonic() + RETENTION_SECONDS
        ending = "waiting" if outcome == "cancelled" else outcome
        self.create(path, {"outcome": ending, "isKept": number % KEPT_EVERY == 0})
        if outcome == "cancelled":
            self.request("POST", f"{path}/cancel", {})
        if number % ARCHIVE_EVERY == 0:
            self.create(f"/actors/soakArchive/{number}")

        def has_outcome() -> bool:
            status, actor = self.request("GET", path)
            if status == 404 and time.monotonic() < earliest_expiry:
                raise Failure(f"{path} was lost, or deleted before its retention period had passed")
            return status == 404 or status == 200 and actor["run"]["status"] == outcome

        if number % VERIFIED_EVERY == 0:
            time.sleep(1.5)
            wait_for(f"{path} to be {outcome}", has_outcome)

    def kill_periodically(self, end: float) -> None:
        while not self.stopping.wait(self.options.kill_seconds) and time.monotonic() < end:
            node = self.nodes[1 + self.kills % 2]
            node.kill()
            self.kills += 1
            if self.stopping.wait(random.uniform(1, 8)):
                return
            node.start()
            wait_for("three replicas", lambda: self.stopping.is_set() or self.nodes[0].is_replicated())

    def measure(self, seconds: float) -> None:
        for node in self.nodes:
            node.require_running()
        sample = Sample(seconds, [n.disk_bytes() for n in self.nodes], [n.memory_bytes() for n in self.nodes])
        self.samples.append(sample)
        if len(self.samples) % 15 == 1:
            print(
                f"{seconds / 60:5.1f} min  {self.created:7} runs  {self.kills:3} kills  "
                f"disk {[size // MIB for size in sample.disk]} MiB  "
                f"memory {[size // MIB for size in sample.memory]} MiB",
                flush=True,
            )

    def load(self) -> None:
        start = time.monotonic()
        end = start + self.options.minutes * 60
        with ThreadPoolExecutor(34) as pool:
            try:
                killer = pool.submit(self.kill_periodically, end)
                pending: list[Future[None]] = []
                while (now := time.monotonic()) < end:
                    if now - start >= 2 * len(self.samples):
                        self.measure(now - start)
                    for future in [future for future in pending if future.done()]:
                        future.result()
                        pending.remove(future)
                    if killer.done():
                        killer.result()
                    if len(pending) < 32:
                        pending.append(pool.submit(self.run_one, self.created))
                        self.created += 1
                    time.sleep(1 / self.options.rate)
                for future in pending:
                    future.result()
            finally:
                self.stopping.set()
        self.stopping.clear()
        for node in self.nodes:
            if not node.process:
                node.start()

    def keys(self, kind: str) -> set[int] | None:
        """Returns the keys of all actors of a kind, or None if there are more than one page of them."""
        status, page = self.request("GET", f"/actors?kind={kind}&fields=run&limit=1000")
        if status != 200:
            raise Failure(f"cannot list {kind}: {status} {page}")
        return None if page.get("more") else {int(actor["key"][0]) for actor in page["actors"]}

    def verify_expiry(self) -> None:
        kept = set(range(0, self.created, KEPT_EVERY))

        def has_expired() -> bool:
            time.sleep(2)
            runs = self.keys("soakRun")
            if runs is not None and not kept <= runs:
                raise Failure(f"kept runs were deleted: {sorted(kept - runs)}")
            return runs == kept and self.keys("soakArchive") == set()

        wait_for("all actors to expire", has_expired)
        print(f"{self.created} runs and {self.kills} kills; only the {len(kept)} kept runs remain")

    def verify_level(self, name: str, value: Callable[[Sample], int], slack: int) -> bool:
        third = self.options.minutes * 20
        middle, last = (
            statistics.median(
                value(s) for s in self.samples if index * third <= s.seconds < (index + 1) * third
            )
            for index in (1, 2)
        )
        is_level = last <= middle * GROWTH_FACTOR + slack
        print(
            f"{name}: {middle / MIB:.1f} MiB, then {last / MIB:.1f} MiB: {'level' if is_level else 'GROWING'}"
        )
        return is_level

    def run(self) -> None:
        self.bootstrap()
        self.load()
        self.verify_expiry()
        levels = [
            self.verify_level("largest data directory", lambda sample: max(sample.disk), DISK_SLACK),
            self.verify_level("memory of node 1", lambda sample: sample.memory[0], MEMORY_SLACK),
            self.verify_level("memory of nodes 2 and 3", lambda sample: max(sample.memory[1:]), MEMORY_SLACK),
        ]
        if not all(levels):
            raise Failure("disk or memory use did not level off")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("programs", type=Path, help="a directory with the programs example-node and apus")
    parser.add_argument("--minutes", type=float, default=30, help="the duration of the load (default: 30)")
    parser.add_argument("--rate", type=float, default=10, help="new runs per second (default: 10)")
    parser.add_argument("--kill-seconds", type=float, default=45, help="time between kills (default: 45)")
    options = parser.parse_args()
    if options.minutes < 1 or options.rate < 1 or options.kill_seconds <= 0:
        parser.error("--minutes and --rate must be at least 1, and --kill-seconds must be positive")
    for name in ("example-node", "apus"):
        if not (options.programs / name).is_file():
            parser.error(f"{options.programs} does not contain the program {name}")
    options.programs = options.programs.resolve()
    directory = Path(tempfile.mkdtemp(prefix="apus-soak-"))
    soak = Soak(options, directory)
    try:
        soak.run()
    except Failure as failure:
        print(f"FAILED: {failure}\nThe data and the logs are in {directory}", file=sys.stderr)
        return 1
    finally:
        for node in soak.nodes:
            node.kill()
    shutil.rmtree(directory)
    print("passed")
    return 0


if __name__ == "__main__":
    sys.exit(main())
