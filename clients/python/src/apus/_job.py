"""The interface that handlers see, and the conversion of their inputs, outputs and exceptions."""

import asyncio
import inspect
import logging
import math
import os
import threading
import traceback
from collections.abc import Callable, Coroutine
from contextlib import suppress
from dataclasses import dataclass
from types import NoneType
from typing import TYPE_CHECKING, Any, Generic, TypeAlias, TypeVar

from ._address import Address
from ._blobs import AsyncBlobTransfers
from ._blocking import BlobTransfers, complete
from ._codec import Result, check_type, checked, decode_checkpoint, decode_input, encode, encode_checkpoint
from ._errors import ApusError
from ._hosting import flush_output

# The type of a job's emitted values. It is `Any` unless the handler specifies it, as in `Job[int]`.
if TYPE_CHECKING:
    import typing_extensions

    Progress = typing_extensions.TypeVar("Progress", default=Any, contravariant=True)
else:
    Progress = TypeVar("Progress", contravariant=True)

VALUE_BYTES_MAX: int = 256 << 10
CHECKPOINT_BYTES_MAX: int = 16 << 10
# Leaves room for the lease in a request of 1 MiB.
OUTPUT_BYTES_MAX: int = (1 << 20) - 1024
MESSAGE_LENGTH_MAX: int = 4000

logger: logging.Logger = logging.getLogger("apus.worker")

# Performs "report" or "blob" for a job. It raises `lease.lost` after the job was cancelled.
# "progress" is a report that an upload sends, instead of the handler.
Call: TypeAlias = Callable[[str, dict[str, Any]], Coroutine[Any, Any, Any]]
# The JSON member of `apus:job-finish` that states how the job ended, such as `"output":1`.
Outcome: TypeAlias = bytes
# The beginning of a successful outcome.
OUTPUT: bytes = b'"output":'


class JobCancelled(asyncio.CancelledError):
    """The job was cancelled, or has moved to another worker. `except Exception` does not catch it."""

    def __str__(self) -> str:
        return "the attempt has ended; the logger apus.worker or `apus runs show` has the reason"


class Unretryable(Exception):
    """Raise this exception, or a subclass, to fail the step regardless of its retry policy."""


class RetryAfter(Exception):
    """Raise this exception to set the delay before the step's next attempt."""

    def __init__(self, seconds: float, message: str = "") -> None:
        super().__init__(message or f"retry after {seconds:g} s")
        self.milliseconds: int = max(0, math.ceil(seconds * 1000))


@dataclass(frozen=True)
class Assignment:
    """The data of one attempt."""

    task: str
    actor: Address
    # The output of `apus:job-start`, or `next` in the output of `apus:job-finish`.
    document: dict[str, Any]


class _JobFacts:
    def __init__(self, assignment: Assignment) -> None:
        self.task: str = assignment.task
        self.kind: str = assignment.actor.kind
        self.key: tuple[str, ...] = assignment.actor.key
        self.step: str = assignment.document["step"]
        self.attempt: int = assignment.document["attempt"]
        self.idempotency_key: str = assignment.document["idempotencyKey"]
        self.checkpoint: Any = assignment.document.get("checkpoint")
        self.traceparent: str | None = assignment.document.get("traceparent")

    def checkpoint_as(self, target: type[Result]) -> Result | None:
        """Converts the checkpoint to a type, such as a dataclass. Raises `TypeError` if it does not match."""
        return decode_checkpoint(self.checkpoint, target)

    def __str__(self) -> str:
        return f"attempt {self.attempt} of step {self.step} of {self.kind} {'/'.join(self.key)}"


class AsyncJob(_JobFacts, Generic[Progress]):
    """One attempt of a remote step, for an `async` handler. Cancelling the job cancels the handler's task.

    `idempotency_key` is the same for all attempts, and `checkpoint` is the last one of an earlier attempt.
    `checkpoint=None` saves nothing, so the previous checkpoint remains.
    With an annotation such as `AsyncJob[int]`, type checkers verify the values that you emit.
    """

    def __init__(self, assignment: Assignment, call: Call) -> None:
        super().__init__(assignment)
        self._call: Call = call
        self.blobs: AsyncBlobTransfers = _JobBlobs(call)

    async def emit(self, value: Progress, *, checkpoint: object = None) -> None:
        """Appends a value to the step's progress stream. With a checkpoint, waits until both are stored."""
        await self._report(_within(encode(value), VALUE_BYTES_MAX, "value"), checkpoint)

    async def heartbeat(self, *, checkpoint: object = None) -> None:
        """Restarts the step's timeout. With a checkpoint, waits until the checkpoint is stored."""
        await self._report(None, checkpoint)

    async def _report(self, value: bytes | None, checkpoint: object) -> None:
        saved: bytes | None = None
        if checkpoint is not None:
            saved = _within(encode_checkpoint(checkpoint), CHECKPOINT_BYTES_MAX, "checkpoint")
        await _perform(self._call, "report", {"value": value, "checkpoint": saved})


