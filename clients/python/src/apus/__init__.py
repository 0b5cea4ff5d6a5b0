"""The Python client for Apus: durable actors and workflows.

Use `Client` in synchronous code and `AsyncClient` with asyncio. Both have the same methods.
`Worker` runs the handlers of remote steps.
"""

from importlib import import_module
from typing import TYPE_CHECKING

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

# These modules load on first use, because their libraries take most of the time of an import.
_NAMES_BY_MODULE: dict[str, tuple[str, ...]] = {
    "._actor": ("AsyncActor",),
    "._blobs": ("AsyncBlobs", "AsyncBlobTransfers"),
    "._blocking": ("Actor", "Blobs", "BlobTransfers", "Client", "Stream"),
    "._client": ("AsyncClient",),
    "._codec": ("Utf8Bytes",),
    "._documents": ("ActorInfo", "Blob", "CommandResult", "Event", "Run", "StreamEvent"),
    "._job": ("AsyncJob", "Job", "JobCancelled", "RetryAfter", "Unretryable"),
    "._slots": ("Slots",),
    "._streams": ("AsyncStream",),
    "._worker": ("Worker",),
}

if TYPE_CHECKING:
    from ._actor import AsyncActor
    from ._blobs import AsyncBlobs, AsyncBlobTransfers
    from ._blocking import Actor, Blobs, BlobTransfers, Client, Stream
    from ._client import AsyncClient
    from ._codec import Utf8Bytes
    from ._documents import ActorInfo, Blob, CommandResult, Event, Run, StreamEvent
    from ._job import AsyncJob, Job, JobCancelled, RetryAfter, Unretryable
    from ._slots import Slots
    from ._streams import AsyncStream
    from ._worker import Worker
else:

    def __getattr__(name: str) -> object:
        for module, names in _NAMES_BY_MODULE.items():
            if name in names:
                globals()[name] = getattr(import_module(module, __name__), name)
                return globals()[name]
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")

    def __dir__() -> list[str]:
        return sorted({*globals(), *__all__})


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
