"""A small HTTP/1.1 client for asyncio, for the requests that are not streams.

`httpx` needs about ten times as much CPU for each request, and more with many open connections. It would
limit a worker to about 100 jobs per second.
"""

import asyncio
import ssl
import time
from collections import defaultdict, deque
from functools import cache
from typing import TypeAlias
from urllib.request import getproxies, proxy_bypass

import httpx

from ._transport import AsyncioTransport

Connection: TypeAlias = tuple[asyncio.StreamReader, asyncio.StreamWriter]

IDLE_CONNECTIONS_MAX: int = 256
# Firewalls and load balancers can drop an idle connection silently.
IDLE_SECONDS: float = 30


class PooledTransport(AsyncioTransport):
    """Reads each response completely. It leaves streams, downloads and forward proxies to `httpx`."""

    def __init__(self, tls: ssl.SSLContext | None) -> None:
        self._tls: ssl.SSLContext = tls or httpx.create_ssl_context()
        super().__init__(self._tls)
        # The idle connections of each server with the times of their last use, oldest first.
        self._idle: defaultdict[tuple[str, bytes], deque[tuple[Connection, float]]] = defaultdict(deque)
        self._open: set[Connection] = set()

    async def open(self, request: httpx.Request) -> httpx.Response:
        url = request.url
        if request.extensions.get("is_stream") or _uses_proxy(url.scheme, url.host):
            return await super().open(request)
        idle = self._idle[url.scheme, url.netloc]
        connection, is_reusable = self._take(idle), False
        try:
            async with asyncio.timeout(request.extensions["timeout"]["read"]):
                connection = connection or await self._connect(url)
                self._open.add(connection)
                response, is_reusable = await _exchange(connection, request)
                return response
        except TimeoutError as error:
            raise (httpx.ReadTimeout if connection else httpx.ConnectTimeout)("timed out") from error
        except (OSError, EOFError, LookupError, ValueError, asyncio.LimitOverrunError) as error:
            raise (httpx.ReadError if connection else httpx.ConnectError)(str(error)) from error
        finally:
            if connection and is_reusable and len(idle) < IDLE_CONNECTIONS_MAX and not self._http.is_closed:
                idle.append((connection, time.monotonic()))
            elif connection:
                self._abort(connection)

    async def close(self) -> None:
        for connection in list(self._open):
            self._abort(connection)
        await super().close()

    def _take(self, idle: deque[tuple[Connection, float]]) -> Connection | None:
        while idle and time.monotonic() - idle[0][1] > IDLE_SECONDS:
            self._abort(idle.popleft()[0])
        while idle:
            reader, writer = connection = idle.pop()[0]
            if not reader.at_eof() and not writer.is_closing():
                return connection
            self._abort(connection)
        return None

    def _abort(self, connection: Connection) -> None:
        connection[1].transport.abort()
        self._open.discard(connection)

    async def _connect(self, url: httpx.URL) -> Connection:
        tls = self._tls if url.scheme == "https" else None
        return await asyncio.open_connection(url.host, url.port or (443 if tls else 80), ssl=tls)


@cache
def _uses_proxy(scheme: str, host: str) -> bool:
    return not {scheme, "all"}.isdisjoint(getproxies()) and not proxy_bypass(host)


async def _exchange(connection: Connection, request: httpx.Request) -> tuple[httpx.Response, bool]:
    """Returns the response, and whether the connection can carry another request."""
    reader, writer = connection
    lines = [b"%s %s HTTP/1.1" % (request.method.encode(), request.url.raw_path)]
    lines += [b"%s: %s" % header for header in request.headers.raw]
    writer.write(b"\r\n".join([*lines, b"", request.content]))
    status = 100
    while status < 200:
        first, *lines = (await reader.readuntil(b"\r\n\r\n"))[:-4].lower().split(b"\r\n")
        status = int(first.split()[1])
    headers = {name: value.strip() for name, _, value in (line.partition(b":") for line in lines)}
    is_reusable = first.startswith(b"http/1.1") and b"close" not in headers.get(b"connection", b"")
    content_type = headers.get(b"content-type", b"")
    if status == 204:
        body = b""
    elif content_type.startswith(b"text/event-stream"):
        # The session rejects an unexpected stream, which may never end.
        body, is_reusable = b"", False
    elif b"chunked" in headers.get(b"transfer-encoding", b""):
        body = await _read_chunks(reader)
    elif b"content-length" in headers:
        body = await reader.readexactly(int(headers[b"content-length"]))
    else:
        body, is_reusable = await reader.read(), False
    response = httpx.Response(status, headers={b"content-type": content_type}, content=body, request=request)
    return response, is_reusable


async def _read_chunks(reader: asyncio.StreamReader) -> bytes:
    chunks: list[bytes] = []
    while size := int((await reader.readuntil(b"\r\n")).split(b";")[0], 16):
        chunks.append((await reader.readexactly(size + 2))[:-2])
    # Skip the trailers.
    while await reader.readuntil(b"\r\n") != b"\r\n":
        pass
    return b"".join(chunks)
