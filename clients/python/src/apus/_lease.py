"""One job, from its offer to its outcome. This code runs on the worker's own event loop."""

import asyncio
import json
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from ._address import Address
from ._codec import encode_with_bytes
from ._errors import AccessError, ApusError, RequestTimeoutError, UnexpectedResponseError, UnreachableError
from ._job import OUTPUT, Assignment, Outcome, failure, is_lease_lost, lease_lost, logger
from ._job_blobs import BlobRoutes
from ._pipeline import Pipelines
from ._runners import Runner
from ._session import Request, Session

RELEASED: Outcome = b'"released":true'
# With one more value of the maximum size, a full batch still fits a request.
BATCH_BYTES: int = 512 << 10
BATCH_VALUES: int = 1000
# A rejected token that has worked, or a proxy's limit on the size, is final only after this time.
REJECTION_SECONDS: int = 10


@dataclass
class _Batch:
    """The reports for the next beat."""

    values: list[bytes] = field(default_factory=list)
    size: int = 0
    checkpoint: bytes | None = None
    is_progress: bool = False
    # Set when the node has stored the batch, or the job was cancelled.
    settled: asyncio.Event = field(default_factory=asyncio.Event)

    @property
    def has_data(self) -> bool:
        return bool(self.values or self.checkpoint)


class SuspectJob(Exception):
    """The job has lost several workers and may crash this one. It has not started."""


