"""The asyncio transport."""

import asyncio
import select
import ssl
import time
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterable
from dataclasses import dataclass
from typing import SupportsIndex

import httpx

from ._http import (
    INVALID_RESPONSE,
    PIECE_BYTES,
    Connections,
    Head,
    read_chunk,
    read_exactly,
    read_head,
    read_response,
)
from ._outgoing import Node, Outgoing
from ._progress import Progress, ProgressTimeout, current_progress
from ._proxies import port_of
from ._sockets import AsyncBackend, setting
from ._transport import ProcessLocal, Transport

# The extra time in which `httpx` reports a connect timeout, which proves that a request was not sent.
CONNECT_REPORT_SECONDS: float = 0.05
# Without a buffer, asyncio allocates this much for each read, which takes three more system calls with glibc.
READ_BUFFER_BYTES: int = 256 << 10
_READ_ERRORS: tuple[type[Exception], ...] = (*INVALID_RESPONSE, OSError, asyncio.LimitOverrunError)


class PooledTransport(Transport):
    """Reads each response completely. It leaves streams, downloads and forward proxies to `httpx`.

    With `reads_events`, it also reads event streams, which must have small events, as a worker's do.
    """

    def __init__(self, tls: ssl.SSLContext | None, *, reads_events: bool = False) -> None:
        super().__init__(tls)
        self._reads_events: bool = reads_events
        self._loops: ProcessLocal[asyncio.AbstractEventLoop, _LoopServers] = ProcessLocal()

    async def open(self, request: Outgoing) -> httpx.Response:
        server = await self._server(request.node)
        needs_httpx = request.is_stream and not self._reads_events
        if server.is_direct and not needs_httpx:
            return await server.exchange(request, self._retired_at)
        if server.adapter is None:
            server.adapter = self._adapter(httpx.AsyncHTTPTransport, request.node.url)
            server.adapter._pool._network_backend = AsyncBackend(lambda: self._retired_at)
        progress = Progress(
            request.seconds + CONNECT_REPORT_SECONDS, request.deadline + CONNECT_REPORT_SECONDS
        )
        # `httpx` would apply a read timeout to the body too, whose limits `chunks` sets.
        timeout = httpx.Timeout(None, connect=request.seconds)
        try:
            async with ProgressTimeout(progress):
                with setting(current_progress, progress):
                    return await server.adapter.handle_async_request(request.for_httpx(timeout))
        except TimeoutError as error:
            raise httpx.ReadTimeout("timed out") from error
        except ssl.SSLError as error:
            raise httpx.ReadError(str(error)) from error

    async def chunks(
        self, response: httpx.Response, silence: float, deadline: float
    ) -> AsyncGenerator[bytes, None]:
        if response.is_stream_consumed:
            yield response.content
            return
        chunks = response.aiter_bytes()
        while True:
            try:
                async with asyncio.timeout(min(silence, deadline - time.monotonic())):
                    chunk = await anext(chunks, None)
            except TimeoutError as error:
                raise httpx.ReadTimeout("timed out") from error
            except ssl.SSLError as error:
                raise httpx.ReadError(str(error)) from error
            if chunk is None:
                return
            yield chunk

    async def release(self, response: httpx.Response) -> None:
        await response.aclose()

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def close(self) -> None:
        loops = self._loops.entries
        own = loops.pop(asyncio.get_running_loop(), None)
        # Each other loop closes its connections when their `lifetime` is released.
        loops.clear()
        if own:
            await own.lifetime.aclose()

    async def _server(self, node: Node) -> "_Server":
        loops = self._loops.entries
        own = loops.get(asyncio.get_running_loop())
        if own is None:
            for loop in list(loops):
                if loop.is_closed():
                    loops.pop(loop, None)
            own = loops[asyncio.get_running_loop()] = _LoopServers()
            await anext(own.lifetime)
        if node.origin not in own.servers:
            tls = self.tls_for(node.url)
            own.servers[node.origin] = _Server(tls, is_direct=self.proxies.choose(node.url) is None)
        return own.servers[node.origin]


class _LoopServers:
    """The connections of one event loop, which no other loop can use or close."""

    def __init__(self) -> None:
        self.servers: dict[bytes, _Server] = {}
        # A loop has no shutdown hook, but it closes each suspended generator before it ends.
        self.lifetime: AsyncGenerator[None, None] = self._close_at_end(self.servers)

    @staticmethod
    async def _close_at_end(servers: dict[bytes, "_Server"]) -> AsyncGenerator[None, None]:
        try:
            yield
        finally:
            for server in list(servers.values()):
                await server.close()


