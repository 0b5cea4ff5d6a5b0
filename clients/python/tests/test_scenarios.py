"""One suite of scenarios for the Python, JavaScript and Swift workers.

Each worker program takes its settings as JSON, and prints `began KEY` and `returned KEY` for each job. The
input of a job is an order with one of these actions:

    nothing  Returns the number of the attempt, as the other actions do in the end.
    wait     Waits until the file `gate` exists.
    compute  Does the same without yielding, except in its heartbeats.
    hang     Never returns, and ignores its cancellation.
    freeze   Blocks the whole interpreter. Swift has no such state.
    crash    Kills its process.
    copy     Copies the blob `file`.
"""

import json
import math
import os
import random
import signal
import subprocess
import sys
import time
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import cache
from pathlib import Path
from typing import Any

import pytest
from relay import Relay
from servers import TOKEN, Node, Process, wait_until

import apus

HERE: Path = Path(__file__).parent
IN_PROCESS: tuple[str, ...] = ("python", "javascript", "swift")
ALL: tuple[str, ...] = (*IN_PROCESS, "python-children")


@cache
def node_version() -> tuple[int, ...]:
    return tuple(map(int, subprocess.check_output(["node", "--version"])[1:].split(b".")[:2]))


def command(language: str, settings: str) -> list[str | Path]:
    if language == "swift":
        return [Path(os.environ["APUS_PROGRAMS"], "ScenarioWorker"), settings]
    if language == "javascript":
        flags = ["--experimental-global-webcrypto"] if node_version() < (19,) else []
        return ["node", *flags, HERE.parents[1] / "javascript/test/support/scenario-worker.js", settings]
    flags = ["--process"] if language == "python-children" else []
    return [sys.executable, "-B", HERE / "scenario_worker.py", settings, *flags]


class Fleet(ExitStack):
    """The workers of one language, with two tasks and a token of their own."""

    def __init__(self, language: str, node: Node, folder: Path) -> None:
        super().__init__()
        self.language: str = language
        self.node: Node = node
        self.client: apus.Client = self.enter_context(apus.Client(node.url, token=TOKEN, timeout=180))
        self.tasks: list[str] = [uuid.uuid4().hex for _ in range(2)]
        self.folder: Path = folder
        self.gate: Path = folder / "gate"
        self.log: Path = folder / "log"
        folder.mkdir()
        self.log.touch()
        self.token_id: str = self.write_token()

    def write_token(self) -> str:
        created = self.node.post("/access", {"may": ["work"], "tasks": self.tasks})
        (self.folder / "token").write_text(created["token"])
        return created["id"]

    def spawn(self, url: str = "", *, slots: int = 1, is_shared: bool = False) -> subprocess.Popen[bytes]:
        settings = {"url": url or self.node.url, "tokenFile": str(self.folder / "token")}
        settings |= {"tasks": self.tasks, "slots": slots, "isShared": is_shared}
        with self.log.open("a") as log:
            process = subprocess.Popen(
                command(self.language, json.dumps(settings)),
                stdout=log,
                stderr=log,
                env=os.environ | {"PYTHONPATH": str(HERE.parent / "src"), "PYTHONUNBUFFERED": ""},
                process_group=0,
            )
        self.callback(kill_group, process)
        return process

    def begin(self, action: str, task: int = 0, file: apus.Blob | None = None, **options: int) -> apus.Actor:
        run = self.client.actor("remoteJob", [uuid.uuid4().hex, "ü,/"])
        order = {"action": action, "gate": str(self.gate), "file": file}
        run.create({"task": self.tasks[task], "input": order, **options})
        return run

    def running(self, action: str, task: int = 0, **options: int) -> apus.Actor:
        run = self.begin(action, task, **options)
        wait_until(lambda: self.count("began", run))
        return run

    def count(self, event: str, run: apus.Actor) -> int:
        return self.log.read_text().count(f"{event} {run.key[0]}")

    def slots(self, task: int = 0) -> list[int]:
        return [worker["slots"] for worker in self.node.get(f"/tasks/{self.tasks[task]}")["workers"]]

    def explanation(self, run: apus.Actor) -> str:
        description = self.node.get(f"/v2/actors/remoteJob/{run.key[0]},%C3%BC%2C%2F")
        return description["run"].get("explanation", "")


def kill_group(process: subprocess.Popen[bytes]) -> None:
    if process.returncode is None:
        with suppress(OSError):
            os.killpg(process.pid, signal.SIGKILL)
    process.wait()


def result(run: apus.Actor) -> dict[str, Any]:
    return run.result(timeout=180)


