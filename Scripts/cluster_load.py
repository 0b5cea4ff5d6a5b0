"""Local nodes, and a load on them that verifies its own effects."""

from __future__ import annotations

import collections
import contextlib
import functools
import http.client
import json
import os
import re
import signal
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

VERSIONS_FILE: Path = Path(__file__).parent.parent / "Sources/Base/ApusBase/Identifiers/FormatVersion.swift"
# The newest format version of this tree.
CURRENT_VERSION: int = int(re.findall(r"let current = v(\d+)", VERSIONS_FILE.read_text())[0])
PARTITIONS: int = 16
# The actors of each workload; enough that every node owns some of them.
ACTORS: int = 12
PORTS: Iterator[int] = iter(range(20_000 + os.getpid() % 100 * 100, 32_000))
TOKEN: str = os.urandom(32).hex()


class Failure(Exception):
    """A guarantee was violated."""


def require(condition: object, message: str) -> None:
    if not condition:
        raise Failure(message)


def wait_for(what: str, condition: Callable[[], object], seconds: float = 240) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        require(time.monotonic() < deadline, f"timed out waiting for {what}")
        time.sleep(0.25)


def free_port() -> int:
    """Returns a port below the ephemeral range, so that no connection takes it while its node restarts."""
    for port in PORTS:
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)):
            return port
    raise Failure("no free port")