class _Reader(asyncio.StreamReader):
    progress: Progress | None = None

    def feed_data(self, data: Iterable[SupportsIndex]) -> None:
        if self.progress:
            self.progress.record()
        super().feed_data(data)


class _BufferedReaderProtocol(asyncio.StreamReaderProtocol, asyncio.BufferedProtocol):
    """The reader copies the data at once, so the connections of one event loop can share `buffer`."""

    def __init__(self, reader: _Reader, buffer: memoryview) -> None:
        super().__init__(reader)
        self._reader: _Reader = reader
        self._read_buffer: memoryview = buffer

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._read_buffer

    def buffer_updated(self, nbytes: int) -> None:
        self._reader.feed_data(self._read_buffer[:nbytes])


@dataclass(eq=False)
class _Connection:
    reader: _Reader
    writer: asyncio.StreamWriter
    idle_since: float = 0

    def is_clean(self) -> bool:
        # `StreamReader` has no public way to look at its buffer.
        if self.writer.is_closing() or self.reader.at_eof() or vars(self.reader)["_buffer"]:
            return False
        # A busy event loop may not have read the socket yet.
        socket = self.writer.get_extra_info("socket")
        if socket is None:
            return False
        if not hasattr(select, "poll"):
            return not select.select([socket], [], [], 0)[0]
        poller = select.poll()
        poller.register(socket, select.POLLIN)
        return not poller.poll(0)

    def abort(self) -> None:
        self.writer.transport.abort()


class _Server:
    """The connections to one server."""

    def __init__(self, tls: ssl.SSLContext | None, *, is_direct: bool) -> None:
        self.is_direct: bool = is_direct
        self.adapter: httpx.AsyncHTTPTransport | None = None
        self._tls: ssl.SSLContext | None = tls
        self._connections: Connections[_Connection] = Connections()
        self._read_buffer: memoryview = memoryview(bytearray(READ_BUFFER_BYTES))

    async def exchange(self, request: Outgoing, retired_at: float) -> httpx.Response:
        message = request.encoded()
        connection = self._connections.take(retired_at)
        progress = Progress(request.seconds, request.deadline)
        is_reusable = False
        try:
            async with ProgressTimeout(progress):
                connection = connection or await self._connect(request.node.url)
                connection.reader.progress = progress
                progress.socket = connection.writer.get_extra_info("socket")
                connection.writer.write(message)
                head = await read_head(connection.reader)
                if request.is_stream and head.is_event_stream:
                    events = _EventBody(connection, head, self._connections.abort)
                    # The body now owns the connection.
                    connection = None
                    return httpx.Response(head.status, headers=head.needed_headers, stream=events)
                response, is_reusable = await read_response(connection.reader, head)
                return response
        except TimeoutError as error:
            raise (httpx.ReadTimeout if connection else httpx.ConnectTimeout)("timed out") from error
        except _READ_ERRORS as error:
            raise (httpx.ReadError if connection else httpx.ConnectError)(str(error)) from error
        finally:
            if connection:
                self._connections.release(connection, is_reusable=is_reusable)

    async def close(self) -> None:
        self._connections.close()
        if self.adapter:
            await self.adapter.aclose()

    async def _connect(self, url: httpx.URL) -> _Connection:
        loop = asyncio.get_running_loop()
        reader = _Reader()
        protocol = _BufferedReaderProtocol(reader, self._read_buffer)
        transport, _ = await loop.create_connection(
            lambda: protocol, url.raw_host.decode(), port_of(url), ssl=self._tls
        )
        writer = asyncio.StreamWriter(transport, protocol, reader, loop)
        return self._connections.add(_Connection(reader, writer))


class _EventBody(httpx.AsyncByteStream):
    def __init__(self, connection: _Connection, head: Head, abort: Callable[[_Connection], None]) -> None:
        self._connection: _Connection = connection
        self._head: Head = head
        self._abort: Callable[[_Connection], None] = abort

    async def __aiter__(self) -> AsyncIterator[bytes]:
        reader = self._connection.reader
        try:
            if self._head.is_chunked:
                while chunk := await read_chunk(reader):
                    yield chunk
            elif length := self._head.headers.get(b"content-length"):
                yield await read_exactly(reader, int(length))
            else:
                while chunk := await reader.read(PIECE_BYTES):
                    yield chunk
        except _READ_ERRORS as error:
            raise httpx.ReadError(str(error)) from error

    async def aclose(self) -> None:
        self._abort(self._connection)