def failure(run: apus.Actor) -> dict[str, Any] | None:
    return run.describe().state.get("failure")


@pytest.fixture(scope="module")
def short_leases(folder: Path, services: Process) -> Iterator[Node]:
    with Node("example-node", folder / "short-leases", services, "--job-lease-seconds", "3") as node:
        node.wait_until_listening()
        yield node


def scenario(*languages: str, node: str = "node") -> Callable[[Callable[[Fleet], None]], Callable[..., None]]:
    """Runs a test for several languages at once, because most of its time is spent waiting."""

    def decorate(body: Callable[[Fleet], None]) -> Callable[..., None]:
        def test(request: pytest.FixtureRequest, tmp_path: Path) -> None:
            server = request.getfixturevalue(node)

            def run(language: str) -> None:
                with Fleet(language, server, tmp_path / language) as fleet:
                    try:
                        body(fleet)
                    except Exception as error:
                        print(f"{language} failed with {error!r}:\n{fleet.log.read_text()[-4000:]}")
                        raise

            with ThreadPoolExecutor(len(languages)) as pool:
                list(pool.map(run, languages))

        return test

    return decorate


@scenario(*IN_PROCESS)
def test_a_hanging_handler_loses_its_slot_and_too_many_end_the_worker(fleet: Fleet) -> None:
    worker = fleet.spawn()
    fleet.running("hang").cancel()
    healthy = fleet.begin("nothing")
    wait_until(lambda: "connected but offer no slots" in fleet.explanation(healthy))
    assert result(healthy)["attempt"] == 1
    fleet.running("hang").cancel()
    assert worker.wait(180) == 1
    assert "has not returned" in fleet.log.read_text()


@scenario(*IN_PROCESS)
def test_a_shared_slot_is_not_reused_while_its_handler_hangs(fleet: Fleet) -> None:
    worker = fleet.spawn(is_shared=True)
    fleet.running("hang").cancel()
    other = fleet.begin("nothing", task=1)
    assert (worker.wait(180), fleet.count("began", other)) == (1, 0)


@scenario("python", "javascript", node="short_leases")
def test_a_frozen_interpreter_exits_after_the_timeout(fleet: Fleet) -> None:
    # Earlier versions of Node.js have no thread that could notice.
    if fleet.language == "python" or node_version() >= (20, 16):
        worker = fleet.spawn()
        fleet.running("freeze", timeoutMs=3000)
        assert worker.wait(180) != 0


@scenario(*IN_PROCESS, node="short_leases")
def test_a_job_that_kills_its_worker_does_not_fail_its_neighbors(fleet: Fleet) -> None:
    worker = fleet.spawn(slots=3)
    neighbors = [fleet.running("wait", task) for task in (0, 0, 1)]
    poison = fleet.begin("crash")
    restarted_at = math.inf

    def supervise() -> dict[str, Any] | None:
        nonlocal worker, restarted_at
        if worker.poll() is not None:
            # All lost jobs then start together.
            wait_until(lambda: not any(fleet.node.get(f"/tasks/{task}")["running"] for task in fleet.tasks))
            worker = fleet.spawn(slots=3)
            restarted_at = time.monotonic()
        elif time.monotonic() - restarted_at > 3:
            # A neighbor runs apart from the poison, which waits for it.
            fleet.gate.touch()
        return failure(poison)

    assert wait_until(supervise, seconds=400)["type"] == "WorkerLost"
    fleet.gate.touch()
    fleet.spawn(slots=3)
    assert all(result(run)["attempt"] > 1 for run in neighbors)


@scenario(*ALL)
def test_heartbeats_between_computations_restart_the_timeout(fleet: Fleet) -> None:
    fleet.spawn()
    run = fleet.running("compute", timeoutMs=6000, retries=0)
    time.sleep(7)
    fleet.gate.touch()
    assert result(run)["attempt"] == 1


@pytest.fixture(scope="module")
def long_leases(folder: Path, services: Process) -> Iterator[Node]:
    with Node("example-node", folder / "long-leases", services, "--job-lease-seconds", "3600") as node:
        node.wait_until_listening()
        yield node


@scenario(*IN_PROCESS, node="long_leases")
def test_a_result_survives_any_response_of_a_proxy(fleet: Fleet) -> None:
    relay = fleet.enter_context(Relay(fleet.node.address))
    fleet.spawn(relay.url)
    outages = [(200, b"{}"), (204, b""), (302, b""), (401, b"Sign in"), (403, b'{"error":"denied"}')]
    for outage in [*outages, (404, b"<html>"), (413, b""), (521, b"")]:
        run = fleet.running("wait", retries=0)
        relay.outage = outage
        fleet.gate.touch()
        wait_until(lambda run=run: fleet.count("returned", run))
        relay.rejections = 0
        wait_until(lambda: relay.rejections)
        relay.outage = None
        assert result(run)["attempt"] == 1
        fleet.gate.unlink()