class Node:
    """One data directory and the process that serves it."""

    def __init__(self, directory: Path, environment: dict[str, str], is_member: bool = True) -> None:
        self.directory, self.environment = directory, environment
        self.is_member: bool = is_member
        self.fixture: str | None = None
        self.port, self.mesh_port = free_port(), free_port()
        self.url = f"http://127.0.0.1:{self.port}"
        self.log = directory.with_suffix(".log")
        self.process: subprocess.Popen[bytes] | None = None

    def launch(self, programs: Path, *flags: str) -> subprocess.Popen[bytes]:
        command = [f"{programs}/{self.fixture or 'example-node'}", "--data", str(self.directory)]
        command += ["--listen", f"127.0.0.1:{self.port}", *flags]
        if self.is_member:
            command += ["--mesh", f"127.0.0.1:{self.mesh_port}"]
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log, env=self.environment)
        return self.process

    def start(self, programs: Path, *flags: str) -> None:
        self.launch(programs, *flags)
        wait_for(f"{self.directory.name} to listen", lambda: self.require_running() and self.get("/cluster"))

    def require_running(self) -> bool:
        if self.process is None or self.process.poll() is not None:
            raise Failure(f"{self.directory.name} exited: {self.log.read_text(errors='replace')[-400:]}")
        return True

    def stop(self, how: signal.Signals = signal.SIGTERM) -> None:
        if self.process:
            self.process.send_signal(how)
            # A graceful stop waits up to two minutes for actions that have made a change.
            self.process.wait(240)

    def request(self, method: str, path: str, body: object = None, key: str | None = None) -> tuple[int, Any]:
        """Returns the status and the JSON response; the status is 0 if there was no response."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=15)
        token = self.environment["APUS_ACCESS_TOKEN"]
        headers = {"Authorization": f"Bearer {token}", **({"Idempotency-Key": key} if key else {})}
        try:
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            return response.status, json.loads(response.read() or "null")
        except (OSError, http.client.HTTPException):
            return 0, None
        finally:
            connection.close()

    def get(self, path: str) -> dict[str, Any]:
        status, document = self.request("GET", path)
        return dict(document) if status == 200 else {}

    def apus(self, programs: Path, *arguments: object, succeeds: bool = True) -> str:
        command = [f"{programs}/apus", *map(str, arguments), "--node", self.url]
        result = subprocess.run(
            command,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            env=self.environment,
            timeout=240,
        )
        output = result.stdout + result.stderr
        require(
            (result.returncode == 0) == succeeds, f"{' '.join(command)} exited {result.returncode}: {output}"
        )
        return output


@dataclass
class Workload:
    """Requests that use one feature, and the check that each of them took effect exactly once."""

    name: str
    # Returns the path and the body of a request, given the actor's number and the request's number.
    request: Callable[[int, int], tuple[str, object]]
    # Returns whether an actor shows the effects of exactly this many requests.
    has_effects: Callable[[Node, int, int], bool]
    method: str = "POST"
    issued: int = 0
    acknowledged: int = 0
    pending: collections.deque[int] = field(default_factory=collections.deque)


def state(node: Node, actor: str) -> dict[str, Any]:
    return dict(node.get(f"/actors/{actor}").get("state") or {})


def output(node: Node, actor: str, query: str) -> Any:
    status, response = node.request("POST", f"/actors/{actor}/actions/{query}")
    return response["output"] if status == 200 else None


def workloads() -> list[Workload]:
    def has_entries(node: Node, actor: str, count: int) -> bool:
        return bool(
            output(node, actor, "ledger") == {"entries": count, "sum": count}
            and state(node, actor).get("balance") == 100 + count
        )

    def each(actor: int, count: int) -> range:
        return range(actor, count * ACTORS, ACTORS)

    def is_indexed(node: Node, actor: int, count: int) -> bool:
        query = f"kind=order&attr.customer=c{actor}&attr.status=awaitingApproval"
        return node.get(f"/actors/count?{query}").get("count") == count

    def follows_retention(node: Node, number: int) -> bool:
        status, found = node.request("GET", f"/actors/soakRun/e{number}")
        return status == 404 if number % 2 else status == 200 and found["run"]["status"] == "completed"

    return [
        Workload(
            "actions",
            lambda a, n: (f"counter/a{a}/actions/increment", 1),
            lambda node, a, count: state(node, f"counter/a{a}").get("count") == count,
        ),
        Workload(
            "queues",
            lambda a, n: (f"counter/q{a}/queues/requests", {"body": {"delta": 1}}),
            lambda node, a, count: state(node, f"counter/q{a}").get("count") == count,
        ),
        Workload(
            "timers and steps",
            lambda a, n: (f"verifyAlarm/t{n}", {"delayMillis": 3000, "rings": True}),
            lambda node, a, count: all(
                len(state(node, f"verifyAlarm/t{n}").get("firedAt", [])) == 1 for n in each(a, count)
            ),
            method="PUT",
        ),
        Workload(
            "SQL in actions",
            lambda a, n: (f"verifyAccount/d/{a}/actions/deposit", {"transfer": n, "amount": 1}),
            lambda node, a, count: has_entries(node, f"verifyAccount/d/{a}", count),
        ),
        Workload(
            "SQL in workflows and large states",
            lambda a, n: (f"agent/g{a}/queues/prompts", {"body": {"content": f"{n} " + "x" * 200}}),
            lambda node, a, count: len(output(node, f"agent/g{a}", "history") or []) == 2 * count,
        ),
        Workload(
            "messages between actors",
            lambda a, n: (
                f"verifyAccount/m{a}/{n + 1}/actions/transfer",
                {"transfer": n, "to": 0, "amount": 1},
            ),
            lambda node, a, count: has_entries(node, f"verifyAccount/m{a}/0", count),
        ),
        Workload(
            "run management",
            lambda a, n: (f"counter/a{a}/{'resume' if n // ACTORS % 2 else 'pause'}", {}),
            lambda node, a, count: bool(node.get(f"/actors/counter/a{a}/history").get("steering")),
        ),
        Workload(
            "schedules and child runs",
            lambda a, n: (f"verifyReminder/r{a}/actions/remind", n),
            lambda node, a, count: (
                state(node, f"verifyReminder/r{a}").get("hasChildEnded") is True
                and sorted(state(node, f"verifyReminder/r{a}").get("fired", [])) == list(each(a, count))
            ),
        ),
        Workload(
            "search attributes",
            lambda a, n: (f"order/s{n}", {"customer": f"c{a}"}),
            is_indexed,
            method="PUT",
        ),
        Workload(
            "retention",
            lambda a, n: (f"soakRun/e{n}", {"outcome": "completed", "isKept": n % 2 == 0}),
            lambda node, a, count: all(follows_retention(node, n) for n in each(a, count)),
            method="PUT",
        ),
    ]


class Load:
    """Sends each workload's requests to changing nodes, and repeats each until it is acknowledged."""

    def __init__(self, nodes: list[Node]) -> None:
        self.nodes: list[Node] = nodes
        self.workloads = workloads()
        self.errors: list[str] = []
        self.rejections: collections.Counter[str] = collections.Counter()
        self.is_issuing = self.is_running = True
        # Management commands do not create their actors.
        wait_for(
            "the counters to exist",
            lambda: all(
                200 <= nodes[0].request("PUT", f"/actors/counter/a{a}", None, f"create-{a}")[0] < 300
                for a in range(ACTORS)
            ),
        )
        self.threads = [threading.Thread(target=self.run, args=(w,), daemon=True) for w in self.workloads]
        for thread in self.threads:
            thread.start()

    def stop(self) -> None:
        self.is_running = False

    def run(self, workload: Workload) -> None:
        attempt = 0
        while self.is_running and (self.is_issuing or workload.pending or workload.issued < ACTORS):
            if len(workload.pending) < 2 * ACTORS and (self.is_issuing or workload.issued < ACTORS):
                workload.pending.append(workload.issued)
                workload.issued += 1
            attempt += 1
            if self.send(workload, workload.pending[0], self.nodes[attempt % len(self.nodes)]):
                workload.pending.popleft()
                workload.acknowledged += 1
            else:
                workload.pending.rotate(-1)
            time.sleep(0.3 if self.is_issuing else 0.05)

    def send(self, workload: Workload, number: int, node: Node) -> bool:
        path, body = workload.request(number % ACTORS, number)
        key = f"{workload.name.replace(' ', '-')}-{number}"
        status, response = node.request(workload.method, f"/actors/{path}", body, key)
        if 200 <= status < 300 or status == 0:
            return status != 0
        code = response["error"]["code"]
        self.rejections[code] += 1
        if not (status == 503 and response["error"]["group"] == "node"):
            self.errors.append(f"{workload.name}: {path} returned {status} {response}")
        return False

    def require_progress(self) -> None:
        """Waits until every workload has served more requests."""
        targets = [(w, w.acknowledged + ACTORS) for w in self.workloads]
        wait_for("requests to succeed", lambda: self.errors or all(w.acknowledged >= n for w, n in targets))
        require(not self.errors, f"unexpected errors: {self.errors[:3]}")

    def verify(self) -> None:
        self.is_issuing = False
        wait_for("postponed requests", lambda: self.errors or not any(t.is_alive() for t in self.threads))
        require(not self.errors, f"unexpected errors: {self.errors[:3]}")
        for workload in self.workloads:
            for actor in range(ACTORS):
                count = len(range(actor, workload.issued, ACTORS))
                wait_for(
                    f"the effects of {count} requests in actor {actor} of '{workload.name}'",
                    functools.partial(workload.has_effects, self.nodes[0], actor, count),
                    90,
                )
        total = sum(workload.acknowledged for workload in self.workloads)
        print(f"  {total} requests took effect exactly once; retried after: {dict(self.rejections)}")


