"""The worker, which runs the handlers of remote steps."""

import asyncio
import os
import re
import secrets
import signal
import socket
import ssl
import threading
from collections.abc import Callable, Coroutine, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Protocol, TypeVar, overload

from ._environment import router_for, tls_or_default, token_or_default
from ._errors import UnreachableError
from ._hosting import Watchdog, exit_now, print_whole_lines, reset_sigterm_in_forks
from ._job import AsyncJob, Handler, Job, logger
from ._pipeline import Pipelines
from ._pool import PooledTransport
from ._routing import Router
from ._runners import Processes, directly, in_thread, on_loop
from ._session import Session
from ._slots import Slots
from ._task import Capacity, Link, Subscription
from ._threads import Threads
from .typed import Task

# The types of a task. They are `Any` if the task is specified by its name.
if TYPE_CHECKING:
    import typing_extensions

    Input = typing_extensions.TypeVar("Input", default=Any)
    Output = typing_extensions.TypeVar("Output", default=Any)
else:
    Input, Output = TypeVar("Input"), TypeVar("Output")

# The time after which the worker logs an outage. It keeps retrying.
REQUEST_SECONDS: float = 10
# The time that released jobs have to reach a node, and that their handlers have to clean up.
RELEASE_SECONDS: float = 5
# A cancelled handler keeps its slot for the drain time, but at least for this time.
GRACE_SECONDS_MIN: float = 10


class _Registration(Protocol[Input, Output]):
    """A decorator that accepts only handlers with the types of one task."""

    @overload
    def __call__(self, handler: Callable[[Job, Input], Output], /) -> Callable[[Job, Input], Output]: ...
    @overload
    def __call__(
        self, handler: Callable[[AsyncJob, Input], Coroutine[Any, Any, Output]], /
    ) -> Callable[[AsyncJob, Input], Coroutine[Any, Any, Output]]: ...


@dataclass(frozen=True)
class _Task:
    handler: Handler
    slots: Slots
    is_shared: bool
    threads: Threads
    processes: Processes | None

    def capacity(self, loop: asyncio.AbstractEventLoop) -> Capacity:
        if self.processes:
            return Capacity(self.slots, 0, self.processes)
        # An abandoned handler would still block the event loop, or use the shared resource.
        if self.handler.is_async:
            return Capacity(self.slots, 0, on_loop(self.handler, loop))
        abandoned_max = 0 if self.is_shared else self.slots.count
        return Capacity(self.slots, abandoned_max, in_thread(directly(self.handler), self.threads))

    def close(self) -> None:
        self.threads.close()
        if self.processes:
            self.processes.close()


