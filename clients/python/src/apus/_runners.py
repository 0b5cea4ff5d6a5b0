"""Runs handlers outside the worker's own event loop: as tasks, in threads or in processes."""

import asyncio
import multiprocessing
import os
import signal
import socket
import threading
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from multiprocessing.connection import Connection
from typing import Any, TypeAlias

from ._blocking import complete
from ._errors import ApusError
from ._hosting import flush_native_output, flush_output, print_whole_lines, reset_sigterm_in_forks
from ._job import Assignment, AsyncJob, Call, Handler, Job, JobCancelled, Outcome, failure
from ._threads import Threads, Work

# The time that a cancelled handler's process has to clean up before it is killed.
KILL_AFTER_SECONDS: float = 5

# Receives the outcome after the handler has exited, on any thread.
Exited: TypeAlias = Callable[[Outcome], None]
# Starts a job from the worker's event loop, and returns a function that cancels the job.
Runner: TypeAlias = Callable[[Assignment, Call, Exited], Callable[[], object]]
Blocking: TypeAlias = Callable[[Assignment, Call, threading.Event], Outcome]


class ProcessExited(Exception):
    """The process of a handler ended without a result."""


def on_loop(handler: Handler, loop: asyncio.AbstractEventLoop) -> Runner:
    def start(assignment: Assignment, call: Call, exited: Exited) -> Callable[[], object]:
        home = asyncio.get_running_loop()

        async def bridge(operation: str, members: dict[str, Any]) -> Any:
            return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(call(operation, members), home))

        tasks: list[asyncio.Task[None]] = []

        def cancelled_before_start(task: asyncio.Task[None]) -> None:
            exited(b"")

        async def run() -> None:
            # A callback would need another iteration of the loop to report the outcome.
            tasks[0].remove_done_callback(cancelled_before_start)
            exited(await handler.run_async(AsyncJob(assignment, bridge), assignment))

        def begin() -> None:
            tasks.append(loop.create_task(run()))
            tasks[0].add_done_callback(cancelled_before_start)

        loop.call_soon_threadsafe(begin)
        return lambda: loop.call_soon_threadsafe(lambda: tasks[0].cancel())

    return start


def in_thread(run: Blocking, threads: Threads) -> Runner:
    def start(assignment: Assignment, call: Call, exited: Exited) -> Callable[[], object]:
        home, cancelled = asyncio.get_running_loop(), threading.Event()
        process = os.getpid()

        async def bridge(operation: str, members: dict[str, Any]) -> Any:
            if os.getpid() != process:
                raise RuntimeError("a forked process cannot use the job; return its results to the handler")
            if cancelled.is_set():
                raise JobCancelled
            return asyncio.run_coroutine_threadsafe(call(operation, members), home).result()

        threads.start(Work(lambda: run(assignment, bridge, cancelled), exited, cancelled))
        return cancelled.set

    return start


def directly(handler: Handler) -> Blocking:
    return lambda assignment, call, cancelled: handler.run(Job(assignment, call, cancelled), assignment)


class Processes:
    """The processes of one task. Each runs one job at a time, and is reused unless its job was cancelled."""

    def __init__(self, handler: Handler, threads: Threads) -> None:
        self._handler: Handler = handler
        self._threads: Threads = threads
        self._idle: list[_Child] = []
        self._children: set[_Child] = set()

    @asynccontextmanager
    async def reserve(self) -> AsyncIterator[Runner]:
        """Waits for a process that has imported the handler, so that loading is not a part of any attempt."""
        try:
            child = self._take()
        except Exception as error:
            outcome = failure(error, "starting a handler's process")
            yield in_thread(lambda *arguments: outcome, self._threads)
            return
        try:
            await child.wait_until_loaded()
            yield in_thread(child.run, self._threads)
        finally:
            self._idle.append(child)

    def close(self) -> None:
        for child in self._children:
            child.kill()

    def _take(self) -> "_Child":
        while self._idle:
            child = self._idle.pop()
            if child.process.is_alive():
                return child
            self._children.discard(child)
        child = _Child(self._handler)
        self._children.add(child)
        return child


