"""Runs a worker's handlers without a node."""

import asyncio
import secrets
import threading
from collections.abc import Callable
from typing import Any

from ._address import Address
from ._blobs import PART_BYTES
from ._blocking import BlobTransfers
from ._codec import encode, encode_checkpoint, parse
from ._errors import NotFoundError
from ._job import Assignment, AsyncJob, Handler, Job, lease_lost, success

__all__ = ["FakeStep"]


class FakeStep:
    """A remote step in memory. Each call of `run` is one attempt, which receives the last checkpoint.

        step = FakeStep()
        output = step.run(transcode, step.blobs.store(b"frames"))
        assert step.emitted == [50, 100] and step.blobs.read(output) == b"movie"

    Args:
        checkpoint: The checkpoint for the first attempt.
        cancel_after: The number of `emit` and `heartbeat` calls after which the first attempt is cancelled.
    """

    def __init__(self, *, checkpoint: object = None, cancel_after: int | None = None) -> None:
        # The values of all attempts, and the last checkpoint, as JSON values.
        self.emitted: list[Any] = []
        self.checkpoint: Any = parse(encode_checkpoint(checkpoint))
        self.attempts: int = 0
        self._cancel_after: int | None = cancel_after
        self._reports: int = 0
        self._cancelled: threading.Event = threading.Event()
        self._idempotency_key: str = secrets.token_hex(16)
        self._contents: dict[str, bytearray] = {}
        self.blobs: BlobTransfers = Job(self._assignment(None), self._transfer, threading.Event()).blobs

    def run(self, handler: Callable[..., Any], input: object = None) -> Any:
        """Returns the handler's output, or raises its exception. The input passes through JSON."""
        parsed = Handler(handler)
        if parsed.is_async:
            return asyncio.run(self.run_async(handler, input))
        assignment = self._begin(input)
        return _checked(parsed.call(Job(assignment, self._call, self._cancelled), assignment))

    async def run_async(self, handler: Callable[..., Any], input: object = None) -> Any:
        """Runs an `async` handler on the caller's event loop."""
        assignment = self._begin(input)
        return _checked(await Handler(handler).call(AsyncJob(assignment, self._call), assignment))

    def _begin(self, input: object) -> Assignment:
        self.attempts += 1
        self._cancelled.clear()
        self._cancel_if_due()
        return self._assignment(input)

    def _assignment(self, input: object) -> Assignment:
        document = {"input": input, "checkpoint": self.checkpoint, "attempt": self.attempts}
        document |= {"step": "test", "idempotencyKey": self._idempotency_key}
        content = encode(document)
        return Assignment("test", Address("test", ("test",)), parse(content))

    def _cancel_if_due(self) -> None:
        if self.attempts == 1 and self._reports == self._cancel_after:
            self._cancelled.set()

    async def _call(self, operation: str, members: dict[str, Any]) -> Any:
        if self._cancelled.is_set():
            raise lease_lost()
        if operation in ("blob", "progress"):
            return await self._transfer(operation, members)
        if members["value"] is not None:
            self.emitted.append(parse(members["value"]))
        if members["checkpoint"] is not None:
            self.checkpoint = parse(members["checkpoint"])
        self._reports += 1
        self._cancel_if_due()

    async def _transfer(self, operation: str, members: dict[str, Any]) -> Any:
        if operation == "progress":
            return None
        blob_id = members["id"]
        if members["op"] == "write":
            self._contents.setdefault(blob_id, bytearray()).extend(members["bytes"])
            return {"kind": "test", "key": ["test"], "contentType": "application/octet-stream"} | members
        if members["op"] == "abort":
            del self._contents[blob_id]
            return {}
        if blob_id not in self._contents:
            raise NotFoundError("blob", "not_found", f"blob {blob_id} not found; create it with blobs.store")
        return bytes(self._contents[blob_id][members["offset"] : members["offset"] + PART_BYTES])


def _checked(output: Any) -> Any:
    """Rejects an output that a worker could not send."""
    success(output)
    return output