class Worker:
    """Runs the jobs of remote steps. It only connects outward, and reconnects for as long as it runs.

    The worker renews leases on a thread of its own, so a handler may block. Start it with
    `python -m apus FILE`, `run` or `serve`. `nodes`, `token` and `tls` have a client's defaults.

    Args:
        nodes: The URLs of one or more nodes or proxies, as a sequence or separated by commas.
        token: A token with the scope `work`, or a function that returns the current one without blocking.
        drain_timeout: The seconds that running jobs have to finish after `stop`, SIGTERM or Ctrl+C.
        routing: Whether to discover the cluster's nodes and send each request to the actor's owner.
        tls: The TLS settings, for example to trust a private certificate authority.
    """

    def __init__(
        self,
        nodes: str | Sequence[str] | None = None,
        *,
        token: str | Callable[[], str] | None = None,
        drain_timeout: float = 20,
        routing: bool = True,
        tls: ssl.SSLContext | None = None,
    ) -> None:
        self._router: Router = router_for(nodes, follows_map=routing)
        self._token: str | Callable[[], str] = token_or_default(token)
        self._drain_timeout: float = drain_timeout
        self._tls: ssl.SSLContext | None = tls_or_default(tls)
        self._tasks: dict[str, _Task] = {}
        self._loop: asyncio.AbstractEventLoop | None = None
        self._stops: int = 0
        self._owns_process: bool = False
        self._has_left_handlers: bool = False
        self._stop_requested: asyncio.Event = asyncio.Event()

    def task(
        self, task: Task[Input, Output] | str, *, slots: int | Slots = 1, process: bool = False
    ) -> _Registration[Input, Output]:
        """Registers a handler, which receives a `Job` or an `AsyncJob` and the step's input.

        Args:
            task: A task that `apus types --python` has generated, or the name of the `RemoteTask`.
            slots: The number of jobs that run at once, or `Slots` that several tasks share.
            process: Whether a synchronous handler runs in child processes instead of threads. The worker
                can then kill a cancelled handler, and survives a handler that crashes or holds the GIL.
        """
        name = task.name if isinstance(task, Task) else task
        declared_types = (task.input_type, task.output_type) if isinstance(task, Task) else ()
        if not isinstance(name, str) or not re.fullmatch(r"[A-Za-z0-9._-]{1,100}", name):
            raise ValueError(f"{name!r} is not a valid task name; use 1 to 100 letters, digits, ., - or _")
        pool = slots if isinstance(slots, Slots) else Slots(slots)
        if pool._worker not in (None, self):
            raise ValueError("these slots belong to another worker; register both tasks with one worker")
        pool._worker = self

        def register(function: Callable[..., Any]) -> Any:
            handler = Handler(function, *declared_types)
            if self._loop:
                raise RuntimeError(f"register task {name} before the worker starts")
            if name in self._tasks:
                raise ValueError(f"task {name} already has a handler")
            if process and (handler.is_async or "<" in getattr(function, "__qualname__", "")):
                raise ValueError("process=True needs a synchronous function at the top level of a module")
            if process and os.name != "posix":
                raise ValueError("process=True is not available on Windows")
            threads = Threads()
            processes = Processes(handler, threads) if process else None
            self._tasks[name] = _Task(handler, pool, pool is slots, threads, processes)
            return function

        return register

    def run(self) -> None:
        """Works until SIGTERM, Ctrl+C or `stop`. Raises `AccessError` if a node rejects the token.

        If cancelled handlers do not return, it exits with status 1. On a thread other than the main thread,
        it raises `ApusError` instead, as `serve` does.
        """
        self._owns_process = threading.current_thread() is threading.main_thread()
        if self._owns_process:
            print_whole_lines()
        numbers = (signal.SIGTERM, signal.SIGINT) if self._owns_process else ()
        previous = {number: signal.signal(number, lambda *arguments: self.stop()) for number in numbers}
        try:
            asyncio.run(self.serve())
        finally:
            for number, action in previous.items():
                signal.signal(number, action)

    async def serve(self) -> None:
        """Works until `stop`, and runs `async` handlers on the caller's event loop. It handles no signals.

        Cancelling this coroutine releases the running jobs immediately.
        """
        if self._loop or not self._tasks:
            raise RuntimeError("a worker runs once, and needs at least one handler from @worker.task")
        reset_sigterm_in_forks()
        caller = asyncio.get_running_loop()
        self._loop = loop = asyncio.new_event_loop()
        ended: asyncio.Future[BaseException | None] = caller.create_future()

        def main() -> None:
            problem: BaseException | None = None
            try:
                with asyncio.Runner(loop_factory=lambda: loop) as runner:
                    runner.run(self._work(caller))
            except BaseException as error:
                problem = error
            caller.call_soon_threadsafe(ended.set_result, problem)

        threading.Thread(target=main, name="apus-worker", daemon=True).start()
        try:
            if problem := await asyncio.shield(ended):
                raise problem
        except asyncio.CancelledError:
            self.stop()
            self.stop()
            await ended
            raise

    def stop(self) -> None:
        """Drains the worker. A second call releases the running jobs at once. Call it from any thread."""
        self._stops += 1
        if self._loop:
            # The loop is closed after the worker has ended.
            with suppress(RuntimeError):
                self._loop.call_soon_threadsafe(self._stop_requested.set)

    async def _work(self, caller: asyncio.AbstractEventLoop) -> None:
        link = self._link()
        subscriptions = [
            Subscription(name, task.capacity(caller), link) for name, task in self._tasks.items()
        ]
        listeners = [asyncio.create_task(subscription.listen()) for subscription in subscriptions]
        if link.watchdog:
            listeners.append(asyncio.create_task(link.watchdog.run()))
        try:
            stopped = asyncio.create_task(self._stopped(times=1))
            causes: list[asyncio.Future[Any]] = [stopped, link.stuck, *listeners]
            ended, _ = await asyncio.wait(causes, return_when=asyncio.FIRST_COMPLETED)
            await self._drain(subscriptions)
            self._has_left_handlers = any(each.has_running_handlers for each in subscriptions)
            for task in ended:
                task.result()
        finally:
            for listener in listeners:
                listener.cancel()
            await asyncio.gather(*listeners, return_exceptions=True)
            for registered in self._tasks.values():
                registered.close()
            link.pipelines.close()
            await link.session.close()
        if link.stuck in ended:
            if not self._owns_process:
                raise link.stuck.result()
            # An exception would not end the process, because the handler can block the main thread.
            logger.critical("exiting, because %s", link.stuck.result().message)
            exit_now(1)

    async def _drain(self, subscriptions: list[Subscription]) -> None:
        for subscription in subscriptions:
            subscription.drain()
        jobs = [job for subscription in subscriptions for job in subscription.jobs]
        if not jobs:
            return
        logger.info("draining for up to %g s; unfinished jobs: %d", self._drain_timeout, len(jobs))
        finished = asyncio.create_task(asyncio.wait(jobs))
        stopped = asyncio.create_task(self._stopped(times=2))
        await asyncio.wait(
            [finished, stopped], timeout=self._drain_timeout, return_when=asyncio.FIRST_COMPLETED
        )
        for subscription in subscriptions:
            subscription.release()
        await asyncio.wait([finished], timeout=RELEASE_SECONDS)

    async def _stopped(self, times: int) -> None:
        while self._stops < times:
            await self._stop_requested.wait()
            self._stop_requested.clear()

    def _link(self) -> Link:
        host = re.sub(r"[^A-Za-z0-9._-]", "-", socket.gethostname())[:70]
        grace_seconds = max(self._drain_timeout, GRACE_SECONDS_MIN)
        transport = PooledTransport(self._tls, reads_events=True)
        session = Session(transport, self._router, self._current_token, REQUEST_SECONDS)
        return Link(
            worker=f"{host}-{os.getpid()}-{secrets.token_hex(4)}",
            session=session,
            pipelines=Pipelines(session),
            has_token_function=callable(self._token),
            grace_seconds=grace_seconds,
            watchdog=Watchdog(grace_seconds) if self._owns_process else None,
            stuck=asyncio.get_running_loop().create_future(),
        )

    def _current_token(self) -> str:
        try:
            return self._token() if callable(self._token) else self._token
        except Exception as error:
            raise UnreachableError("client", "token_failed", f"cannot get a token: {error}") from error
