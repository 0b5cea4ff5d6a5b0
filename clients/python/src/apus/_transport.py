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
from contextlib import suppress
from functools import cached_property
from typing import Generic, TypeVar

import httpcore
import httpx

from ._environment import without_strict_checks
from ._http import INVALID_RESPONSE, PIECE_BYTES, Connections, read_head, read_response
from ._outgoing import Node, Outgoing
from ._progress import Progress, current_progress
from ._proxies import Proxies, port_of
from ._sockets import DeadlineBackend, pause, setting

Key = TypeVar("Key")
Value = TypeVar("Value")
Adapter = TypeVar("Adapter", httpx.HTTPTransport, httpx.AsyncHTTPTransport)

# Each awaited run and each stream occupies a connection, so a limit would block all other requests.
_LIMITS: httpx.Limits = httpx.Limits(max_connections=None, max_keepalive_connections=64, keepalive_expiry=30)

_READ_ERRORS: tuple[type[Exception], ...] = (*INVALID_RESPONSE, httpcore.ReadError)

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
    """Reads each response completely. It leaves streams, downloads and forward proxies to `httpx`."""

    def __init__(self, tls: ssl.SSLContext | None) -> None:
        super().__init__(tls)
        self._backend: DeadlineBackend = DeadlineBackend(lambda: self._retired_at)
        self._servers: ProcessLocal[bytes, _Server] = ProcessLocal()
        self._adapters: ProcessLocal[bytes, httpx.HTTPTransport] = ProcessLocal()

    async def open(self, request: Outgoing) -> httpx.Response:
        server = self._server(request.node)
        progress = Progress(request.seconds, request.deadline)
        with setting(current_progress, progress):
            if server.is_direct and not request.is_stream:
                return await server.exchange(request, self._retired_at)
            return self._httpx(request.node).handle_request(request.for_httpx(httpx.Timeout(request.seconds)))

    async def chunks(
        self, response: httpx.Response, silence: float, deadline: float
    ) -> AsyncGenerator[bytes, None]:
        if response.is_stream_consumed:
            yield response.content
            return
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
        for server in list(self._servers.entries.values()):
            server.connections.close()
        for adapter in list(self._adapters.entries.values()):
            adapter.close()

    def _server(self, node: Node) -> "_Server":
        servers = self._servers.entries
        if node.origin not in servers:
            is_direct = self.proxies.choose(node.url) is None
            servers.setdefault(
                node.origin, _Server(self._backend, self.tls_for(node.url), is_direct=is_direct)
            )
        return servers[node.origin]

    def _httpx(self, node: Node) -> httpx.HTTPTransport:
        adapters = self._adapters.entries
        if node.origin not in adapters:
            adapter = self._adapter(httpx.HTTPTransport, node.url)
            # `httpx` has no parameter for this option of `httpcore`.
            adapter._pool._network_backend = self._backend
            adapters.setdefault(node.origin, adapter)
        return adapters[node.origin]


class _Connection:
    """A blocking socket with the interface of an asyncio reader. Its coroutines never suspend."""

    def __init__(self, socket: httpcore.NetworkStream) -> None:
        self.socket: httpcore.NetworkStream = socket
        self.idle_since: float = 0
        self._unread: bytearray = bytearray()

    def is_clean(self) -> bool:
        return not self._unread and not self.socket.get_extra_info("is_readable")

    def abort(self) -> None:
        self.socket.close()

    async def read(self, count: int) -> bytes:
        return self._take(count) or self.socket.read(min(count, PIECE_BYTES))

    async def readuntil(self, separator: bytes) -> bytes:
        while (position := self._unread.find(separator)) < 0:
            if len(self._unread) > PIECE_BYTES:
                raise ValueError("the head of the response is too large")
            piece = self.socket.read(PIECE_BYTES)
            if not piece:
                raise EOFError("the connection closed before the end of the response")
            self._unread += piece
        return self._take(position + len(separator))

    def _take(self, count: int) -> bytes:
        piece = bytes(self._unread[:count])
        del self._unread[:count]
        return piece


class _Server:
    """The connections to one server."""

    def __init__(self, backend: DeadlineBackend, tls: ssl.SSLContext | None, *, is_direct: bool) -> None:
        self.is_direct: bool = is_direct
        self.connections: Connections[_Connection] = Connections()
        self._backend: DeadlineBackend = backend
        self._tls: ssl.SSLContext | None = tls

    async def exchange(self, request: Outgoing, retired_at: float) -> httpx.Response:
        message = request.encoded()
        connection = self.connections.take(retired_at) or self._connect(request.node.url)
        is_reusable = False
        try:
            # A server can reject a large request, and close the connection before its end.
            with suppress(httpcore.WriteError):
                connection.socket.write(message)
            response, is_reusable = await read_response(connection, await read_head(connection))
            return response
        except httpcore.WriteTimeout as error:
            raise httpx.WriteTimeout("timed out") from error
        except httpcore.ReadTimeout as error:
            raise httpx.ReadTimeout("timed out") from error
        except _READ_ERRORS as error:
            raise httpx.ReadError(str(error)) from error
        finally:
            self.connections.release(connection, is_reusable=is_reusable)

    def _connect(self, url: httpx.URL) -> _Connection:
        host = url.raw_host.decode()
        try:
            socket = self._backend.connect_tcp(host, port_of(url))
            if self._tls:
                socket = socket.start_tls(self._tls, host)
        except httpcore.ConnectTimeout as error:
            raise httpx.ConnectTimeout("timed out") from error
        except httpcore.ConnectError as error:
            raise httpx.ConnectError(str(error)) from error
        return self.connections.add(_Connection(socket))