@scenario(*IN_PROCESS, node="long_leases")
def test_a_result_survives_a_token_file_that_is_rotated_late(fleet: Fleet) -> None:
    fleet.spawn()
    run = fleet.running("wait", retries=0)
    fleet.node.http.delete(f"/access/{fleet.token_id}").raise_for_status()
    fleet.gate.touch()
    wait_until(lambda: fleet.count("returned", run))
    # Let the worker reconnect with the revoked token.
    time.sleep(2)
    fleet.write_token()
    assert result(run)["attempt"] == 1
    result(fleet.begin("nothing"))


@scenario(*ALL, node="long_leases")
def test_tasks_never_exceed_their_shared_slots(fleet: Fleet) -> None:
    fleet.spawn(slots=2, is_shared=True)
    tasks = random.Random(1).choices((0, 1), k=12)
    runs = [fleet.begin("wait", task) for task in tasks]
    wait_until(lambda: sum(fleet.count("began", run) for run in runs) >= 2)
    wait_until(lambda: sum(fleet.slots(0) + fleet.slots(1)) == 2)
    fleet.gate.touch()
    assert [result(run)["attempt"] for run in runs] == [1] * len(runs)
    running = 0
    for line in fleet.log.read_text().splitlines():
        running += line.count("began") - line.count("returned")
        assert running <= 2
    wait_until(lambda: fleet.slots(0) + fleet.slots(1) == [2, 2])


@scenario(*IN_PROCESS, node="long_leases")
def test_a_job_that_waits_for_a_shared_slot_moves_to_a_free_worker(fleet: Fleet) -> None:
    fleet.spawn(is_shared=True)
    fleet.running("wait")
    other = fleet.begin("nothing", task=1)
    wait_until(lambda: fleet.slots(1) == [0])
    fleet.spawn(is_shared=True)
    assert result(other)["attempt"] == 1


@scenario(*ALL)
def test_blobs_need_base64_only_if_the_routes_fail(fleet: Fleet) -> None:
    def copy(size: int) -> None:
        content = random.Random(size).randbytes(size)
        parameters, headers = {"name": "a+b &ü.csv"}, {"Content-Type": "text/csv"}
        files = fleet.client.actor("remoteFiles", uuid.uuid4().hex)
        path = f"/v2/actors/remoteFiles/{files.key[0]}/blobs"
        fleet.node.http.post(path, params=parameters, headers=headers, content=content).raise_for_status()
        [file] = files.blobs.list()
        run = fleet.begin("copy", file=file, retries=0)
        stored = result(run)["file"]
        assert (stored["name"], stored["contentType"]) == ("a+b &ü.csv", "text/csv")
        is_equal = run.blobs.read(stored["id"]) == content
        assert is_equal

    relay = fleet.enter_context(Relay(fleet.node.address))
    fleet.spawn(relay.url)
    sizes = [0, 1, 1 << 20, (5 << 20) + 1]
    for size in sizes:
        copy(size)
    assert relay.forwarded_bytes < 2.2 * sum(sizes)
    relay.rejects_blob_routes = True
    for size in (0, (1 << 20) + 1):
        copy(size)
    assert relay.rejections > 0


@scenario("python", "python-children")
def test_a_handler_can_fork_and_leave_a_busy_pool(fleet: Fleet) -> None:
    fleet.spawn()
    result(fleet.begin("fork", retries=0))


@scenario("python-children")
def test_an_attempt_ends_with_its_process_while_a_fork_survives(fleet: Fleet) -> None:
    fleet.spawn()
    run = fleet.begin("exit before its child", retries=0)
    assert wait_until(lambda: failure(run))["type"] == "ProcessExited"
    result(fleet.begin("nothing"))


@scenario("python-children")
def test_no_attempt_begins_while_a_process_loads(fleet: Fleet) -> None:
    (fleet.folder / "loading").touch()
    worker = fleet.spawn()
    run = fleet.begin("nothing", retries=0)
    wait_until(lambda: fleet.slots() == [0])
    worker.terminate()
    assert worker.wait(180) == 0
    fleet.spawn()
    wait_until(lambda: fleet.slots() == [0])
    (fleet.folder / "loading").unlink()
    assert result(run)["attempt"] == 1
