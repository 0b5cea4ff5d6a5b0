"""A small HTTP/1.1 client for the short requests of a worker.

Each job costs two requests. `httpx` needs ten times as much CPU for one as this client does, and more with
many open connections, so it would limit a worker to about 100 jobs per second.
"""

import asyncio
import ssl
from collections import defaultdict
from functools import cache
from typing import TypeAlias
from urllib.request import getproxies, proxy_bypass

import httpx

from ._transport import AsyncioTransport

Connection: TypeAlias = tuple[asyncio.StreamReader, asyncio.StreamWriter]

IDLE_CONNECTIONS_MAX: int = 256


class PooledTransport(AsyncioTransport):
    """Reads each response completely, so it cannot serve streams. It leaves forward proxies to `httpx`."""

    def __init__(self, tls: ssl.SSLContext) -> None:
        super().__init__(tls)
        self._tls: ssl.SSLContext = tls
        self._idle: defaultdict[tuple[str, bytes], list[Connection]] = defaultdict(list)

    async def open(self, request: httpx.Request) -> httpx.Response:
        url = request.url
        if _uses_proxy(url.scheme, url.host):
            return await super().open(request)
        idle = self._idle[url.scheme, url.netloc]
        while idle and (idle[-1][0].at_eof() or idle[-1][1].is_closing()):
            _abort(idle.pop())
        connection = idle.pop() if idle else None
        is_reusable = False
        try:
            async with asyncio.timeout(request.extensions["timeout"]["read"]):
                connection = connection or await self._connect(url)
                response, is_reusable = await _exchange(connection, request)
                return response
        except TimeoutError as error:
            raise (httpx.ReadTimeout if connection else httpx.ConnectTimeout)("timed out") from error
        except (OSError, EOFError, LookupError, ValueError, asyncio.LimitOverrunError) as error:
            raise (httpx.ReadError if connection else httpx.ConnectError)(str(error)) from error
        finally:
            if connection and is_reusable and len(idle) < IDLE_CONNECTIONS_MAX:
                idle.append(connection)
            elif connection:
                _abort(connection)

    async def close(self) -> None:
        for idle in self._idle.values():
            while idle:
                _abort(idle.pop())
        await super().close()

    async def _connect(self, url: httpx.URL) -> Connection:
        tls = self._tls if url.scheme == "https" else None
        return await asyncio.open_connection(url.host, url.port or (443 if tls else 80), ssl=tls)


def _abort(connection: Connection) -> None:
    connection[1].transport.abort()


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
    if status == 204:
        body = b""
    elif b"chunked" in headers.get(b"transfer-encoding", b""):
        body = await _read_chunks(reader)
    elif b"content-length" in headers:
        body = await reader.readexactly(int(headers[b"content-length"]))
    else:
        body, is_reusable = await reader.read(), False
    return httpx.Response(status, content=body, request=request), is_reusable


async def _read_chunks(reader: asyncio.StreamReader) -> bytes:
    chunks: list[bytes] = []
    while size := int((await reader.readuntil(b"\r\n")).split(b";")[0], 16):
        chunks.append((await reader.readexactly(size + 2))[:-2])
    # Skip the trailers.
    while await reader.readuntil(b"\r\n") != b"\r\n":
        pass
    return b"".join(chunks)
