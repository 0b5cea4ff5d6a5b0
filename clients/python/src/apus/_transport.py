"""With `_pool`, the only code that differs between the synchronous client and the asyncio client.

All other modules are written once, as coroutines. `BlockingTransport` never suspends them, so the synchronous
client runs them to completion without an event loop.
"""

import asyncio
import ssl
import time
from collections.abc import AsyncGenerator
from typing import Protocol

import httpx

# Each awaited run and each stream occupies a connection, so a limit would block all other requests.
_LIMITS: httpx.Limits = httpx.Limits(max_connections=None, max_keepalive_connections=64, keepalive_expiry=30)


class Transport(Protocol):
    async def open(self, request: httpx.Request) -> httpx.Response:
        """Sends a request, and returns when the response's head has arrived."""

    def chunks(self, response: httpx.Response) -> AsyncGenerator[bytes, None]: ...

    async def release(self, response: httpx.Response) -> None: ...

    async def sleep(self, seconds: float) -> None: ...

    async def close(self) -> None: ...


class AsyncioTransport:
    def __init__(self, tls: ssl.SSLContext | None) -> None:
        self._http: httpx.AsyncClient = httpx.AsyncClient(verify=tls or True, limits=_LIMITS)

    async def open(self, request: httpx.Request) -> httpx.Response:
        return await self._http.send(request, stream=True)

    async def chunks(self, response: httpx.Response) -> AsyncGenerator[bytes, None]:
        async for chunk in response.aiter_bytes():
            yield chunk

    async def release(self, response: httpx.Response) -> None:
        await response.aclose()

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def close(self) -> None:
        await self._http.aclose()


class BlockingTransport:
    def __init__(self, tls: ssl.SSLContext | None) -> None:
        self._http: httpx.Client = httpx.Client(verify=tls or True, limits=_LIMITS)

    async def open(self, request: httpx.Request) -> httpx.Response:
        return self._http.send(request, stream=True)

    async def chunks(self, response: httpx.Response) -> AsyncGenerator[bytes, None]:
        for chunk in response.iter_bytes():
            yield chunk

    async def release(self, response: httpx.Response) -> None:
        response.close()

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)  # noqa: ASYNC251

    async def close(self) -> None:
        self._http.close()