def node_environment(mock_port: int) -> dict[str, str]:
    environment = {name: value for name, value in os.environ.items() if not name.startswith("APUS_")}
    environment.update(
        APUS_OUTSIDE_URL=f"http://127.0.0.1:{mock_port}",
        APUS_OPERATOR_TOKEN=TOKEN,
        APUS_ACCESS_TOKEN=TOKEN,
    )
    return environment


def await_replication(nodes: list[Node]) -> None:
    def is_healthy(node: Node) -> bool:
        status = node.get("/cluster")
        problems = [status.get(f"partitions{name}") for name in ("AtRisk", "WithoutOwner", "Offline")]
        return node.require_running() and status.get("nodesUp") == 3 and problems == [0, 0, 0]

    wait_for("all replicas", lambda: all([is_healthy(node) for node in nodes]))


def form_cluster(nodes: list[Node], programs: Path) -> None:
    first = nodes[0]
    first.apus(programs, "cluster", "init", "--partitions", PARTITIONS, "--nodes", len(nodes))
    for node in nodes[1:]:
        token = node.directory.with_suffix(".token")
        first.apus(programs, "cluster", "token", "--file", token)
        node.apus(programs, "cluster", "join", first.url, "--token-file", token)
    wait_for("three voters", lambda: len(first.get("/cluster").get("voters", [])) == 3)
    await_replication(nodes)
