"""Runs handlers outside the worker's own event loop: as tasks, in threads or in processes."""

import asyncio
import multiprocessing
import os
import signal
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from multiprocessing.connection import Connection
from typing import Any, TypeAlias

from ._blocking import complete
from ._errors import ApusError
from ._job import Assignment, AsyncJob, Call, Handler, Job, JobCancelled, Outcome, failure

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

        tasks: list[asyncio.Task[Outcome]] = []

        def begin() -> None:
            tasks.append(loop.create_task(handler.run_async(AsyncJob(assignment, bridge), assignment)))
            # A task that is cancelled before its first step has no outcome.
            tasks[0].add_done_callback(lambda task: exited(b"" if task.cancelled() else task.result()))

        loop.call_soon_threadsafe(begin)
        return lambda: loop.call_soon_threadsafe(lambda: tasks[0].cancel())

    return start


def in_thread(run: Blocking) -> Runner:
    def start(assignment: Assignment, call: Call, exited: Exited) -> Callable[[], object]:
        home, cancelled = asyncio.get_running_loop(), threading.Event()

        async def bridge(operation: str, members: dict[str, Any]) -> Any:
            if cancelled.is_set():
                raise JobCancelled
            return asyncio.run_coroutine_threadsafe(call(operation, members), home).result()

        # A daemon thread cannot delay the exit of a worker that has released its job.
        threading.Thread(target=lambda: exited(run(assignment, bridge, cancelled)), daemon=True).start()
        return cancelled.set

    return start


def directly(handler: Handler) -> Blocking:
    return lambda assignment, call, cancelled: handler.run(Job(assignment, call, cancelled), assignment)


class Processes:
    """The processes of one task. Each runs one job at a time, and is reused unless its job was cancelled."""

    def __init__(self, handler: Handler) -> None:
        self._handler: Handler = handler
        self._idle: list[_Child] = []
        self._children: set[_Child] = set()

    def run(self, assignment: Assignment, call: Call, cancelled: threading.Event) -> Outcome:
        child: _Child | None = None
        try:
            child = self._take()
            outcome = child.run(assignment, call, cancelled)
            if not cancelled.is_set():
                self._idle.append(child)
                return outcome
        except Exception as error:
            outcome = b"" if cancelled.is_set() else failure(error, f"the process for task {assignment.task}")
        if child:
            self._discard(child)
        return outcome

    def close(self) -> None:
        for child in list(self._children):
            self._discard(child)

    def _take(self) -> "_Child":
        with suppress(IndexError):
            while not (child := self._idle.pop()).process.is_alive():
                self._discard(child)
            return child
        child = _Child(self._handler)
        self._children.add(child)
        return child

    def _discard(self, child: "_Child") -> None:
        self._children.discard(child)
        child.kill()


class _Child:
    def __init__(self, handler: Handler) -> None:
        # Forking is unsafe in a process with threads, and breaks libraries such as CUDA.
        context = multiprocessing.get_context("spawn")
        self._pipe, remote = context.Pipe()
        self.process = context.Process(target=_serve, args=(handler, remote))
        with remote:
            self.process.start()

    def run(self, assignment: Assignment, call: Call, cancelled: threading.Event) -> Outcome:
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
        """Also ends the programs that the handler has started."""
        if self.process.pid:
            with suppress(OSError):
                os.killpg(self.process.pid, signal.SIGKILL)
        self.process.kill()
        self.process.join()


def _serve(handler: Handler, pipe: Connection) -> None:
    """The main function of a handler's process."""
    cancelled, lock = threading.Event(), threading.Lock()

    def cancel(*arguments: object) -> None:
        cancelled.set()
        raise JobCancelled

    def end_with_parent() -> None:
        if parent := multiprocessing.parent_process():
            parent.join()
            os.killpg(0, signal.SIGKILL)

    async def call(operation: str, members: dict[str, Any]) -> Any:
        if cancelled.is_set():
            raise JobCancelled
        with lock:
            pipe.send((operation, members))
            reply = pipe.recv()
        if isinstance(reply, BaseException):
            raise reply
        return reply

    # Ctrl+C and SIGTERM must drain the worker instead of ending its jobs.
    os.setsid()
    signal.signal(signal.SIGTERM, lambda *arguments: None)
    signal.signal(signal.SIGINT, cancel)
    threading.Thread(target=end_with_parent, daemon=True).start()
    with suppress(EOFError, JobCancelled):
        while not cancelled.is_set():
            pipe.send(directly(handler)(pipe.recv(), call, cancelled))
