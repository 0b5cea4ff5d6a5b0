"""The parts of a small HTTP/1.1 client that both transports share: idle connections, and responses.

`httpx` needs several times as much CPU for each request, and more with many open connections. It would
limit a worker to about 100 jobs per second. `test_transports.py` keeps the transports alike.
"""

import time
from collections import deque
from contextlib import suppress
from dataclasses import dataclass
from typing import Generic, Protocol, TypeVar

import httpx

IDLE_CONNECTIONS_MAX: int = 256
# Firewalls and load balancers can drop an idle connection silently.
IDLE_SECONDS: float = 30
PIECE_BYTES: int = 64 << 10
# The errors with which the functions of this module reject a response.
INVALID_RESPONSE: tuple[type[Exception], ...] = (EOFError, LookupError, ValueError)
_NEEDED_HEADERS: tuple[bytes, ...] = (
    b"content-type",
    b"content-encoding",
    b"retry-after",
    b"x-keep-alive-ms",
)


class Reader(Protocol):
    """The part of `asyncio.StreamReader` that reading a response needs."""

    async def read(self, count: int, /) -> bytes: ...

    async def readuntil(self, separator: bytes, /) -> bytes: ...


class Reusable(Protocol):
    idle_since: float

    def is_clean(self) -> bool:
        """Whether nothing has arrived since the last response. Such data would be taken for the next one."""

    def abort(self) -> None: ...


Connection = TypeVar("Connection", bound=Reusable)


class Connections(Generic[Connection]):
    """The connections to one server. Threads need no lock, because removing an idle connection is atomic."""

    def __init__(self) -> None:
        # The oldest connection is first.
        self._idle: deque[Connection] = deque()
        self._open: set[Connection] = set()
        self._is_closed: bool = False

    def add(self, connection: Connection) -> Connection:
        self._open.add(connection)
        return connection

    def take(self, retired_at: float) -> Connection | None:
        """Returns an idle connection that was used after `retired_at`, if there is one."""
        used_after = max(retired_at, time.monotonic() - IDLE_SECONDS)
        with suppress(IndexError):
            while self._idle[0].idle_since < used_after:
                self.abort(self._idle.popleft())
            while not (connection := self._idle.pop()).is_clean():
                self.abort(connection)
            return connection
        return None

    def release(self, connection: Connection, *, is_reusable: bool) -> None:
        if is_reusable and len(self._idle) < IDLE_CONNECTIONS_MAX and not self._is_closed:
            connection.idle_since = time.monotonic()
            self._idle.append(connection)
        else:
            self.abort(connection)

    def abort(self, connection: Connection) -> None:
        connection.abort()
        self._open.discard(connection)

    def close(self) -> None:
        self._is_closed = True
        self._idle.clear()
        for connection in list(self._open):
            self.abort(connection)


@dataclass
class Head:
    status: int
    # The names and the values are in lower case.
    headers: dict[bytes, bytes]
    keeps_alive: bool

    @property
    def is_event_stream(self) -> bool:
        return self.headers.get(b"content-type", b"").startswith(b"text/event-stream")

    @property
    def is_chunked(self) -> bool:
        return b"chunked" in self.headers.get(b"transfer-encoding", b"")

    @property
    def needed_headers(self) -> dict[bytes, bytes]:
        return {name: self.headers[name] for name in _NEEDED_HEADERS if name in self.headers}


async def read_head(reader: Reader) -> Head:
    status = 100
    while status < 200:
        first, *lines = (await reader.readuntil(b"\r\n\r\n"))[:-4].lower().split(b"\r\n")
        status = int(first.split()[1])
    headers = {name: value.strip() for name, _, value in (line.partition(b":") for line in lines)}
    keeps_alive = first.startswith(b"http/1.1") and b"close" not in headers.get(b"connection", b"")
    return Head(status, headers, keeps_alive)


async def read_response(reader: Reader, head: Head) -> tuple[httpx.Response, bool]:
    """Returns the response, and whether the connection can carry another request."""
    is_reusable = head.keeps_alive
    if head.status in (204, 304):
        body = b""
    elif head.is_event_stream:
        # The session rejects an unexpected stream, which may never end.
        body, is_reusable = b"", False
    elif head.is_chunked:
        body = await _read_chunks(reader)
    elif b"content-length" in head.headers:
        body = await read_exactly(reader, int(head.headers[b"content-length"]))
    else:
        body, is_reusable = await _read_to_end(reader), False
    # `httpx` decompresses the body, in case a proxy has ignored `Accept-Encoding`.
    response = httpx.Response(head.status, headers=head.needed_headers, content=body)
    # A server can send 408 before it has seen the request, so another response may follow.
    return response, is_reusable and head.status != 408


async def read_exactly(reader: Reader, count: int) -> bytes:
    """Needs less CPU for a large body than asyncio's `readexactly`, which keeps copying its buffer."""
    if count < 0:
        raise ValueError("the content length is negative")
    pieces: list[bytes] = []
    while count > 0:
        piece = await reader.read(count)
        if not piece:
            raise EOFError("the connection closed before the end of the body")
        pieces.append(piece)
        count -= len(piece)
    return b"".join(pieces)


async def read_chunk(reader: Reader) -> bytes:
    """Returns no bytes for the last chunk."""
    size = int((await reader.readuntil(b"\r\n")).split(b";")[0], 16)
    if size < 0:
        raise ValueError("the chunk size is negative")
    return (await read_exactly(reader, size + 2))[:-2] if size else b""


async def _read_chunks(reader: Reader) -> bytes:
    chunks: list[bytes] = []
    while chunk := await read_chunk(reader):
        chunks.append(chunk)
    # Skip the trailers.
    while await reader.readuntil(b"\r\n") != b"\r\n":
        pass
    return b"".join(chunks)


async def _read_to_end(reader: Reader) -> bytes:
    pieces: list[bytes] = []
    while piece := await reader.read(PIECE_BYTES):
        pieces.append(piece)
    return b"".join(pieces)
