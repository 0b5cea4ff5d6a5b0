"""Sockets for `httpx` that report their progress. Another thread can interrupt a blocking one.

`httpx` limits each read instead of their sum, so a slow response could outlast any timeout.
"""

import select
import ssl
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from typing import Any, TypeVar

import httpcore

from ._progress import CHECK_SECONDS, current_progress

Value = TypeVar("Value")

# TLS reports only complete writes, so a large body is written in pieces.
WRITE_BYTES: int = 16 << 10

# The event that is set when the stream that the current thread reads is closed.
current_closing: ContextVar[threading.Event | None] = ContextVar("current_closing", default=None)


class Interrupted(BaseException):
    """Ends the read of a stream that was closed, as `CancelledError` does with asyncio."""


@contextmanager
def setting(variable: ContextVar[Value], value: Value) -> Iterator[None]:
    token = variable.set(value)
    try:
        yield
    finally:
        variable.reset(token)


def pause(seconds: float) -> None:
    closing = current_closing.get()
    if closing is None:
        time.sleep(seconds)
    elif closing.wait(seconds):
        raise Interrupted


class DeadlineBackend(httpcore.SyncBackend):
    def __init__(self, retired_at: Callable[[], float]) -> None:
        self._retired_at: Callable[[], float] = retired_at

    def connect_tcp(
        self, host: str, port: int, timeout: float | None = None, *arguments: Any, **options: Any
    ) -> httpcore.NetworkStream:
        seconds = _seconds_left(httpcore.ConnectTimeout)
        return _Socket(super().connect_tcp(host, port, seconds, *arguments, **options), self._retired_at)


class _Wrapper:
    def __init__(self, inner: Any, retired_at: Callable[[], float]) -> None:
        self._inner: Any = inner
        self._retired_at: Callable[[], float] = retired_at
        self._used_at: float = time.monotonic()

    def get_extra_info(self, info: str) -> Any:
        # `httpcore` discards an idle connection that is readable.
        if info == "is_readable" and self._used_at < self._retired_at():
            return True
        return self._inner.get_extra_info(info)

    def _received(self, data: bytes) -> bytes:
        self._used_at = time.monotonic()
        if progress := current_progress.get(None):
            progress.record()
        return data


class _Socket(_Wrapper, httpcore.NetworkStream):
    def read(self, max_bytes: int, timeout: float | None = None) -> bytes:
        while True:
            seconds = _seconds_left(httpcore.ReadTimeout)
            with suppress(httpcore.ReadTimeout):
                return self._received(self._inner.read(max_bytes, min(seconds, CHECK_SECONDS)))
            current_progress.get().check_socket()

    def write(self, buffer: bytes, timeout: float | None = None) -> None:
        progress = current_progress.get()
        progress.socket = self._inner.get_extra_info("socket")
        for start in range(0, len(buffer), WRITE_BYTES):
            # A write that has timed out cannot be continued, so the wait for room comes first.
            while start > 0 and not _wait_for_room(progress.socket):
                progress.check_socket()
            self._inner.write(buffer[start : start + WRITE_BYTES], _seconds_left(httpcore.WriteTimeout))
            progress.record()

    def start_tls(
        self, ssl_context: ssl.SSLContext, server_hostname: str | None = None, timeout: float | None = None
    ) -> httpcore.NetworkStream:
        try:
            seconds = _seconds_left(httpcore.ConnectTimeout)
        except BaseException:
            self.close()
            raise
        return _Socket(self._inner.start_tls(ssl_context, server_hostname, seconds), self._retired_at)

    def close(self) -> None:
        self._inner.close()


class AsyncBackend(httpcore.AnyIOBackend):
    def __init__(self, retired_at: Callable[[], float]) -> None:
        self._retired_at: Callable[[], float] = retired_at

    async def connect_tcp(self, *arguments: Any, **options: Any) -> httpcore.AsyncNetworkStream:
        return _AsyncSocket(await super().connect_tcp(*arguments, **options), self._retired_at)


class _AsyncSocket(_Wrapper, httpcore.AsyncNetworkStream):
    async def read(self, max_bytes: int, timeout: float | None = None) -> bytes:
        return self._received(await self._inner.read(max_bytes, timeout))

    async def write(self, buffer: bytes, timeout: float | None = None) -> None:
        current_progress.get().socket = self._inner.get_extra_info("socket")
        await self._inner.write(buffer, timeout)

    async def start_tls(self, *arguments: Any, **options: Any) -> httpcore.AsyncNetworkStream:
        return _AsyncSocket(await self._inner.start_tls(*arguments, **options), self._retired_at)

    async def aclose(self) -> None:
        await self._inner.aclose()


def _wait_for_room(connection: Any) -> bool:
    seconds = min(_seconds_left(httpcore.WriteTimeout), CHECK_SECONDS)
    try:
        if not hasattr(select, "poll"):
            return bool(select.select([], [connection], [], seconds)[1])
        poller = select.poll()
        poller.register(connection, select.POLLOUT)
        return bool(poller.poll(seconds * 1000))
    except (OSError, ValueError) as error:
        raise httpcore.WriteError(error) from error


def _seconds_left(timeout_error: type[httpcore.TimeoutException]) -> float:
    closing = current_closing.get()
    if closing and closing.is_set():
        raise Interrupted
    seconds = current_progress.get().seconds_left()
    if seconds <= 0:
        raise timeout_error("timed out")
    return seconds
