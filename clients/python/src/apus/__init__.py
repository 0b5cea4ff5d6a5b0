"""The Python client for Apus: durable actors and workflows.

Use `Client` in synchronous code and `AsyncClient` with asyncio. Both have the same methods.
"""

from ._actor import AsyncActor
from ._blobs import AsyncBlobs
from ._blocking import Actor, Blobs, Client, Stream
from ._client import AsyncClient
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
from ._streams import AsyncStream

__all__ = [
    "AccessError",
    "Actor",
    "ActorInfo",
    "ApusError",
    "AsyncActor",
    "AsyncBlobs",
    "AsyncClient",
    "AsyncStream",
    "Blob",
    "Blobs",
    "Client",
    "CommandResult",
    "Event",
    "InvalidRequestError",
    "NotFoundError",
    "QueueFullError",
    "RequestTimeoutError",
    "Run",
    "RunCancelledError",
    "RunFailedError",
    "Stream",
    "StreamEvent",
    "StreamInterruptedError",
    "UnexpectedResponseError",
    "UnreachableError",
    "UserError",
]
