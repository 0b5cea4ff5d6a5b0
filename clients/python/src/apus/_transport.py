"""With `_pool`, the only code that differs between the synchronous client and the asyncio client.

All other modules are written once, as coroutines. `BlockingTransport` never suspends them, so the synchronous
client runs them to completion without an event loop.
"""

import math
import os
import ssl
import time
from abc import ABC, abstractmethod
from collections.abc import AsyncGenerator
from functools import cached_property
from typing import Generic, TypeVar

import httpx

from ._environment import without_strict_checks
from ._outgoing import Outgoing
from ._progress import Progress, current_progress
from ._proxies import Proxies
from ._sockets import DeadlineBackend, pause, setting

Key = TypeVar("Key")
Value = TypeVar("Value")
Adapter = TypeVar("Adapter", httpx.HTTPTransport, httpx.AsyncHTTPTransport)

# Each awaited run and each stream occupies a connection, so a limit would block all other requests.
_LIMITS: httpx.Limits = httpx.Limits(max_connections=None, max_keepalive_connections=64, keepalive_expiry=30)

# Connections of a parent process. Their finalizers would unregister them from the parent's event loop.
_inherited: list[object] = []


class ProcessLocal(Generic[Key, Value]):
    """A dictionary that is empty after a fork. Processes that share a socket read each other's replies."""

    def __init__(self) -> None:
        self._process: int = os.getpid()
        self._entries: dict[Key, Value] = {}

    @property
    def entries(self) -> dict[Key, Value]:
        # A server that forks in C can skip the hooks of `os.register_at_fork`.
        if self._process != os.getpid():
            _inherited.append(self._entries)
            self._entries = {}
            self._process = os.getpid()
        return self._entries


class UnusableProxyError(httpx.ConnectError):
    """The proxy's URL is invalid or needs a missing package, so a retry cannot succeed."""


class Transport(ABC):
    def __init__(self, tls: ssl.SSLContext | None) -> None:
        self._chosen_tls: ssl.SSLContext | None = tls
        self.proxies: Proxies = Proxies()
        # A connection that has been idle since before this time is not used again.
        self._retired_at: float = -math.inf

    def retire_idle_connections(self) -> None:
        """A change of the network silences all connections, and trying each would take too long."""
        self._retired_at = time.monotonic()

    @abstractmethod
    async def open(self, request: Outgoing) -> httpx.Response:
        """Sends a request, and returns when the response's head has arrived."""

    @abstractmethod
    def chunks(
        self, response: httpx.Response, silence: float, deadline: float
    ) -> AsyncGenerator[bytes, None]:
        """Reads the body. Times out after `silence` seconds without data, or at the monotonic `deadline`."""

    @abstractmethod
    async def release(self, response: httpx.Response) -> None: ...

    @abstractmethod
    async def sleep(self, seconds: float) -> None: ...

    @abstractmethod
    async def close(self) -> None: ...

    def tls_for(self, url: httpx.URL) -> ssl.SSLContext | None:
        return self._tls if url.scheme == "https" else None

    @cached_property
    def _tls(self) -> ssl.SSLContext:
        """Loading the default authorities is slow, so it waits for the first `https` URL."""
        return self._chosen_tls or without_strict_checks(httpx.create_ssl_context())

    def _adapter(self, adapter_type: type[Adapter], url: httpx.URL) -> Adapter:
        """Creates the `httpx` connection pool for the server of a URL."""
        tls = self._tls if url.scheme == "https" else ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        try:
            return adapter_type(verify=tls, limits=_LIMITS, proxy=self.proxies.choose(url))
        except ImportError as error:
            raise UnusableProxyError("install httpx[socks], or add the host to NO_PROXY") from error
        except (ValueError, httpx.InvalidURL) as error:
            raise UnusableProxyError("correct the proxy's URL, or add the host to NO_PROXY") from error


class BlockingTransport(Transport):
    def __init__(self, tls: ssl.SSLContext | None) -> None:
        super().__init__(tls)
        self._adapters: ProcessLocal[bytes, httpx.HTTPTransport] = ProcessLocal()

    async def open(self, request: Outgoing) -> httpx.Response:
        adapters = self._adapters.entries
        origin = request.node.origin
        if origin not in adapters:
            adapter = self._adapter(httpx.HTTPTransport, request.node.url)
            # `httpx` has no parameter for this option of `httpcore`.
            adapter._pool._network_backend = DeadlineBackend(lambda: self._retired_at)
            adapters.setdefault(origin, adapter)
        with setting(current_progress, Progress(request.seconds, request.deadline)):
            return adapters[origin].handle_request(request.for_httpx(httpx.Timeout(request.seconds)))

    async def chunks(
        self, response: httpx.Response, silence: float, deadline: float
    ) -> AsyncGenerator[bytes, None]:
        chunks = response.iter_bytes()
        while True:
            with setting(current_progress, Progress(silence, deadline)):
                chunk = next(chunks, None)
            if chunk is None:
                return
            yield chunk

    async def release(self, response: httpx.Response) -> None:
        response.close()

    async def sleep(self, seconds: float) -> None:
        pause(seconds)

    async def close(self) -> None:
        for adapter in list(self._adapters.entries.values()):
            adapter.close()
