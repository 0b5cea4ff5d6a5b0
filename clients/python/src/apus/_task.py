"""Receives the offers of one task, and gives each a slot. This code runs on the worker's own event loop."""

import asyncio
import math
import random
import time
from contextlib import aclosing, suppress
from dataclasses import dataclass
from typing import Any

import httpx

from ._address import Address
from ._codec import encode
from ._errors import AccessError, ApusError, InvalidRequestError, error_from, unexpected_response
from ._job import logger
from ._lease import REJECTION_SECONDS, Lease
from ._runners import Runner
from ._session import Request, Session, is_event_stream
from ._streams import server_events

# A cancelled handler that takes longer than this to exit reduces the slots that the worker advertises.
EXIT_SECONDS: float = 0.5
FIRST_PAUSE_SECONDS: float = 0.05
LONGEST_PAUSE_SECONDS: float = 2
CANCEL_REASONS: dict[str, str] = {
    "cancelled": "its run or branch has stopped, or the node has withdrawn its offer",
    "timedOut": "the handler reported no progress within the step's timeout",
    "workerLost": "this worker did not renew the lease in time",
}


@dataclass(frozen=True)
class Link:
    """The name and the session that the tasks of a worker share."""

    worker: str
    session: Session
    has_token_function: bool


class Subscription:
    def __init__(self, task: str, slots: int, runner: Runner, link: Link) -> None:
        self._task: str = task
        self._slots: int = slots
        self._runner: Runner = runner
        self._link: Link = link
        self._free: asyncio.Semaphore = asyncio.Semaphore(slots)
        self._slots_changed: asyncio.Event = asyncio.Event()
        self._lingering: int = 0
        self._is_draining: bool = False
        self._has_connected: bool = False
        self._leases: dict[str, Lease] = {}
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
        self._slots_changed.set()

    def release(self) -> None:
        for lease in self._leases.values():
            lease.release()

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
        slots = 0 if self._is_draining else self._slots - self._lingering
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
            if lease := self._leases.pop(name, None):
                lease.lose()
        elif event["type"] == "offer" and name in self._leases:
            self._leases[name].offers += 1
        elif event["type"] == "offer" and not self._is_draining:
            self._leases[name] = Lease(self._link.session, self._task, event)
            job = asyncio.create_task(self._work(name, self._leases[name]))
            self.jobs.add(job)
            job.add_done_callback(self.jobs.discard)

    async def _work(self, name: str, lease: Lease) -> None:
        async with self._free:
            try:
                if self._is_draining or not await lease.start(self._runner):
                    return
                await lease.keep()
            finally:
                if self._leases.get(name) is lease:
                    del self._leases[name]
            if not lease.exited.is_set():
                await self._wait_for_exit(lease)

    async def _wait_for_exit(self, lease: Lease) -> None:
        """The node regards a cancelled job's slot as free, so the worker withdraws the slot meanwhile."""
        with suppress(TimeoutError):
            await asyncio.wait_for(lease.exited.wait(), EXIT_SECONDS)
            return
        logger.warning("%s was cancelled, but its handler still occupies a slot", lease)
        self._lingering += 1
        self._slots_changed.set()
        await lease.exited.wait()
        self._lingering -= 1
        self._slots_changed.set()
