"""Workers against real nodes."""

import asyncio
import gc
import os
import signal
import subprocess
import sys
import threading
import uuid
import weakref
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest
from servers import TOKEN, FakeNode, Node, free_address, wait_until
from test_cluster import key_owned_by

import apus
from apus._address import Address
from apus._lease import Lease
from apus._routing import PartitionMap

LEASE_SECONDS = 4


@dataclass
class Order:
    file: apus.Blob
    copies: int


@pytest.fixture
def task():
    return f"task-{uuid.uuid4().hex}"


@pytest.fixture(scope="module")
def hasty(folder, services):
    """A node with short leases."""
    with Node("example-node", folder / "hasty", services, "--job-lease-seconds", str(LEASE_SECONDS)) as node:
        node.wait_until_listening()
        with apus.Client(node.url, token=TOKEN, timeout=120) as node.client:
            yield node


@contextmanager
def working(nodes, task, handler, slots=1, **options):
    worker = apus.Worker(nodes, **{"token": TOKEN, "drain_timeout": 0} | options)
    worker.task(task, slots=slots)(handler)
    with ThreadPoolExecutor(1) as pool:
        ended = pool.submit(worker.run)
        try:
            yield worker
        finally:
            worker.stop()
            ended.result()


@pytest.fixture
def spawn(task):
    def spawn(node, drain=60, mode="thread"):
        here = Path(__file__).parent
        command = [sys.executable, "-B", here / "worker_program.py", node.url, TOKEN, task, str(drain), mode]
        process = subprocess.Popen(command, env=os.environ | {"PYTHONPATH": str(here.parent / "src")})
        stack.enter_context(process)
        stack.callback(process.kill)
        return process

    with ExitStack() as stack:
        yield spawn


class Log:
    """The input of a job that waits in worker_program.py, and the events of that job."""

    def __init__(self, folder):
        self.path = folder / uuid.uuid4().hex
        self.path.touch()
        self.input = {"do": "wait", "log": str(self.path)}

    def wait_for(self, event):
        lines = wait_until(lambda: [line for line in self.path.read_text().splitlines() if event in line])
        return int(lines[0].split()[1])

    def let_finish(self):
        Path(f"{self.path}.go").touch()


def begin(client, task, input=None, key=None, **options):
    run = client.actor("remoteJob", key or uuid.uuid4().hex)
    run.create({"task": task, "input": input, **options})
    return run


def failure_of(run):
    with pytest.raises(apus.RunFailedError) as caught:
        run.result(timeout=120)
    failure = run.describe().state["failure"]
    assert (caught.value.step, caught.value.error_type) == ("job-0", failure["type"])
    return failure


def progress(run, count):
    with run.stream("progress") as events:
        values = (event.value for event in events if event.type == "value")
        return [next(values) for _ in range(count)]


@pytest.mark.parametrize("is_async", [False, True])
def test_a_finished_job_is_freed_without_the_garbage_collector(is_async, node, client, task):
    references = []

    def handler(job, input):
        leases = [each for each in gc.get_objects() if isinstance(each, Lease) and task in str(each)]
        references.extend(map(weakref.ref, [job if is_async else job._inner, *leases]))

    async def async_handler(job, input):
        handler(job, input)

    gc.disable()
    try:
        with working(node.url, task, async_handler if is_async else handler):
            begin(client, task).result()
            assert len(references) == 2
            wait_until(lambda: not any(reference() for reference in references))
    finally:
        gc.enable()


def copy(job: apus.Job, order: Order):
    for number in range(1100):
        job.emit(number)
    return job.blobs.store(job.blobs.read(order.file) * order.copies, name="copy")


async def copy_async(job: apus.AsyncJob, order: Order):
    for number in range(1100):
        await job.emit(number)
    return await job.blobs.store(await job.blobs.read(order.file) * order.copies, name="copy")


@pytest.mark.parametrize("handler", [copy, copy_async])
def test_a_job_with_a_task_token_has_typed_input_progress_and_blobs(handler, node, client, task):
    token = node.post("/access", {"may": ["work"], "tasks": [task]})["token"]
    file = client.actor("remoteFiles", ["a/b", ".."]).blobs.store("Å".encode() * 50_000)
    with working(node.url, task, handler, token=token):
        run = begin(client, task, Order(file, 3), key=[task, "ü,/"])
        output = run.result(returns=apus.Blob, timeout=120)
    assert (output.name, run.blobs.read(output)) == ("copy", "Å".encode() * 150_000)
    assert progress(run, 1100) == list(range(1100))


