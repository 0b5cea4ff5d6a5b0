"""The iterators of streams. They report a normal end only after the node's end of the stream, or `close`."""

import asyncio
import os
import threading
from collections.abc import AsyncGenerator
from contextlib import suppress
from types import AsyncGeneratorType
from typing import Any, Generic, TypeVar, cast

from ._errors import StreamInterruptedError
from ._sockets import Interrupted, current_closing, setting

Item = TypeVar("Item")


class Opened:
    """The first item of a stream's source, which marks that the node has accepted the request."""


class Cursor(Generic[Item]):
    """Reads a stream's source, and remembers why it has finished.

    A generator alone reports a normal end after any exception, and after its event loop has shut down.
    """

    def __init__(self, source: AsyncGenerator[Item | Opened, None]) -> None:
        self._source: AsyncGeneratorType[Item | Opened, None] = cast(Any, source)
        self._process: int | None = None
        self._end: Exception | None = None

    @property
    def is_started(self) -> bool:
        return self._process is not None

    @property
    def is_inherited(self) -> bool:
        return self.is_started and self._process != os.getpid()

    def check_process(self) -> None:
        if self.is_inherited:
            raise _interrupted("it was opened before a fork")

    async def step(self) -> Item | Opened:
        if self._end is None and self._source.ag_frame is None:
            self._end = _interrupted("a read was interrupted, or its event loop has ended")
        if self._end is not None:
            raise self._end.with_traceback(None)
        self._process = os.getpid()
        try:
            return await anext(self._source)
        except Exception as end:
            self._end = end
            raise

    async def close(self) -> None:
        await self._source.aclose()


class TaskReader(Generic[Item]):
    """Reads in a task of its own, so that cancelling a wait, as `asyncio.wait_for` does, loses nothing."""

    def __init__(self, cursor: Cursor[Item]) -> None:
        self.cursor: Cursor[Item] = cursor
        self._loop: asyncio.AbstractEventLoop | None = None
        self._pending: asyncio.Task[Item | Opened] | None = None
        self.is_open: bool = False
        self._is_awaited: bool = False
        self._is_closed: bool = False

    def __del__(self) -> None:
        self._cancel_pending()

    async def step(self) -> Item | Opened:
        self.cursor.check_process()
        if self._is_closed:
            raise StopAsyncIteration
        self._loop = self._loop or asyncio.get_running_loop()
        if self._loop is not asyncio.get_running_loop():
            raise _interrupted("it was opened in another event loop")
        if self._is_awaited:
            raise RuntimeError("another task is already reading this stream")
        if self._pending is None:
            self._pending = self._loop.create_task(self.cursor.step())
            self._pending.add_done_callback(_mark_as_retrieved)
        pending = self._pending
        self._is_awaited = True
        try:
            await asyncio.wait([pending])
        finally:
            self._is_awaited = False
        self._pending = None
        if self._is_closed:
            raise StopAsyncIteration
        if pending.cancelled():
            raise _interrupted("its task was cancelled")
        item = pending.result()
        self.is_open = True
        return item

    async def close(self) -> None:
        if self._is_closed or self.cursor.is_inherited:
            return
        self._is_closed = True
        self._cancel_pending()
        if self._loop is asyncio.get_running_loop():
            if self._pending:
                await asyncio.wait([self._pending])
            await self.cursor.close()

    def _cancel_pending(self) -> None:
        if self._pending and not self.cursor.is_inherited:
            # The event loop can be closed already.
            with suppress(RuntimeError):
                self._pending.get_loop().call_soon_threadsafe(self._pending.cancel)


class ThreadReader(Generic[Item]):
    """Reads without an event loop. Another thread or a signal handler can close the stream during a read."""

    def __init__(self, cursor: Cursor[Item]) -> None:
        self.cursor: Cursor[Item] = cursor
        self._reading: threading.Lock = threading.Lock()
        self._closing: threading.Event = threading.Event()

    @property
    def is_open(self) -> bool:
        return self.cursor.is_started

    async def step(self) -> Item | Opened:
        self.cursor.check_process()
        try:
            with self._reading, setting(current_closing, self._closing):
                if self._closing.is_set():
                    raise StopAsyncIteration
                return await self.cursor.step()
        except Interrupted:
            raise StopAsyncIteration from None
        finally:
            if self._closing.is_set():
                await self.close()

    async def close(self) -> None:
        """If a read is in progress, its thread releases the connection."""
        if self.cursor.is_inherited:
            return
        self._closing.set()
        if self._reading.acquire(blocking=False):
            try:
                await self.cursor.close()
            finally:
                self._reading.release()


def _mark_as_retrieved(read: asyncio.Task[object]) -> None:
    """Keeps asyncio from logging the end or the error of a stream that has no reader any more."""
    if not read.cancelled():
        read.exception()


def _interrupted(reason: str) -> StreamInterruptedError:
    message = f"the stream cannot continue, because {reason}; open it again"
    return StreamInterruptedError("stream", "interrupted", message)
