"""Blocking sockets that keep a deadline, and that another thread can interrupt.

`httpx` limits each read instead of their sum, so a slow response could outlast any timeout.
"""

import ssl
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from typing import Any, TypeVar

import httpcore

Value = TypeVar("Value")

# The interval at which a blocked thread checks whether its stream or its socket was closed.
CHECK_SECONDS: float = 0.25
# The time limit is renewed for each `send`, so a large body is written in pieces.
WRITE_BYTES: int = 16 << 10

# The monotonic time at which the current thread's socket operations time out.
current_deadline: ContextVar[float] = ContextVar("current_deadline")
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
    def connect_tcp(
        self, host: str, port: int, timeout: float | None = None, *arguments: Any, **options: Any
    ) -> httpcore.NetworkStream:
        seconds = _seconds_left(httpcore.ConnectTimeout)
        return _Socket(super().connect_tcp(host, port, seconds, *arguments, **options))


class _Socket(httpcore.NetworkStream):
    def __init__(self, inner: httpcore.NetworkStream) -> None:
        self._inner: httpcore.NetworkStream = inner

    def read(self, max_bytes: int, timeout: float | None = None) -> bytes:
        while True:
            seconds = _seconds_left(httpcore.ReadTimeout)
            with suppress(httpcore.ReadTimeout):
                return self._inner.read(max_bytes, min(seconds, CHECK_SECONDS))

    def write(self, buffer: bytes, timeout: float | None = None) -> None:
        for start in range(0, len(buffer), WRITE_BYTES):
            self._inner.write(buffer[start : start + WRITE_BYTES], _seconds_left(httpcore.WriteTimeout))

    def start_tls(
        self, ssl_context: ssl.SSLContext, server_hostname: str | None = None, timeout: float | None = None
    ) -> httpcore.NetworkStream:
        try:
            seconds = _seconds_left(httpcore.ConnectTimeout)
        except BaseException:
            self.close()
            raise
        return _Socket(self._inner.start_tls(ssl_context, server_hostname, seconds))

    def close(self) -> None:
        self._inner.close()

    def get_extra_info(self, info: str) -> Any:
        return self._inner.get_extra_info(info)


def _seconds_left(timeout_error: type[httpcore.TimeoutException]) -> float:
    closing = current_closing.get()
    if closing and closing.is_set():
        raise Interrupted
    seconds = current_deadline.get() - time.monotonic()
    if seconds <= 0:
        raise timeout_error("timed out")
    return seconds
