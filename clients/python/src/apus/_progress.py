"""Tells a slow link from a silent one. An attempt ends only at its deadline, or when no bytes move."""

import asyncio
import socket
import sys
import time
from contextlib import suppress
from contextvars import ContextVar
from typing import Any

# The interval at which a waiting request looks at its socket.
CHECK_SECONDS: float = 0.25
# The socket option of macOS for the number of unacknowledged bytes.
_SO_NWRITE: int = 0x1024


class Progress:
    """The time limits of one attempt. All times are monotonic."""

    def __init__(self, silence: float, deadline: float) -> None:
        self.socket: Any = None
        self._silence: float = silence
        self._deadline: float = deadline
        self._moved_at: float = time.monotonic()
        self._queues: object = None

    def record(self) -> None:
        self._moved_at = time.monotonic()

    def seconds_left(self) -> float:
        return min(self._deadline, self._moved_at + self._silence) - time.monotonic()

    def check_socket(self) -> None:
        """The kernel can need minutes to send a write that has returned, so its queues count too."""
        queues = _queue_sizes(self.socket) if self.socket else None
        if self._queues not in (None, queues):
            self.record()
        self._queues = queues


current_progress: ContextVar[Progress] = ContextVar("current_progress")


class ProgressTimeout:
    """Like `asyncio.timeout`, with the limits of a `Progress`."""

    def __init__(self, progress: Progress) -> None:
        self._progress: Progress = progress
        self._timeout: asyncio.Timeout = asyncio.timeout(None)
        self._timer: asyncio.TimerHandle

    async def __aenter__(self) -> None:
        await self._timeout.__aenter__()
        self._schedule()

    async def __aexit__(self, *exception: Any) -> None:
        self._timer.cancel()
        await self._timeout.__aexit__(*exception)

    def _schedule(self) -> None:
        seconds = min(self._progress.seconds_left(), 4 * CHECK_SECONDS)
        self._timer = asyncio.get_running_loop().call_later(seconds, self._check)

    def _check(self) -> None:
        self._progress.check_socket()
        if self._progress.seconds_left() > 0:
            self._schedule()
        else:
            self._timeout.reschedule(asyncio.get_running_loop().time())


def _queue_sizes(connection: Any) -> object:
    """Returns a value that changes with the unread and unacknowledged bytes, if the system reports them."""
    if sys.platform != "win32":
        import fcntl
        import termios

        with suppress(OSError, ValueError):
            unread = fcntl.ioctl(connection, termios.FIONREAD, bytes(4))
            if sys.platform == "darwin":
                return unread, connection.getsockopt(socket.SOL_SOCKET, _SO_NWRITE)
            return unread, fcntl.ioctl(connection, termios.TIOCOUTQ, bytes(4))
    return None
