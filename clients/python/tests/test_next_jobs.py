"""A `finish` that starts the run's next job in the same slot."""

import asyncio
import json
import threading
import uuid
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from queue import SimpleQueue
from typing import Any, TypeAlias

import pytest
from relay import Relay
from servers import FakeHandler, FakeNode, Node, error_reply, json_reply, wait_until
from test_worker import begin, progress, working

import apus
from apus._address import Address
from apus._job import Assignment, Handler
from apus._runners import on_loop

Reply: TypeAlias = tuple[int, str, bytes] | None

LOST: Reply = error_reply("lease.lost", 409)


@dataclass
class Call:
    body: dict[str, Any]
    reply: Future[Reply] = field(default_factory=Future)

    def respond(self, **output: object) -> None:
        self.reply.set_result(json_reply({"output": output}))


class Script:
    """A node whose events and responses come from the test. It has no WebSocket."""

    def __init__(self, fake: FakeNode) -> None:
        self.url: str = fake.url
        self.closed: threading.Event = threading.Event()
        # The latest stream of each task, and the slots that it has advertised.
        self.streams: dict[str, FakeHandler] = {}
        self.slots: dict[str, int] = {}
        self._calls: SimpleQueue[tuple[str, Call]] = SimpleQueue()
        fake.replies = [self._serve] * 1000

    def send(self, type: str, lease: str, task: str = "a", **members: object) -> None:
        event = {"type": type, "lease": lease, "kind": "video", "key": ["v"], **members}
        wait_until(lambda: self.streams.get(task)).wfile.write(f"data: {json.dumps(event)}\n\n".encode())

    def expect(self, operation: str, lease: str) -> Call:
        received, call = self._calls.get(timeout=120)
        assert (received, call.body["lease"]) == (operation, lease)
        return call

    def start(self, input: str, **members: object) -> None:
        self.send("offer", "first", **members)
        self.expect("start", "first").respond(**assignment(input))

    def expect_free_slot(self) -> None:
        self.send("offer", "later")
        self.expect("start", "later").reply.set_result(LOST)

    def _serve(self, request: FakeHandler) -> Reply:
        *_, key, operation = request.path.split("/")
        if operation == "connect" or "/blobs" in request.path:
            return json_reply({}, 400)
        body = json.loads(request.body)
        if operation == "work":
            request.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Type: text/event-stream\r\n\r\n")
            self.streams[key] = request
            self.slots[key] = body["slots"]
            self.closed.wait()
            return None
        call = Call(body)
        self._calls.put((operation, call))
        return call.reply.result(120)


def assignment(input: str, **members: object) -> dict[str, object]:
    return {"input": input, "attempt": 1, "idempotencyKey": "k", "step": "s", "leaseMs": 3_600_000, **members}


class Handlers:
    def __init__(self) -> None:
        self.inputs: list[str] = []
        self.jobs: list[apus.Job] = []
        self.gate: threading.Event = threading.Event()

    def handle(self, job: apus.Job, input: str) -> str:
        self.jobs.append(job)
        self.inputs.append(input)
        if input == "fail":
            raise OSError("the disk is full")
        if input == "emit":
            job.emit(1)
        while input == "wait" and not self.gate.is_set():
            job.sleep(0.01)
        return input


@pytest.fixture
def script(fake: FakeNode, monkeypatch: pytest.MonkeyPatch) -> Iterator[Script]:
    # The test can delay a response for longer than these limits on a busy machine.
    monkeypatch.setattr("apus._session.FIRST_ATTEMPT_SECONDS", 8)
    monkeypatch.setattr("apus._worker.RELEASE_SECONDS", 30)
    script = Script(fake)
    yield script
    script.closed.set()


@contextmanager
def scripted(script: Script, drain_timeout: float = 0) -> Iterator[tuple[apus.Worker, Handlers]]:
    """Runs the tasks `a` and `b`, which share one slot."""
    worker = apus.Worker(script.url, drain_timeout=drain_timeout)
    handlers = Handlers()
    slots = apus.Slots(1)
    for task in ("a", "b"):
        worker.task(task, slots=slots)(handlers.handle)
    with ThreadPoolExecutor(1) as pool:
        ended = pool.submit(worker.run)
        try:
            yield worker, handlers
        finally:
            worker.stop()
            ended.result()


def test_each_next_job_has_its_own_lease_and_reports(script: Script) -> None:
    with scripted(script) as (_, handlers):
        script.start("emit", next=True)
        for lease, output in [("first", {"next": assignment("emit", lease="second")}), ("second", {})]:
            beat = script.expect("beat", lease)
            assert (beat.body["offset"], beat.body["values"]) == (0, [1])
            beat.respond()
            finish = script.expect("finish", lease)
            assert finish.body == {"lease": lease, "output": "emit", "next": True}
            finish.respond(**output)
        script.expect_free_slot()
        assert handlers.inputs == ["emit", "emit"]


@pytest.mark.parametrize(("input", "permit"), [("done", {}), ("fail", {"next": True})])
def test_only_a_success_with_a_permit_asks(script: Script, input: str, permit: dict[str, bool]) -> None:
    with scripted(script):
        script.start(input, **permit)
        finish = script.expect("finish", "first")
        finish.respond()
        assert "next" not in finish.body