class _Child:
    def __init__(self, handler: Handler) -> None:
        # Forking is unsafe in a process with threads, and breaks libraries such as CUDA.
        context = multiprocessing.get_context("spawn")
        self._pipe, remote = context.Pipe()
        self._is_loaded: bool = False
        self.process = context.Process(target=_serve, args=(handler, remote))
        with remote:
            self.process.start()
        self._reaper: threading.Thread = threading.Thread(target=self._reap, daemon=True)
        self._reaper.start()

    async def wait_until_loaded(self) -> None:
        """Also returns if the process ends, which then fails its job."""
        if self._is_loaded:
            return
        loop = asyncio.get_running_loop()
        readable = asyncio.Event()
        loop.add_reader(self._pipe, readable.set)
        try:
            await readable.wait()
        finally:
            loop.remove_reader(self._pipe)
        with suppress(EOFError, OSError):
            self._is_loaded = self._pipe.recv()

    def run(self, assignment: Assignment, call: Call, cancelled: threading.Event) -> Outcome:
        try:
            outcome = self._relay(assignment, call, cancelled)
            if not cancelled.is_set():
                return outcome
        except BaseException as error:
            outcome = b"" if cancelled.is_set() else failure(error, f"the process for task {assignment.task}")
        self.kill()
        return outcome

    def _relay(self, assignment: Assignment, call: Call, cancelled: threading.Event) -> Outcome:
        """Passes the handler's calls to the worker until the handler returns."""
        kill_at: float | None = None
        with suppress(EOFError, OSError):
            self._pipe.send(assignment)
            while kill_at is None or time.monotonic() < kill_at:
                if cancelled.is_set() and kill_at is None and self.process.pid:
                    kill_at = time.monotonic() + KILL_AFTER_SECONDS
                    os.kill(self.process.pid, signal.SIGINT)
                if not self._pipe.poll(0.05):
                    continue
                message = self._pipe.recv()
                if isinstance(message, bytes):
                    return message
                try:
                    reply = complete(call(*message))
                except (ApusError, JobCancelled) as error:
                    reply = error
                # A cancelled handler receives only the signal, so that one exception starts its cleanup.
                if not cancelled.is_set():
                    self._pipe.send(reply)
        self.kill()
        raise ProcessExited(f"the handler's process ended with exit code {self.process.exitcode}")

    def kill(self) -> None:
        self.process.kill()
        self._reaper.join()

    def _reap(self) -> None:
        """After the process has ended, ends the programs that the handler has started."""
        self.process.join()
        if self.process.pid:
            with suppress(OSError):
                os.killpg(self.process.pid, signal.SIGKILL)
        # A program in another process group can still hold the pipe open.
        with suppress(OSError), socket.socket(fileno=os.dup(self._pipe.fileno())) as end:
            end.shutdown(socket.SHUT_RDWR)


def _serve(handler: Handler, pipe: Connection) -> None:
    """The main function of a handler's process."""
    cancelled = threading.Event()

    def cancel(*arguments: object) -> None:
        cancelled.set()
        raise JobCancelled

    def end_with_parent() -> None:
        if parent := multiprocessing.parent_process():
            parent.join()
            os.killpg(0, signal.SIGKILL)

    # Ctrl+C and SIGTERM must drain the worker instead of ending its jobs.
    os.setsid()
    signal.signal(signal.SIGTERM, lambda *arguments: None)
    signal.signal(signal.SIGINT, cancel)
    threading.Thread(target=end_with_parent, daemon=True).start()
    reset_sigterm_in_forks()
    print_whole_lines()
    with suppress(EOFError, JobCancelled):
        pipe.send(True)
        while not cancelled.is_set():
            _serve_job(handler, pipe, cancelled)


def _serve_job(handler: Handler, pipe: Connection, cancelled: threading.Event) -> None:
    lock = threading.Lock()
    has_ended = False

    async def call(operation: str, members: dict[str, Any]) -> Any:
        if cancelled.is_set():
            raise JobCancelled
        with lock:
            # A thread that outlives its handler must not report for the next job.
            if has_ended:
                raise JobCancelled
            pipe.send((operation, members))
            reply = pipe.recv()
        if isinstance(reply, BaseException):
            raise reply
        return reply

    outcome = directly(handler)(pipe.recv(), call, cancelled)
    has_ended = True
    flush_output()
    flush_native_output()
    with lock:
        pipe.send(outcome)
