"""Adapts a process to the handlers that it runs: their forks, their output, and their failure to return."""

import asyncio
import faulthandler
import io
import multiprocessing
import os
import signal
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import cache
from typing import NoReturn

_STANDARD_ERROR: int = 2


@cache
def reset_sigterm_in_forks() -> None:
    """Lets SIGTERM end forked children. `multiprocessing.Pool` waits forever for a child that handles it."""
    forking = threading.local()

    def block() -> None:
        # Python discards a signal that a child receives before it has run its hooks.
        forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])

    def unblock() -> None:
        signal.pthread_sigmask(signal.SIG_SETMASK, forking.mask)

    def reset() -> None:
        if callable(signal.getsignal(signal.SIGTERM)):
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
        unblock()

    if os.name == "posix":
        os.register_at_fork(before=block, after_in_parent=unblock, after_in_child=reset)


def print_whole_lines() -> None:
    """Writes each printed line at once, so that killing the process loses none."""
    if isinstance(sys.stdout, io.TextIOWrapper) and not sys.stdout.closed:
        sys.stdout.reconfigure(line_buffering=True)


def flush_output() -> None:
    for stream in (sys.stdout, sys.stderr):
        with suppress(Exception):
            stream.flush()


def flush_native_output() -> None:
    """Writes the text that C libraries have printed."""
    with suppress(Exception):
        # Some builds of Python lack this module.
        import ctypes

        library = ctypes.CDLL(None)
        name = "__stdoutp" if sys.platform == "darwin" else "stdout"
        library.fflush(ctypes.c_void_p.in_dll(library, name))


def exit_now(status: int) -> NoReturn:
    """Exits without waiting for the threads and pools of handlers."""
    flush_output()
    for child in multiprocessing.active_children():
        child.kill()
    os._exit(status)


class Watchdog:
    """Ends the process if a handler holds the GIL long after its step's timeout, and prints all stacks.

    No Python code can run in that state, so this class uses the native thread of `faulthandler`.
    """

    def __init__(self, grace_seconds: float) -> None:
        self._grace_seconds: float = grace_seconds
        self._limits: list[float] = []
        self._armed_limit: float = 0

    @contextmanager
    def watching(self, limit: float) -> Iterator[None]:
        """Covers a job whose attempt has certainly ended after `limit` seconds of silence."""
        self._limits.append(limit)
        if limit > self._armed_limit:
            self._restart()
        try:
            yield
        finally:
            self._limits.remove(limit)

    async def run(self) -> None:
        """Postpones the exit for as long as Python code can run."""
        try:
            while True:
                self._restart()
                await asyncio.sleep(1)
        finally:
            self._stop()

    def _restart(self) -> None:
        self._stop()
        self._armed_limit = max(self._limits, default=0)
        if self._armed_limit:
            seconds = min(self._armed_limit + self._grace_seconds, threading.TIMEOUT_MAX / 2)
            faulthandler.dump_traceback_later(seconds, file=_STANDARD_ERROR, exit=True)

    def _stop(self) -> None:
        if self._armed_limit:
            faulthandler.cancel_dump_traceback_later()