def test_a_retry_gets_the_checkpoint_and_the_same_idempotency_key(node, client, task):
    jobs = []

    def handle(job, input):
        jobs.append(job)
        if job.attempt == 1:
            job.emit("half", checkpoint={"page": 0})
            raise OSError("the disk is full")
        if job.attempt == 2:
            raise apus.RetryAfter(0.01)

    with working(node.url, task, handle):
        assert begin(client, task).result(timeout=120) is None
    assert [(job.attempt, job.checkpoint) for job in jobs] == [(1, None), (2, {"page": 0}), (3, {"page": 0})]
    assert len({job.idempotency_key for job in jobs}) == 1


def test_a_retry_reads_the_blobs_of_its_checkpoint(node, client, task):
    def handle(job, input):
        parts = job.checkpoint_as(list[apus.Blob]) or []
        parts.append(job.blobs.store(str(job.attempt).encode()))
        job.heartbeat(checkpoint=parts)
        if job.attempt < 3:
            raise apus.RetryAfter(0.01)
        return job.blobs.store(job.blobs.read(part) for part in parts)

    with working(node.url, task, handle):
        run = begin(client, task)
        assert run.blobs.read(run.result(returns=apus.Blob, timeout=120)) == b"123"


def test_a_token_that_may_not_read_creates_an_actor(node, task):
    with apus.Client(node.url, token=node.post("/access", {"may": ["call"]})["token"]) as caller:
        created = caller.actor("remoteFiles", task).create()
    assert (created.kind, created.key, created.state) == ("remoteFiles", (task,), None)


def test_errors_reach_the_step_with_their_type_and_message(node, client, task):
    class Corrupt(apus.Unretryable):
        pass

    class Unprintable(apus.RetryAfter):
        def __init__(self):
            pass

        def __str__(self):
            raise RuntimeError

    def handle(job, mistake: str):
        match mistake:
            case "unprintable":
                raise Unprintable
            case "corrupt":
                raise Corrupt("no header in \udcff")
            case "exit":
                sys.exit("gave up")
            case "checkpoint":
                job.heartbeat(checkpoint="x" * 20_000)
            case "foreign blob":
                job.blobs.read("0" * 32)
        return {"large": "x" * 2_000_000, "complex": 1j}[mistake]

    expected = [
        ("corrupt", "Corrupt", "no header in ?", 1),
        ("unprintable", "Unprintable", "cannot be converted to text", 2),
        ("exit", "SystemExit", "gave up", 2),
        ("checkpoint", "ValueError", "the limit is 16,384", 2),
        ("foreign blob", "NotFoundError", "blob.not_found", 2),
        ("large", "Unretryable", "the output has 2,000,002 bytes", 1),
        ("complex", "Unretryable", "cannot encode complex", 1),
        (7, "TypeError", "the input is 7, not str", 2),
    ]
    with working(node.url, task, handle):
        for input, type, message, attempts in expected:
            failure = failure_of(begin(client, task, input, retries=1))
            assert (failure["type"], failure["attempts"]) == (type, attempts)
            assert message in failure["message"]


def test_a_worker_runs_exactly_as_many_jobs_at_once_as_it_has_slots(node, client, task):
    barrier, running, counts = asyncio.Barrier(3), set(), []

    async def handle(job, input):
        running.add(job)
        counts.append(len(running))
        await barrier.wait()
        running.remove(job)

    with working(node.url, task, handle, slots=3):
        run = begin(client, task, steps=12, parallel=True)
        run.result(timeout=120)
    assert (len(counts), max(counts), run.describe().state["commits"]) == (12, 3, 12)


@pytest.mark.parametrize("is_async", [False, True])
def test_cancelling_a_run_cancels_its_handler_without_a_beat(
    is_async, node, client, task, monkeypatch, caplog
):
    monkeypatch.setattr(apus._lease.Lease, "_beat", lambda lease: asyncio.sleep(0))
    started, cancelled = threading.Event(), threading.Event()

    def handle(job, seconds):
        started.set()
        try:
            job.sleep(seconds)
        except apus.JobCancelled:
            cancelled.set()
            raise

    async def handle_async(job, seconds):
        started.set()
        try:
            await asyncio.sleep(seconds)
        except asyncio.CancelledError:
            cancelled.set()
            raise

    with working(node.url, task, handle_async if is_async else handle):
        run = begin(client, task, 600)
        assert started.wait(120)
        run.cancel()
        assert cancelled.wait(120)
        begin(client, task, 0).result(timeout=120)
        assert f"remoteJob {run.key[0]} was cancelled: its run or branch has stopped" in caplog.text
        history = node.get(f"/v2/actors/remoteJob/{run.key[0]}/history")
        assert [entry["status"] for entry in history["entries"]] == ["cancelled"]


