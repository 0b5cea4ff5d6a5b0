"""The Python client for Apus: durable actors and workflows.

Use `Client` in synchronous code and `AsyncClient` with asyncio. Both have the same methods.
`Worker` runs the handlers of remote steps.
"""

from typing import TYPE_CHECKING

from ._actor import AsyncActor
from ._blobs import AsyncBlobs, AsyncBlobTransfers
from ._blocking import Actor, Blobs, BlobTransfers, Client, Stream
from ._client import AsyncClient
from ._codec import Utf8Bytes
from ._documents import ActorInfo, Blob, CommandResult, Event, Run, StreamEvent
from ._errors import (
    AccessError,
    ApusError,
    InvalidRequestError,
    NotFoundError,
    QueueFullError,
    RequestTimeoutError,
    RunCancelledError,
    RunFailedError,
    StreamInterruptedError,
    UnexpectedResponseError,
    UnreachableError,
    UserError,
)
from ._job import AsyncJob, Job, JobCancelled, RetryAfter, Unretryable
from ._slots import Slots
from ._streams import AsyncStream

if TYPE_CHECKING:
    from ._worker import Worker
else:

    def __getattr__(name: str) -> object:
        """Only a program that runs a worker imports its libraries."""
        if name != "Worker":
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from ._worker import Worker

        return Worker


__all__ = [
    "AccessError",
    "Actor",
    "ActorInfo",
    "ApusError",
    "AsyncActor",
    "AsyncBlobTransfers",
    "AsyncBlobs",
    "AsyncClient",
    "AsyncJob",
    "AsyncStream",
    "Blob",
    "BlobTransfers",
    "Blobs",
    "Client",
    "CommandResult",
    "Event",
    "InvalidRequestError",
    "Job",
    "JobCancelled",
    "NotFoundError",
    "QueueFullError",
    "RequestTimeoutError",
    "RetryAfter",
    "Run",
    "RunCancelledError",
    "RunFailedError",
    "Slots",
    "Stream",
    "StreamEvent",
    "StreamInterruptedError",
    "UnexpectedResponseError",
    "UnreachableError",
    "Unretryable",
    "UserError",
    "Utf8Bytes",
    "Worker",
]
