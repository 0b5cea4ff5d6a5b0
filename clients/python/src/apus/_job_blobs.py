"""Transfers the content of a job's blobs over the HTTP routes. This code runs on the worker's own event loop.

A part that fails for any reason is repeated with `apus:job-blob`. That action needs base64, but it waits
through outages and reports the node's errors.
"""

import asyncio
import base64
import time
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any
from urllib.parse import quote, urlencode

from ._address import Address, path_segment
from ._blobs import DOWNLOAD_BYTES, PART_BYTES, SLOW_PART_SECONDS
from ._session import Reply, Request, Session

# The default limit of nginx on the body of a request.
PROXY_BODY_BYTES: int = 1 << 20
# How long the routes are avoided after a failure.
PAUSE_SECONDS: float = 30
READS_AHEAD_MAX: int = 4


class BlobRoutes:
    """Transfers one part of each blob in the background, while the handler works on another."""

    def __init__(
        self, session: Session, actor: Address, lease: str, call: Callable[[dict[str, Any]], Awaitable[Any]]
    ) -> None:
        self._session: Session = session
        self._actor: Address = actor
        self._lease: str = lease
        self._call: Callable[[dict[str, Any]], Awaitable[Any]] = call
        self._paused_until: float = 0
        self._body_bytes_max: int | None = None
        self._read_at: float = 0
        # The transfers in the background, by the blob's ID and, for a read, its offset.
        self._writes: dict[str, asyncio.Task[Any]] = {}
        self._reads: dict[tuple[str, int], asyncio.Task[bytes]] = {}

    async def perform(self, members: dict[str, Any]) -> Any:
        """Takes the input of `apus:job-blob`. A read returns bytes, and only a last write has a result."""
        if members["op"] == "read":
            return await self._read_ahead(members["id"], members["offset"])
        if previous := self._writes.pop(members["id"], None):
            await previous
        if members["op"] != "write":
            return await self._call(members)
        if "size" in members:
            return await self._write(members)
        self._writes[members["id"]] = _in_background(self._write(members))
        return None

    def close(self) -> None:
        for transfer in (*self._writes.values(), *self._reads.values()):
            transfer.cancel()

    async def _read_ahead(self, blob_id: str, offset: int) -> bytes:
        # A slow reader gets small parts, because each request restarts the step's timeout.
        size = DOWNLOAD_BYTES if time.monotonic() - self._read_at < SLOW_PART_SECONDS else PART_BYTES
        content = await (self._reads.pop((blob_id, offset), None) or self._read(blob_id, offset, size))
        following = (blob_id, offset + len(content))
        if len(content) >= PART_BYTES and following not in self._reads:
            if len(self._reads) == READS_AHEAD_MAX:
                self._reads.pop(next(iter(self._reads))).cancel()
            self._reads[following] = _in_background(self._read(*following, size))
        self._read_at = time.monotonic()
        return content

    async def _read(self, blob_id: str, offset: int, size: int) -> bytes:
        if self._is_usable:
            wanted = range(offset, offset + size)
            reply = await self._send("GET", f"/{path_segment(blob_id)}", {}, byte_range=wanted)
            if reply and reply.response.status_code == 206 and reply.document:
                return bytes(reply.document)
            # An empty response suggests the end of the blob, but could also be from a proxy.
            if reply is None or reply.document:
                self._pause()
        return base64.b64decode(await self._call({"op": "read", "id": blob_id, "offset": offset}))

    async def _write(self, members: dict[str, Any]) -> Any:
        content: bytes = members["bytes"]
        sent = 0
        while True:
            uses_route = self._is_usable
            size = (self._body_bytes_max or len(content)) if uses_route else PART_BYTES
            piece = members | {"offset": members["offset"] + sent, "bytes": content[sent : sent + size]}
            receipt = await (self._upload(piece) if uses_route else self._call(piece))
            if receipt is not None:
                sent += size
                if sent >= len(content):
                    return receipt
            elif size > PROXY_BODY_BYTES:
                self._body_bytes_max = PROXY_BODY_BYTES
            else:
                self._pause()

    async def _upload(self, piece: dict[str, Any]) -> Any:
        """Returns the node's receipt for a piece of a blob, or `None`."""
        parameters = {name: value for name, value in piece.items() if name not in ("op", "bytes")}
        reply = await self._send("POST", "", parameters, body=piece["bytes"])
        receipt = (reply and reply.document) or {}
        return receipt if receipt.get("id") == piece["id"] or "offset" in receipt else None

    async def _send(
        self, method: str, suffix: str, parameters: dict[str, Any], **options: Any
    ) -> Reply | None:
        query = urlencode(parameters | {"lease": self._lease}, quote_via=quote)
        path = f"{self._actor.path}/blobs{suffix}?{query}"
        return await self._session.send_once(Request(method, path, self._actor, is_job_blob=True, **options))

    @property
    def _is_usable(self) -> bool:
        return time.monotonic() >= self._paused_until

    def _pause(self) -> None:
        self._paused_until = time.monotonic() + PAUSE_SECONDS


def _in_background(transfer: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
    task = asyncio.create_task(transfer)
    # The handler may never continue the transfer, and asyncio would then log its error.
    task.add_done_callback(lambda task: task.cancelled() or task.exception())
    return task