class Job(_JobFacts, Generic[Progress]):
    """The synchronous form of `AsyncJob`. After a cancellation, its methods raise `JobCancelled`."""

    def __init__(self, assignment: Assignment, call: Call, cancelled: threading.Event) -> None:
        super().__init__(assignment)
        self._inner: AsyncJob = AsyncJob(assignment, call)
        self._cancelled: threading.Event = cancelled
        self.blobs: BlobTransfers = BlobTransfers(self._inner.blobs)

    @property
    def is_cancelled(self) -> bool:
        return self._cancelled.is_set()

    def emit(self, value: Progress, *, checkpoint: object = None) -> None:
        """Appends a value to the step's progress stream. With a checkpoint, waits until both are stored."""
        complete(self._inner.emit(value, checkpoint=checkpoint))

    def heartbeat(self, *, checkpoint: object = None) -> None:
        """Restarts the step's timeout. With a checkpoint, waits until the checkpoint is stored."""
        complete(self._inner.heartbeat(checkpoint=checkpoint))

    def sleep(self, seconds: float) -> None:
        """Sleeps, but raises `JobCancelled` as soon as the job is cancelled."""
        if self._cancelled.wait(seconds):
            raise JobCancelled


class _JobBlobs(AsyncBlobTransfers):
    _part_bytes_max: int = 4 << 20

    def __init__(self, call: Call) -> None:
        self._job_call: Call = call

    async def _report_progress(self) -> None:
        await _perform(self._job_call, "progress", {"value": None, "checkpoint": None})

    async def _read_part(self, owner: Address | None, blob_id: str, offset: int) -> bytes:
        return bytes(await self._call(owner, "read", {"id": blob_id, "offset": offset}))

    async def _call(
        self, owner: Address | None, operation: str, members: dict[str, Any], timeout: float | None = None
    ) -> Any:
        present = {name: value for name, value in members.items() if value is not None}
        return await _perform(self._job_call, "blob", {"op": operation, **present})


async def _perform(call: Call, operation: str, members: dict[str, Any]) -> Any:
    try:
        return await call(operation, members)
    except ApusError as error:
        if is_lease_lost(error):
            raise JobCancelled from None
        raise


class Handler:
    """A user's function, which receives the input as the annotated type of its second parameter."""

    def __init__(
        self, function: Callable[..., Any], declared_input: Any = Any, declared_output: Any = Any
    ) -> None:
        signature = inspect.signature(function, eval_str=True)
        try:
            signature.bind("job", "input")
        except TypeError:
            raise TypeError(f"the handler {function!r} must take a job and an input") from None
        self.function: Callable[..., Any] = function
        forms = (function, inspect.unwrap(function), type(function).__call__)
        self.is_async: bool = any(map(inspect.iscoroutinefunction, forms))
        parameter = list(signature.parameters.values())[:2][-1]
        target = declared_input if parameter.annotation is parameter.empty else parameter.annotation
        self._input_type: Any = Any if target in (None, NoneType) else target
        self._declared_input: Any = declared_input
        self._declared_output: Any = declared_output
        check_type(self._input_type, "the input")

    def __reduce__(self) -> tuple[Any, ...]:
        """Lets a child process read the annotation again, because not every annotation can be pickled."""
        return Handler, (self.function, self._declared_input, self._declared_output)

    def call(self, job: Job | AsyncJob, assignment: Assignment) -> Any:
        return self.function(job, decode_input(assignment.document.get("input"), self._input_type))

    def run(self, job: Job, assignment: Assignment) -> Outcome:
        process = os.getpid()
        status = 0
        try:
            return success(self.call(job, assignment), self._declared_output)
        except BaseException as error:
            status = _exit_status(error)
            return failure(error, job)
        finally:
            # A child from `os.fork` must not report an outcome for its parent.
            if os.getpid() != process:
                flush_output()
                os._exit(status)

    async def run_async(self, job: AsyncJob, assignment: Assignment) -> Outcome:
        try:
            return success(await self.call(job, assignment), self._declared_output)
        except BaseException as error:
            return failure(error, job)


def success(output: object, declared: Any = Any) -> Outcome:
    try:
        content: bytes = encode(checked(output, declared, "the output"), "the output")
        return OUTPUT + _within(content, OUTPUT_BYTES_MAX, "output")
    except (TypeError, ValueError) as error:
        raise Unretryable(str(error)) from error


def failure(error: BaseException, job: object) -> Outcome:
    """Never raises, because a job without an outcome would keep its lease and its slot."""
    if not isinstance(error, asyncio.CancelledError):
        with suppress(Exception):
            logger.warning("%s failed", job, exc_info=error)
    try:
        message = str(error)
    except BaseException:
        message = "the exception cannot be converted to text"
    document: dict[str, object] = {
        "type": type(error).__name__,
        "message": message[:MESSAGE_LENGTH_MAX].encode(errors="replace").decode(),
        "retryable": not isinstance(error, Unretryable),
    }
    with suppress(BaseException):
        lines = "".join(traceback.format_exception(error))
        document["traceback"] = lines[-MESSAGE_LENGTH_MAX:].encode(errors="replace").decode()
    # A subclass may not have called the initializer.
    if isinstance(error, RetryAfter) and hasattr(error, "milliseconds"):
        document["retryAfterMs"] = error.milliseconds
    return b'"error":' + encode(document)


def lease_lost() -> ApusError:
    return ApusError("lease", "lost", "the job was cancelled, or has moved to another worker")


def is_lease_lost(error: ApusError) -> bool:
    return (error.group, error.code) == ("lease", "lost")


def _exit_status(error: BaseException) -> int:
    if not isinstance(error, SystemExit):
        return 1
    code = error.code or 0
    return code if isinstance(code, int) else 1


def _within(content: bytes, limit: int, name: str) -> bytes:
    if len(content) > limit:
        raise ValueError(f"the {name} has {len(content):,} bytes of JSON; the limit is {limit:,}")
    return content
