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
import os
import random
import signal
import subprocess
import sys
import time
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import cache
from pathlib import Path
from typing import Any

import pytest
from relay import Relay
from servers import TOKEN, Node, Process, wait_until

import apus
from apus._lease import REJECTION_SECONDS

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
        folder.mkdir(parents=True)
        self.log.touch()
        self.token_id: str = self.write_token()

    def write_token(self) -> str:
        created = self.node.post("/access", {"may": ["work"], "tasks": self.tasks})
        # A worker must never read an empty file.
        staged = self.folder / "token.next"
        staged.write_text(created["token"])
        staged.replace(self.folder / "token")
        return created["id"]

    def spawn(
        self, url: str = "", *, slots: int = 1, is_shared: bool = False, drain_seconds: int = 0
    ) -> subprocess.Popen[bytes]:
        settings = {"url": url or self.node.url, "tokenFile": str(self.folder / "token"), "slots": slots}
        settings |= {"tasks": self.tasks, "isShared": is_shared, "drainSeconds": drain_seconds}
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


@pytest.fixture(scope="module")
def outcomes(request: pytest.FixtureRequest, folder: Path) -> Iterator[dict[str, Future[None]]]:
    """Runs three of the selected scenarios at once, because most of their time is spent waiting."""
    tests = [item for item in request.session.items if item.path == request.path]
    nodes = [request.getfixturevalue(test.function.node) for test in tests]
    pool = ThreadPoolExecutor(3)
    yield {
        test.name: pool.submit(test.function.run, node, folder / test.name)
        for test, node in zip(tests, nodes, strict=True)
    }
    pool.shutdown(cancel_futures=True)


def scenario(*languages: str, node: str = "node") -> Callable[[Callable[[Fleet], None]], Callable[..., None]]:
    """Runs a test for several languages at once."""

    def decorate(body: Callable[[Fleet], None]) -> Callable[..., None]:
        def run_one(language: str, server: Node, folder: Path) -> None:
            with Fleet(language, server, folder / language) as fleet:
                try:
                    body(fleet)
                except Exception as error:
                    error.add_note(f"The log of {language}:\n{fleet.log.read_text()[-4000:]}")
                    raise

        def run(server: Node, folder: Path) -> None:
            with ThreadPoolExecutor(len(languages)) as pool:
                list(pool.map(lambda language: run_one(language, server, folder), languages))

        def test(outcomes: dict[str, Future[None]]) -> None:
            outcomes[body.__name__].result()

        test.node = node
        test.run = run
        return test

    return decorate


@scenario(*IN_PROCESS)
def test_a_run_explains_that_a_hanging_handler_has_the_slot(fleet: Fleet) -> None:
    fleet.spawn(drain_seconds=3600)
    fleet.running("hang").cancel()
    healthy = fleet.begin("nothing")
    wait_until(lambda: "connected but offer no slots" in fleet.explanation(healthy))


@scenario(*IN_PROCESS)
def test_a_hanging_handler_loses_its_slot_and_too_many_end_the_worker(fleet: Fleet) -> None:
    worker = fleet.spawn()
    fleet.running("hang").cancel()
    assert result(fleet.begin("nothing"))["attempt"] == 1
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
    worker.wait(180)
    for _ in range(10):
        # All lost jobs then start together.
        wait_until(lambda: not any(fleet.node.get(f"/tasks/{task}")["running"] for task in fleet.tasks))
        fleet.log.write_text("")
        worker = fleet.spawn(slots=3)
        wait_until(lambda: "began" in fleet.log.read_text() or failure(poison))
        if not fleet.gate.exists():
            try:
                worker.wait(3)
            except subprocess.TimeoutExpired:
                # A neighbor runs apart from the poison, which waits for it.
                fleet.gate.touch()
        wait_until(lambda worker=worker: worker.poll() is not None or failure(poison))
        if failure(poison):
            break
    assert failure(poison)["type"] == "WorkerLost"
    # The poison's last attempt may have killed the latest worker.
    if worker.poll() is not None:
        fleet.spawn(slots=3)
    fleet.gate.touch()
    assert all(result(run)["attempt"] > 1 for run in neighbors)