def test_a_suspect_does_not_ask(script: Script) -> None:
    with scripted(script):
        script.send("offer", "first", next=True)
        script.expect("start", "first").reply.set_result(error_reply("lease.suspect", 409))
        script.expect("start", "first").respond(**assignment("done"))
        finish = script.expect("finish", "first")
        finish.respond()
        assert "next" not in finish.body


def test_a_draining_worker_does_not_ask(script: Script) -> None:
    with scripted(script, drain_timeout=120) as (worker, handlers):
        script.start("wait", next=True)
        wait_until(lambda: handlers.inputs)
        worker.stop()
        wait_until(lambda: script.slots["a"] == 0)
        handlers.gate.set()
        finish = script.expect("finish", "first")
        finish.respond()
        assert finish.body == {"lease": "first", "output": "wait"}


def test_a_waiting_offer_of_another_task_receives_the_shared_slot(script: Script) -> None:
    with scripted(script) as (_, handlers):
        script.start("wait", next=True)
        script.send("offer", "other", task="b", next=True)
        wait_until(lambda: script.slots["b"] == 0)
        handlers.gate.set()
        finish = script.expect("finish", "first")
        finish.respond()
        assert "next" not in finish.body
        script.expect("start", "other").respond(**assignment("done"))
        finish = script.expect("finish", "other")
        finish.respond()
        assert finish.body["next"]


@pytest.mark.parametrize(("drain_timeout", "outcome"), [(120, {"output": "two"}), (0, {"released": True})])
def test_a_repeated_finish_still_asks_while_the_worker_stops(
    script: Script, drain_timeout: float, outcome: dict[str, object]
) -> None:
    with scripted(script, drain_timeout) as (worker, handlers):
        script.start("one", next=True)
        unanswered = script.expect("finish", "first")
        worker.stop()
        wait_until(lambda: script.slots["a"] == 0)
        unanswered.reply.set_result(None)
        repeated = script.expect("finish", "first")
        assert repeated.body == {"lease": "first", "output": "one", "next": True}
        repeated.respond(next=assignment("two", lease="second"))
        finish = script.expect("finish", "second")
        finish.respond()
        assert finish.body == {"lease": "second", **outcome}
        assert ("two" in handlers.inputs) == ("output" in outcome)


def test_a_lost_beat_does_not_end_a_repeated_finish(script: Script) -> None:
    with scripted(script):
        script.start("one", next=True)
        script.expect("finish", "first").reply.set_result((413, "text/plain", b""))
        script.expect("beat", "first").reply.set_result(LOST)
        script.expect("finish", "first").respond(next=assignment("two", lease="second"))
        script.expect("finish", "second").respond()


def test_a_cancellation_applies_to_an_assignment_in_flight(
    script: Script, caplog: pytest.LogCaptureFixture
) -> None:
    with scripted(script) as (_, handlers):
        script.start("one", next=True)
        finish = script.expect("finish", "first")
        script.send("cancel", "first")
        wait_until(lambda: "was cancelled" in caplog.text)
        finish.respond(next=assignment("two", lease="second"))
        script.expect_free_slot()
        assert handlers.inputs == ["one"]


def test_events_name_a_next_job_by_its_offer(script: Script) -> None:
    with scripted(script) as (_, handlers):
        script.start("one", next=True)
        script.expect("finish", "first").respond(next=assignment("wait", lease="second"))
        wait_until(lambda: "wait" in handlers.inputs)
        with pytest.raises(apus.JobCancelled):
            handlers.jobs[0].emit("late")
        script.send("offer", "first", next=True)
        script.send("cancel", "first")
        wait_until(lambda: handlers.jobs[1].is_cancelled)
        script.expect_free_slot()


def test_a_next_job_has_progress_and_blobs_and_can_be_cancelled(node: Node, client: apus.Client) -> None:
    task = uuid.uuid4().hex
    waiting: SimpleQueue[apus.Job] = SimpleQueue()

    def handle(job: apus.Job, input: None) -> None:
        if job.step == "job-1":
            job.emit(job.blobs.read(job.blobs.store(b"text")).decode(), checkpoint=1)
            waiting.put(job)
            job.sleep(600)

    def was_next_job() -> bool:
        run = begin(client, task, steps=2, retries=0)
        job = waiting.get(timeout=120)
        assert progress(run, 1) == ["text"]
        run.cancel()
        wait_until(lambda: job.is_cancelled)
        return any(b'"next":{' in data for data in relay.downloads)

    with Relay(node.address) as relay, working(relay.url, task, handle):
        # On a busy machine, the permit can expire before the first job ends.
        wait_until(was_next_job)


@pytest.mark.parametrize("is_cancelled", [False, True])
def test_an_async_handler_exits_once_even_if_it_never_begins(is_cancelled: bool) -> None:
    outcomes: list[bytes] = []

    async def handle(job: apus.AsyncJob, input: str) -> str:
        return input

    async def main() -> None:
        runner = on_loop(Handler(handle), asyncio.get_running_loop())
        cancel = runner(Assignment("a", Address("video", ("v",)), assignment("one")), None, outcomes.append)
        if is_cancelled:
            cancel()
        for _ in range(10):
            await asyncio.sleep(0)

    asyncio.run(main())
    assert outcomes == [b"" if is_cancelled else b'"output":"one"']