def test_a_handler_that_ignores_its_cancellation_keeps_its_slot(node, client, task):
    started, leave = threading.Event(), threading.Event()

    def handle(job, input):
        started.set()
        leave.wait(120)

    with working(node.url, task, handle):
        run = begin(client, task)
        assert started.wait(120)
        run.cancel()
        wait_until(lambda: [worker["slots"] for worker in node.get(f"/tasks/{task}")["workers"]] == [0])
        leave.set()
        begin(client, task).result(timeout=120)


def test_only_a_handlers_own_heartbeats_restart_the_timeout(node, client, task, caplog):
    def handle(job, beats):
        for _ in range(35 if beats else 1200):
            job.sleep(0.1)
            if beats:
                job.heartbeat()

    with working(node.url, task, handle, slots=2):
        busy, silent = (begin(client, task, beats, timeoutMs=3000, retries=0) for beats in (True, False))
        assert failure_of(silent)["timedOut"]
        wait_until(lambda: "was cancelled: the handler reported no progress" in caplog.text)
        busy.result(timeout=120)


def test_a_slow_upload_restarts_the_timeout_before_it_has_filled_a_part(node, client, task):
    def trickle(job):
        for _ in range(8):
            job.sleep(0.5)
            yield b"x"

    with working(node.url, task, lambda job, _: job.blobs.store(trickle(job)).size):
        assert begin(client, task, timeoutMs=3000, retries=0).result(timeout=120) == 8


def test_a_rejected_token_ends_the_worker(node, task):
    other = node.post("/access", {"may": ["work"], "tasks": ["other"]})["token"]
    for token in ("wrong", other):
        worker = apus.Worker(node.url, token=token)
        worker.task(task)(lambda job, input: None)
        with pytest.raises(apus.AccessError):
            worker.run()


def test_blocked_handlers_keep_their_leases(hasty, task, spawn):
    async def block(job, input):
        threading.Event().wait(1.5 * LEASE_SECONDS)
        return job.attempt

    spawn(hasty, mode="process")
    with working(hasty.url, f"{task}-async", block):
        holding = begin(hasty.client, task, {"do": "hold the GIL", "seconds": LEASE_SECONDS + 2})
        assert begin(hasty.client, f"{task}-async").result(timeout=120) == 1
        assert holding.result(timeout=120)["attempt"] == 1


@pytest.mark.parametrize("fault", [signal.SIGKILL, signal.SIGSTOP])
def test_the_job_of_a_lost_worker_resumes_elsewhere(fault, hasty, task, spawn, tmp_path):
    log, first = Log(tmp_path), spawn(hasty)
    run = begin(hasty.client, task, log.input, retries=1)
    log.wait_for("waiting")
    first.send_signal(fault)
    with working(hasty.url, task, lambda job, input: [job.attempt, job.checkpoint]):
        assert run.result(timeout=120) == [2, "halfway"]
    if fault == signal.SIGSTOP:
        log.let_finish()
        first.send_signal(signal.SIGCONT)
        # The worker has one slot, so its late result precedes this job.
        assert begin(hasty.client, task, {"do": "nothing"}).result(timeout=120)["pid"] == first.pid
    assert (run.result(), run.describe().state["commits"]) == ([2, "halfway"], 1)


def test_sigterm_lets_a_job_finish_and_accepts_no_other(node, client, task, spawn, tmp_path):
    log, worker = Log(tmp_path), spawn(node)
    run = begin(client, task, log.input)
    log.wait_for("waiting")
    begin(client, task, {"do": "nothing"})
    worker.terminate()
    wait_until(lambda: [worker["slots"] for worker in node.get(f"/tasks/{task}")["workers"]] == [0])
    log.let_finish()
    assert (run.result(timeout=120)["attempt"], worker.wait(120)) == (1, 0)
    wait_until(lambda: [node.get(f"/tasks/{task}")[name] for name in ("waiting", "running")] == [1, 0])


def test_a_job_that_outlasts_the_drain_is_released_without_using_a_retry(node, client, task, spawn, tmp_path):
    def fail_once(job, input):
        assert job.attempt == 3
        return job.checkpoint

    log, worker = Log(tmp_path), spawn(node, drain=0, mode="process")
    run = begin(client, task, log.input, retries=1)
    log.wait_for("waiting")
    worker.terminate()
    assert worker.wait(120) == 0
    log.wait_for("left")
    with working(node.url, task, fail_once):
        assert run.result(timeout=120) == "halfway"


