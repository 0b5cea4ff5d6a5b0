"""Receives the offers of one task, and gives each a slot. This code runs on the worker's own event loop."""

import asyncio
import math
import random
import time
from collections.abc import Iterator
from contextlib import AbstractContextManager, AsyncExitStack, aclosing, contextmanager, nullcontext, suppress
from dataclasses import dataclass, field
from typing import Any

import httpx

from ._address import Address
from ._codec import encode
from ._errors import AccessError, ApusError, InvalidRequestError, error_from, unexpected_response
from ._hosting import Watchdog
from ._job import Assignment, logger
from ._lease import REJECTION_SECONDS, Lease, SuspectJob
from ._pipeline import Pipelines
from ._runners import Processes, Runner
from ._session import Request, Session, is_event_stream
from ._slots import Slots
from ._streams import server_events

# A longer wait for a slot, a process or a cancelled handler reduces the slots that the worker advertises.
SLOW_SECONDS: float = 0.5
FIRST_PAUSE_SECONDS: float = 0.05
LONGEST_PAUSE_SECONDS: float = 2
CANCEL_REASONS: dict[str, str] = {
    "cancelled": "its run or branch has stopped, or the node has withdrawn its offer",
    "timedOut": "the handler reported no progress within the step's timeout",
    "workerLost": "this worker did not renew the lease in time",
}


@dataclass(frozen=True)
class Link:
    """The state that the tasks of a worker share."""

    worker: str
    session: Session
    pipelines: Pipelines
    has_token_function: bool
    # How long a cancelled handler keeps its slot.
    grace_seconds: float
    watchdog: Watchdog | None
    # Receives the error that stops the worker when a cancelled handler cannot be abandoned.
    stuck: asyncio.Future[ApusError]
    # The worker runs one suspect at a time, so that a crash does not count against the others.
    suspect_slot: asyncio.Lock = field(default_factory=asyncio.Lock)


@dataclass(frozen=True)
class Capacity:
    slots: Slots
    # How many cancelled handlers may keep running without a slot.
    abandoned_max: int
    # Runs every job, or provides a process for each.
    runner: Runner | Processes


@dataclass
class _Offer:
    """The jobs that run in one slot. The node's events name them all by the lease of the first."""

    name: str
    # The current job.
    lease: Lease
    # Whether `finish` may ask for the run's next job.
    permits_next: bool
    is_suspect: bool = False


