"""Transfers blobs in parts, each of which can be repeated after a failover."""

import inspect
import secrets
import time
from abc import ABC, abstractmethod
from collections.abc import AsyncGenerator, AsyncIterable, Iterable
from contextlib import aclosing, suppress
from typing import IO, Any, Protocol, TypeAlias

from ._address import Address, path_segment
from ._codec import decode, encode_with_bytes
from ._cursor import Opened
from ._documents import Blob
from ._errors import ApusError
from ._session import Request, Session
from ._streams import AsyncStream

PART_BYTES: int = 256 << 10
DOWNLOAD_BYTES: int = 4 << 20
# A job transfers small parts if its handler needs longer than this for one.
SLOW_PART_SECONDS: float = 0.1


class AsyncFile(Protocol):
    """A file that is read with `await`, such as FastAPI's `UploadFile`."""

    async def read(self, size: int, /) -> bytes: ...


Content: TypeAlias = bytes | IO[bytes] | AsyncFile | Iterable[bytes] | AsyncIterable[bytes]


class AsyncBlobTransfers(ABC):
    """Stores and reads blobs, for an actor's client or for a job."""

    _part_bytes_max: int = PART_BYTES

    async def store(
        self, content: Content, *, name: str | None = None, content_type: str | None = None
    ) -> Blob:
        """Uploads bytes, a binary file or an iterable of bytes."""
        upload = {"id": secrets.token_hex(16), "name": name, "contentType": content_type}
        offset, pending = 0, bytearray()
        written_at = time.monotonic()
        reported_at = written_at

        async def write(part: bytes, size: int | None) -> Any:
            members = {**upload, "offset": offset, "bytes": part, "size": size}
            return await self._call(None, "write", members)

        try:
            async with aclosing(_pieces(content)) as pieces:
                async for piece in pieces:
                    pending += _as_bytes(piece)
                    is_slow = time.monotonic() - written_at > SLOW_PART_SECONDS
                    # Keep some bytes back, because the last part must state the size.
                    while len(pending) > (PART_BYTES if is_slow else self._part_bytes_max):
                        count = min((len(pending) - 1) // PART_BYTES * PART_BYTES, self._part_bytes_max)
                        await write(bytes(memoryview(pending)[:count]), None)
                        del pending[:count]
                        offset += count
                        written_at = time.monotonic()
                    if len(piece) > 0 and time.monotonic() - max(written_at, reported_at) > SLOW_PART_SECONDS:
                        await self._report_progress()
                        reported_at = time.monotonic()
            return decode(await write(bytes(pending), offset + len(pending)), Blob)
        except Exception:
            # The node deletes an abandoned upload only after an hour.
            if offset > 0:
                with suppress(ApusError):
                    await self._call(None, "abort", {"id": upload["id"]}, timeout=2)
            raise

    async def read(self, blob: Blob | str) -> bytes:
        """Downloads a whole blob, given its reference or the ID of one of this actor's blobs."""
        owner, blob_id = _locate(blob)
        content = bytearray()
        while part := await self._read_part(owner, blob_id, len(content)):
            content += part
        return bytes(content)

    def read_parts(self, blob: Blob | str, *, offset: int = 0) -> AsyncStream[bytes]:
        """Downloads a blob from a byte offset, in parts of up to 4 MiB."""
        if offset < 0:
            raise ValueError(f"the offset must not be negative, but is {offset}")
        owner, blob_id = _locate(blob)

        async def parts(offset: int) -> AsyncGenerator[bytes | Opened, None]:
            yield Opened()
            while content := await self._read_part(owner, blob_id, offset):
                offset += len(content)
                yield content

        return AsyncStream(parts(offset))

    async def _report_progress(self) -> None:
        """Called when a slow source yields bytes that do not fill a part."""
        return

    @abstractmethod
    async def _read_part(self, owner: Address | None, blob_id: str, offset: int) -> bytes:
        """Returns the next bytes of a blob, which are empty at its end."""

    @abstractmethod
    async def _call(
        self, owner: Address | None, operation: str, members: dict[str, Any], timeout: float | None = None
    ) -> Any:
        """Performs `apus:blob-OPERATION`, and returns its output. `None` selects the store's own actor."""


class AsyncBlobs(AsyncBlobTransfers):
    """The blobs of one actor. To accept uploads, its kind must set `uploadBytesMax`.

    The client's timeout applies to each part, not to a whole transfer.
    """

    def __init__(self, session: Session, address: Address) -> None:
        self._session: Session = session
        self._address: Address = address

    def list(self) -> AsyncStream[Blob]:
        """Lists the actor's blobs."""

        async def blobs() -> AsyncGenerator[Blob | Opened, None]:
            yield Opened()
            page: dict[str, Any] = {"blobs": [], "more": True}
            while page["more"]:
                after = page["blobs"][-1]["id"] if page["blobs"] else None
                page = await self._call(None, "list", {"after": after})
                for document in page["blobs"]:
                    yield decode(document, Blob)

        return AsyncStream(blobs())

    async def delete(self, blob: Blob | str) -> None:
        """Deletes a blob. It is not an error if the blob does not exist."""
        owner, blob_id = _locate(blob)
        address = owner or self._address
        await self._session.fetch(Request("DELETE", f"{address.path}/blobs/{path_segment(blob_id)}", address))

    async def _read_part(self, owner: Address | None, blob_id: str, offset: int) -> bytes:
        address, wanted = owner or self._address, range(offset, offset + DOWNLOAD_BYTES)
        request = Request("GET", f"{address.path}/blobs/{path_segment(blob_id)}", address, byte_range=wanted)
        return bytes(await self._session.fetch(request))

    async def _call(
        self, owner: Address | None, operation: str, members: dict[str, Any], timeout: float | None = None
    ) -> Any:
        address = owner or self._address
        body = encode_with_bytes({name: value for name, value in members.items() if value is not None})
        path = f"{address.path}/actions/apus:blob-{operation}"
        return (await self._session.fetch(Request("POST", path, address, body, timeout=timeout)))["output"]


def _locate(blob: Blob | str) -> tuple[Address | None, str]:
    if isinstance(blob, str):
        return None, blob
    if not all(hasattr(blob, name) for name in ("kind", "key", "id")):
        raise TypeError(
            f"expected a Blob or a blob's ID, but got {type(blob).__name__}; "
            "to receive a result as a Blob, pass returns=apus.Blob"
        )
    return Address.of(blob.kind, blob.key), blob.id


def _as_bytes(piece: Any) -> memoryview | bytes:
    """Checks a piece of content. NumPy would treat `bytearray += piece` as arithmetic."""
    # The memory of a NumPy value can hold pointers, padding or masked items instead of its data.
    is_array = hasattr(piece, "dtype") and not isinstance(piece, bytes)
    if not is_array:
        with suppress(TypeError):
            view = memoryview(piece)
            return view if view.c_contiguous else view.tobytes()
    raise TypeError(
        f"a blob's content must be bytes, but contains {type(piece).__name__}; "
        "convert an array with tobytes(), and text with encode()"
    )


async def _pieces(content: Content) -> AsyncGenerator[bytes, None]:
    if isinstance(content, str):
        raise TypeError("a blob's content must be bytes or a binary file; encode the text, or open the path")
    if isinstance(content, bytes | bytearray | memoryview):
        for start in range(0, len(content), PART_BYTES):
            yield bytes(content[start : start + PART_BYTES])
    elif isinstance(content, AsyncIterable):
        async for piece in content:
            yield piece
    elif hasattr(content, "read"):
        while piece := await _read_piece(content):
            yield piece
    else:
        for piece in content:
            yield piece


async def _read_piece(file: Any) -> bytes:
    # `UploadFile` wraps an ordinary file, which the synchronous client can read too.
    is_wrapper = inspect.iscoroutinefunction(file.read) and hasattr(file, "file")
    piece = (file.file if is_wrapper else file).read(PART_BYTES)
    if inspect.isawaitable(piece):
        piece = await piece
    if isinstance(piece, str):
        raise TypeError("the file is open in text mode; open it with mode 'rb'")
    # `bytes(3)` would be three zeros.
    if isinstance(piece, int | None):
        raise TypeError(f"the file's read method must return bytes, but returned {type(piece).__name__}")
    return bytes(piece)