def test_a_handlers_process_is_reused_interrupted_and_replaced(node, client, task, spawn, tmp_path):
    log, worker = Log(tmp_path), spawn(node, mode="process")
    file = client.actor("remoteFiles", "a").blobs.store(b"text")
    run = begin(client, task, {"do": "copy", "file": file})
    assert run.blobs.read(run.result(returns=apus.Blob, timeout=120)) == b"TEXT"
    assert progress(run, 1) == ["copying"]
    child = begin(client, task, {"do": "nothing"}).result(timeout=120)["pid"]

    run = begin(client, task, log.input)
    assert log.wait_for("waiting") == child != worker.pid
    run.cancel()
    log.wait_for("left")

    failure = failure_of(begin(client, task, {"do": "exit"}, retries=0))
    assert failure["type"] == "ProcessExited" and "exit code 3" in failure["message"]


def test_a_worker_works_through_nginx(node, client, task, tmp_path):
    address = free_address()
    temporary = "".join(f"{name}_temp_path .;" for name in "client_body proxy fastcgi uwsgi scgi".split())
    (tmp_path / "nginx.conf").write_text(
        f"""daemon off; master_process off; pid nginx.pid; error_log stderr; events {{}}
        http {{
            access_log off; {temporary} keepalive_requests 3;
            server {{ listen {address}; location / {{ proxy_pass {node.url}; proxy_http_version 1.1; }} }}
        }}"""
    )
    started, cancelled = threading.Event(), threading.Event()

    def handle(job, size):
        if size:
            return len(job.blobs.read(job.blobs.store(b"x" * size)))
        started.set()
        wait_until(lambda: job.is_cancelled)
        cancelled.set()

    command = ["nginx", "-p", tmp_path, "-c", "nginx.conf", "-e", "stderr"]
    environment = {"PATH": os.environ["PATH"] + ":/usr/sbin"}
    # The worker starts first, so it must keep trying to connect.
    with ExitStack() as stack:
        stack.enter_context(working(address, task, handle, routing=False))
        nginx = stack.enter_context(subprocess.Popen(command, env=environment))
        stack.callback(nginx.kill)
        assert begin(client, task, 600_000, steps=2).result(timeout=120) == 600_000
        run = begin(client, task, 0)
        assert started.wait(120)
        run.cancel()
        assert cancelled.wait(120)


def test_jobs_continue_through_a_failover_without_restarting(cluster, task):
    owner = PartitionMap.parse(cluster[0].get("/cluster/map")).owner_url(Address("apus-task", (task,)))
    victim = next(node for node in cluster if node.url == owner)
    keys = [key_owned_by(node, "remoteJob") for node in cluster]
    starts, killed = [], threading.Event()

    def handle(job, input):
        job.emit("before", checkpoint=1)
        starts.append(job.key)
        assert killed.wait(120)
        job.emit("after", checkpoint=2)
        return job.attempt

    with (
        apus.Client([node.url for node in cluster], token=TOKEN, timeout=120) as client,
        working(victim.url, task, handle, slots=3),
    ):
        runs = [begin(client, task, key=key) for key in keys]
        wait_until(lambda: len(starts) == 3)
        victim.kill()
        killed.set()
        assert [run.result(timeout=120) for run in runs] == [1, 1, 1]
        assert [progress(run, 2) for run in runs] == [["before", "after"]] * 3
        assert begin(client, task).result(timeout=120) == 1
        assert len(starts) == 4


def test_a_worker_leaves_a_frozen_node(fake, task, monkeypatch):
    thaw = threading.Event()

    def freeze(request):
        request.wfile.write(
            b"HTTP/1.0 200 OK\r\nContent-Type: text/event-stream\r\nX-Keep-Alive-Ms: 100\r\n\r\n"
        )
        thaw.wait(600)

    monkeypatch.setattr("apus._session.STREAM_SILENCE_SECONDS", 600)
    fake.replies = [freeze]
    counts = []

    def count_and_freeze(request):
        # The worker may return to the first node later, so count when it leaves.
        counts.append(len(fake.requests))
        freeze(request)

    with FakeNode() as other:
        other.replies = [count_and_freeze]
        with working([fake.url, other.url], task, lambda job, input: None):
            wait_until(lambda: counts)
            thaw.set()
            assert (counts, other.requests[0].path) == ([1], f"/v2/actors/apus-task/{task}/work")