class Subscription:
    def __init__(self, task: str, capacity: Capacity, link: Link) -> None:
        self._task: str = task
        self._capacity: Capacity = capacity
        self._link: Link = link
        self._advertised_slots: int = capacity.slots.count
        self._slots_changed: asyncio.Event = asyncio.Event()
        self._occupied: int = 0
        # The occupied slots that the node regards as free: a process loads, or a cancelled handler runs.
        self._withheld: set[Lease] = set()
        # The offers that have waited too long for a slot.
        self._blocked: set[Lease] = set()
        # The cancelled handlers that have lost their slot.
        self._abandoned: list[Lease] = []
        # The jobs that have no attempt and no request in flight.
        self._unstarted: set[asyncio.Task[Any]] = set()
        self._is_draining: bool = False
        self._has_connected: bool = False
        self._offers: dict[str, _Offer] = {}
        self.jobs: set[asyncio.Task[None]] = set()

    async def listen(self) -> None:
        """Reconnects until it is cancelled. Raises an error only if the node rejects the worker."""
        while True:
            self._slots_changed.clear()
            receiving = asyncio.create_task(self._receive_forever())
            changed = asyncio.create_task(self._slots_changed.wait())
            try:
                await asyncio.wait([receiving, changed], return_when=asyncio.FIRST_COMPLETED)
                if receiving.done():
                    receiving.result()
            finally:
                receiving.cancel()
                changed.cancel()
                await asyncio.wait([receiving, changed])

    def drain(self) -> None:
        self._is_draining = True
        self._advertise()
        for job in self._unstarted:
            job.cancel()

    @property
    def has_running_handlers(self) -> bool:
        return self._occupied > 0 or not all(lease.exited.is_set() for lease in self._abandoned)

    def release(self) -> None:
        for offer in self._offers.values():
            offer.lease.release()

    async def _receive_forever(self) -> None:
        pause, logged, rejected_at = FIRST_PAUSE_SECONDS, "", math.inf
        while True:
            began = time.monotonic()
            try:
                await self._receive()
                logged, rejected_at = "", math.inf
            except ApusError as error:
                rejected_at = min(rejected_at, began) if isinstance(error, AccessError) else math.inf
                # A function can return a valid token later, and another node can accept the same token.
                is_final = not self._link.has_token_function and began - rejected_at > REJECTION_SECONDS
                if isinstance(error, InvalidRequestError) or (
                    isinstance(error, AccessError) and (is_final or not self._has_connected)
                ):
                    raise
                if logged != error.code:
                    logged = error.code
                    logger.warning("reconnecting for jobs of task %s: %s", self._task, error)
            if time.monotonic() - began > LONGEST_PAUSE_SECONDS:
                pause = FIRST_PAUSE_SECONDS
            await asyncio.sleep(random.uniform(pause, 2 * pause))
            pause = min(2 * pause, LONGEST_PAUSE_SECONDS)

    async def _receive(self) -> None:
        session, address = self._link.session, Address("apus-task", (self._task,))
        slots = self._advertised_slots
        body = encode({"worker": self._link.worker, "slots": slots})
        reply = await session.send(Request("POST", f"{address.path}/work", address, body, is_stream=True))
        try:
            if not is_event_stream(reply.response):
                raise unexpected_response(f"{reply.url} did not return a stream of jobs")
            if not self._is_draining:
                logger.info("connected to %s with %d slots for task %s", reply.url, slots, self._task)
            self._has_connected = True
            async with aclosing(server_events(session, reply.response)) as events:
                async for event in events:
                    if event.name == "error":
                        # Only the response to the next request shows whether the error is permanent.
                        logger.info("the stream of task %s ended: %s", self._task, error_from(event.data))
                    elif event.name == "message":
                        self._received(event.data)
        except (httpx.HTTPError, ValueError):
            logger.info("lost the connection to %s for task %s", reply.url, self._task)
            session.router.node_failed(reply.url, time.monotonic())
        finally:
            await session.transport.release(reply.response)

    def _received(self, event: dict[str, Any]) -> None:
        name = event.get("lease", "")
        if event["type"] == "cancel":
            # A request of the job can discover the loss first, but only this event has the reason.
            actor = f"{event.get('kind')} {'/'.join(event.get('key', ()))}"
            reason = CANCEL_REASONS.get(event.get("reason", ""), "see `apus runs show`")
            logger.warning("the job of task %s for %s was cancelled: %s", self._task, actor, reason)
            if offer := self._offers.pop(name, None):
                offer.lease.lose()
        elif event["type"] == "offer":
            self._offered(name, event)

    def _offered(self, name: str, event: dict[str, Any]) -> None:
        permits_next = event.get("next") is True
        known = self._offers.get(name)
        if known and not known.lease.has_ended:
            known.lease.offers += 1
            known.permits_next = permits_next
        elif not self._is_draining:
            link = self._link
            actor = Address(event["kind"], tuple(event["key"]))
            lease = Lease(
                link.session,
                link.pipelines,
                self._task,
                actor,
                name,
                has_token_function=link.has_token_function,
            )
            offer = self._offers[name] = _Offer(name, lease, permits_next)
            job = asyncio.create_task(self._work(offer))
            self.jobs.add(job)
            self._unstarted.add(job)

    async def _work(self, offer: _Offer) -> None:
        job = _current_task()
        try:
            await self._attempt(offer)
        except SuspectJob:
            logger.warning("%s has lost several workers, so it runs apart from other such jobs", offer.lease)
            offer.is_suspect = True
            self._unstarted.add(job)
            async with self._link.suspect_slot:
                await self._attempt(offer)
        finally:
            self.jobs.discard(job)
            self._unstarted.discard(job)
            if self._offers.get(offer.name) is offer:
                del self._offers[offer.name]

    async def _attempt(self, offer: _Offer) -> None:
        await self._occupy_slot(offer.lease)
        try:
            runner = self._capacity.runner
            if isinstance(runner, Processes):
                await self._run_in_process(offer, runner)
            else:
                await self._run(offer, runner)
        finally:
            self._free_slot()

    async def _run_in_process(self, offer: _Offer, processes: Processes) -> None:
        """A process ends only with a failed or cancelled job, so it can run each next job."""
        async with AsyncExitStack() as stack:
            with self._listed_if_slow(offer.lease, self._withheld):
                runner = await stack.enter_async_context(processes.reserve())
            await self._run(offer, runner)

    async def _run(self, offer: _Offer, runner: Runner) -> None:
        """Runs the offered job, and then each job that the `finish` of the previous one has started."""
        self._unstarted.discard(_current_task())
        if self._is_draining:
            return
        assignment = await offer.lease.start(declines_suspect=not offer.is_suspect)
        while assignment:
            lease = offer.lease
            with self._watched(assignment):
                assignment = await lease.run(runner, assignment, lambda: self._wants_next(offer))
                if not lease.exited.is_set():
                    with self._listed_if_slow(lease, self._withheld):
                        await self._wait_or_abandon(lease)
            if assignment:
                offer.lease = lease.successor(assignment)

    def _wants_next(self, offer: _Offer) -> bool:
        is_slot_needed = self._is_draining or self._capacity.slots._waiting > 0
        return offer.permits_next and not offer.is_suspect and not is_slot_needed

    def _watched(self, assignment: Assignment) -> AbstractContextManager[None]:
        timeout = assignment.document.get("timeoutMs")
        if not self._link.watchdog or not timeout:
            return nullcontext()
        return self._link.watchdog.watching(max(timeout, assignment.document["leaseMs"]) / 1000)

    async def _occupy_slot(self, lease: Lease) -> None:
        slots = self._capacity.slots
        with self._listed_if_slow(lease, self._blocked) if slots._free.locked() else nullcontext():
            await slots._acquire()
            self._occupied += 1
        self._advertise()

    def _free_slot(self) -> None:
        self._occupied -= 1
        self._capacity.slots._free.release()
        self._advertise()

    @contextmanager
    def _listed_if_slow(self, lease: Lease, members: set[Lease]) -> Iterator[None]:
        def add() -> None:
            members.add(lease)
            self._advertise()

        timer = asyncio.get_running_loop().call_later(SLOW_SECONDS, add)
        try:
            yield
        finally:
            timer.cancel()
            members.discard(lease)
            self._advertise()

    def _advertise(self) -> None:
        # While other tasks use the shared slots, the node must offer the waiting jobs to other workers.
        available = self._occupied if self._blocked else self._capacity.slots.count
        slots = 0 if self._is_draining else available - len(self._withheld)
        if slots != self._advertised_slots:
            self._advertised_slots = slots
            self._slots_changed.set()

    async def _wait_or_abandon(self, lease: Lease) -> None:
        """Returns when a cancelled handler's slot can be reused, or stops the worker."""
        with suppress(TimeoutError):
            await asyncio.wait_for(lease.exited.wait(), self._link.grace_seconds)
            return
        problem = f"{lease} was cancelled, but its handler has not returned"
        self._abandoned = [other for other in self._abandoned if not other.exited.is_set()]
        if len(self._abandoned) < self._capacity.abandoned_max:
            logger.warning("%s; its slot is free again", problem)
            self._abandoned.append(lease)
            return
        if not self._link.stuck.done():
            self._link.stuck.set_result(ApusError("client", "handler_stuck", problem))
        await lease.exited.wait()


def _current_task() -> asyncio.Task[Any]:
    task = asyncio.current_task()
    assert task, "a job runs in a task"
    return task