@scenario(*ALL)
def test_heartbeats_between_computations_restart_the_timeout(fleet: Fleet) -> None:
    fleet.spawn()
    # A busy machine can miss a short timeout. A worker that sends no heartbeats misses all of them.
    for seconds in (2, 8, 32):
        fleet.gate.unlink(missing_ok=True)
        run = fleet.begin("compute", timeoutMs=1000 * seconds, retries=0)
        wait_until(lambda run=run: fleet.count("began", run) or failure(run))
        time.sleep(seconds + 1)
        fleet.gate.touch()
        with suppress(apus.RunFailedError):
            assert result(run)["attempt"] == 1
            return
    raise AssertionError(failure(run))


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


@scenario("python", node="long_leases")
def test_status_413_fails_an_attempt_only_if_small_requests_pass(fleet: Fleet) -> None:
    relays = [fleet.enter_context(Relay(fleet.node.address)) for _ in range(2)]
    runs = []
    for relay, text in zip(relays, (b"/job/", b'","output":'), strict=True):
        # A limit on the size of bodies does not apply to a WebSocket.
        relay.rules = {b"GET /connect": (400, b"")}
        fleet.spawn(relay.url)
        runs.append(fleet.running("wait", retries=0))
        relay.rules = relay.rules | {text: (413, b"")}
    fleet.gate.touch()
    assert "413" in wait_until(lambda: failure(runs[1]))["message"]
    wait_until(lambda: relays[0].rejections > REJECTION_SECONDS + 4)
    relays[0].rules = {}
    assert result(runs[0])["attempt"] == 1


@scenario(*IN_PROCESS, node="long_leases")
def test_a_result_survives_a_token_file_that_is_rotated_late(fleet: Fleet) -> None:
    fleet.spawn()
    # A worker exits if the first connection of any task is rejected.
    result(fleet.begin("nothing", task=1))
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
def test_a_finish_starts_the_next_job_and_each_job_runs_once(fleet: Fleet) -> None:
    def has_started_next_jobs() -> bool:
        run = fleet.begin("nothing", steps=10, retries=0)
        assert result(run)["attempt"] == 1
        assert (fleet.count("began", run), run.describe().state["commits"]) == (10, 10)
        return any(b'"next":{' in data for data in relay.downloads)

    relay = fleet.enter_context(Relay(fleet.node.address))
    fleet.spawn(relay.url)
    # On a busy machine, the permit can expire before a job ends.
    wait_until(has_started_next_jobs)


@scenario(*ALL)
def test_blobs_need_base64_only_if_the_routes_fail(fleet: Fleet) -> None:
    def copy(content: bytes) -> None:
        parameters = {"name": "a+b &ü.csv"}
        headers = {"Content-Type": "text/csv"}
        files = fleet.client.actor("remoteFiles", uuid.uuid4().hex)
        path = f"/v2/actors/remoteFiles/{files.key[0]}/blobs"
        fleet.node.http.post(path, params=parameters, headers=headers, content=content).raise_for_status()
        [file] = files.blobs.list()
        run = fleet.begin("copy", file=file, retries=0)
        stored = result(run)["file"]
        assert (stored["name"], stored["contentType"]) == ("a+b &ü.csv", "text/csv")
        is_equal = run.blobs.read(stored["id"]) == content
        assert is_equal

    def raw_chunks(content: bytes, streams: list[bytearray]) -> int:
        """Counts the chunks that have passed without base64. A repeated chunk counts once."""
        starts = [content[offset : offset + 16] for offset in range(0, len(content), 256 << 10)]
        return sum(any(start in stream for stream in streams) for start in starts)

    relay = fleet.enter_context(Relay(fleet.node.address))
    fleet.spawn(relay.url)
    for size, chunks in [(0, 0), (16, 1), (1 << 20, 4), ((5 << 20) + 16, 21)]:
        content = random.Random(size).randbytes(size)
        copy(content)
        assert (raw_chunks(content, relay.downloads), raw_chunks(content, relay.uploads)) == (chunks, chunks)
    relay.rules = {b"lease=": (200, b'{"status":"ok"}')}
    for size in (0, (1 << 20) + 16):
        content = random.Random(size).randbytes(size)
        copy(content)
        assert raw_chunks(content, relay.downloads + relay.uploads) == 0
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