class Lease:
    def __init__(
        self,
        session: Session,
        pipelines: Pipelines,
        task: str,
        actor: Address,
        name: str,
        *,
        has_token_function: bool,
    ) -> None:
        self._session: Session = session
        self._pipelines: Pipelines = pipelines
        self._task: str = task
        self._actor: Address = actor
        self._name: str = name
        self._member: bytes = b'"lease":' + json.dumps(self._name).encode()
        self._has_token_function: bool = has_token_function
        # Created on first use, because only the garbage collector can free its reference cycle.
        self._blobs: BlobRoutes | None = None
        self._outcome: Outcome | None = None
        self._cancel_handler: Callable[[], object] = lambda: None
        self._loop: asyncio.AbstractEventLoop = asyncio.get_running_loop()
        # Completed when a beat or the outcome is due. Each beat replaces it.
        self._due: asyncio.Future[None] = self._loop.create_future()
        self._batch: _Batch = _Batch()
        self._sending: _Batch = self._batch
        self._offset: int = 0
        self._beat_seconds: float = 0
        self._progress_sent_at: float = 0
        self._is_cancelled: bool = False
        self._is_lost: bool = False
        self._is_finishing: bool = False
        self.offers: int = 1
        # After a restore, the node can offer a lease again while its earlier handler still runs.
        self.has_ended: bool = False
        # Set when the handler has exited.
        self.exited: asyncio.Event = asyncio.Event()

    def __str__(self) -> str:
        return f"the job of task {self._task} for {self._actor.kind} {'/'.join(self._actor.key)}"

    async def start(self, *, declines_suspect: bool) -> Assignment | None:
        """Confirms the offer. Returns `None` if the offer was withdrawn, and can raise `SuspectJob`."""
        document, tried = None, 0
        option = b'"declineSuspect":' + (b"true" if declines_suspect else b"false")
        # The node can withdraw an offer and repeat it while a request is in flight.
        while document is None and tried < self.offers and not self._is_cancelled:
            tried = self.offers
            try:
                document = await self._send("start", option)
            except ApusError as error:
                if (error.group, error.code) == ("lease", "suspect"):
                    raise SuspectJob from None
                if not is_lease_lost(error):
                    logger.error("cannot start %s: %s", self, error)
        if document is None or self._is_lost:
            return None
        return Assignment(self._task, self._actor, document)

    async def run(
        self, runner: Runner, assignment: Assignment, wants_next: Callable[[], bool]
    ) -> Assignment | None:
        """Runs the handler and reports its outcome. A cancelled handler can exit later.

        Returns the run's next job if the node has started it. `wants_next` decides whether to ask for it.
        """
        document = assignment.document
        self._beat_seconds = min(document["leaseMs"], document.get("timeoutMs") or document["leaseMs"]) / 3000
        if self._is_cancelled:
            self.exited.set()
        else:
            self._cancel_handler = runner(assignment, self._call, self._post_exit)
        await self._keep()
        following = await self._finish(wants_next)
        self.has_ended = True
        if self._blobs:
            self._blobs.close()
        if following is None or self._is_lost:
            return None
        return Assignment(self._task, self._actor, following)

    def successor(self, assignment: Assignment) -> "Lease":
        """Returns the lease of the next job, which inherits a release that occurred during `finish`."""
        lease = Lease(
            self._session,
            self._pipelines,
            self._task,
            self._actor,
            assignment.document["lease"],
            has_token_function=self._has_token_function,
        )
        if self._is_cancelled:
            lease.release()
        return lease

    async def _keep(self) -> None:
        """Renews the lease until the job has an outcome and all its reports are stored."""
        while self._needs_beats:
            if not self._batch.has_data:
                timer = self._loop.call_later(self._beat_seconds, self._wake)
                await self._due
                timer.cancel()
            if self._needs_beats:
                self._due = self._loop.create_future()
                await self._beat()

    @property
    def _needs_beats(self) -> bool:
        return not self._is_lost and (self._outcome is None or self._batch.has_data)

    def _wake(self) -> None:
        if not self._due.done():
            self._due.set_result(None)

    def lose(self) -> None:
        """Cancels the handler, because the node has revoked the lease."""
        if self._beat_seconds and self._outcome is None and not self._is_lost:
            logger.info("stopping the handler of %s, because its attempt has ended", self)
        self._is_lost = True
        self._cancel(None)

    def release(self) -> None:
        """Cancels the handler, and returns the job to the node unless it has an outcome."""
        if self._beat_seconds and self._outcome is None:
            logger.warning("releasing %s, because the worker is stopping", self)
        self._cancel(RELEASED)

    def _cancel(self, outcome: Outcome | None) -> None:
        if not self._is_cancelled:
            self._is_cancelled = True
            self._cancel_handler()
        self._outcome = self._outcome or outcome
        self._batch.settled.set()
        self._sending.settled.set()
        self._wake()

    def _post_exit(self, outcome: Outcome) -> None:
        """Runs on the handler's thread. The loop is closed if the handler has outlived the worker."""
        with suppress(RuntimeError):
            self._loop.call_soon_threadsafe(self._handler_exited, outcome)

    def _handler_exited(self, outcome: Outcome) -> None:
        self._outcome = self._outcome or outcome
        self.exited.set()
        self._wake()

    async def _call(self, operation: str, members: dict[str, Any]) -> Any:
        self._check_running()
        if operation == "blob":
            self._blobs = self._blobs or BlobRoutes(self._session, self._actor, self._name, self._send_blob)
            try:
                return await self._blobs.perform(members)
            except asyncio.CancelledError:
                # The end of the job cancels its background transfers.
                self._check_running()
                raise
        while len(self._batch.values) >= BATCH_VALUES or self._batch.size >= BATCH_BYTES:
            await self._batch.settled.wait()
            self._check_running()
        batch = self._batch
        batch.is_progress = True
        if members["value"] is not None:
            batch.values.append(members["value"])
            batch.size += len(members["value"])
        batch.checkpoint = members["checkpoint"] or batch.checkpoint
        if batch.has_data or time.monotonic() - self._progress_sent_at > self._beat_seconds:
            self._wake()
        if members["checkpoint"]:
            await batch.settled.wait()
            self._check_running()

    async def _send_blob(self, members: dict[str, Any]) -> Any:
        return await self._send("blob", encode_with_bytes(members)[1:-1], may_pipeline=False)

    def _check_running(self) -> None:
        if self._is_cancelled or self.exited.is_set():
            raise lease_lost()

    async def _beat(self) -> None:
        batch = self._sending = self._batch
        self._batch = _Batch()
        members: list[bytes] = []
        if batch.values:
            members.append(b'"offset":%d,"values":[%s]' % (self._offset, b",".join(batch.values)))
        if batch.checkpoint:
            members.append(b'"checkpoint":' + batch.checkpoint)
        if batch.is_progress:
            members.append(b'"progress":true')
            self._progress_sent_at = time.monotonic()
        try:
            # A pipeline repeats a request early, and a late duplicate would restore an older checkpoint.
            await self._send("beat", *members, may_pipeline=batch.checkpoint is None)
            self._offset += len(batch.values)
        except ApusError as error:
            if batch.has_data and not is_lease_lost(error):
                # The stream would have a gap, so the attempt fails even if the handler has returned.
                self._outcome = failure(error, self)
                self._cancel(None)
                self._batch = _Batch()
            elif not is_lease_lost(error):
                logger.warning("cannot renew the lease of %s: %s", self, error)
        batch.settled.set()

    async def _finish(self, wants_next: Callable[[], bool]) -> dict[str, Any] | None:
        """Reports the outcome, and returns the document of the next job, if there is one."""
        if self._outcome is None or self._is_lost:
            return None
        self._is_finishing = True
        members = [self._outcome]
        if self._outcome.startswith(OUTPUT) and wants_next():
            members.append(b'"next":true')
        try:
            response: dict[str, dict[str, Any]] = await self._send("finish", *members)
            return response.get("next")
        except ApusError as error:
            if not is_lease_lost(error):
                with suppress(ApusError):
                    await self._send("finish", failure(error, self))
            return None

    async def _fetch(self, operation: str, body: bytes, *, may_pipeline: bool) -> Any:
        reply = await self._pipelines.fetch(self._actor, operation, body) if may_pipeline else None
        if reply is not None:
            return reply["output"]
        request = Request("POST", f"{self._actor.path}/job/{operation}", self._actor, body, is_job=True)
        return (await self._session.fetch(request))["output"]

    async def _send(self, operation: str, *members: bytes, may_pipeline: bool = True) -> Any:
        """Repeats a request through any outage, because a new owner grants each lease a full period."""
        body = b"{%s}" % b",".join((self._member, *members))
        rejections = 0
        while not self._is_lost:
            try:
                return await self._fetch(operation, body, may_pipeline=may_pipeline)
            except ApusError as error:
                if is_lease_lost(error) and self._decides_loss(operation):
                    self.lose()
                is_outage = isinstance(error, RequestTimeoutError | UnreachableError)
                if error.code == "unauthenticated" and self._has_token_function:
                    is_outage = True
                elif isinstance(error, UnexpectedResponseError) and (operation == "start" or not members):
                    # No limit on the size explains the rejection of such a small request.
                    is_outage = True
                elif isinstance(error, AccessError | UnexpectedResponseError):
                    if isinstance(error, UnexpectedResponseError):
                        # This renews the lease, and waits for as long as the proxy rejects every request.
                        with suppress(ApusError):
                            await self._send("beat", may_pipeline=False)
                    rejections += 1
                    is_outage = rejections <= REJECTION_SECONDS
                if not is_outage and error.group not in ("cluster", "internal", "node"):
                    raise
                logger.warning("%s waits for a node: %s", self, error)
            await asyncio.sleep(1)
        raise lease_lost()

    def _decides_loss(self, operation: str) -> bool:
        """Whether `lease.lost` in the response to an operation is final."""
        if self._is_finishing:
            # A successful `finish` ends this lease, but its response can still contain the next job.
            return operation == "finish"
        # An offer that was withdrawn can return.
        return operation != "start"
