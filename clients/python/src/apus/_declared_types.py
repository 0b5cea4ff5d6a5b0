"""Keeps the program's OpenAPI document, which tells whether the `bytes` of a model are a Swift `String`."""

import logging
import math
import os
import time
from collections.abc import Awaitable, Callable
from typing import Any

# The limit for replacing a document. Only the deadline of a call limits the first download.
REFRESH_SECONDS: float = 5
# A deploy can change the types of the program, so they are read again after this time.
LIFETIME_SECONDS: float = 30
# Threads and event loops share a download, and have no common way to wait for it.
POLL_SECONDS: float = 0.02


class DeclaredTypes:
    def __init__(self, sleep: Callable[[float], Awaitable[None]]) -> None:
        # The document is empty until a download succeeds.
        self.document: dict[str, Any] = {}
        self._sleep: Callable[[float], Awaitable[None]] = sleep
        self._expires_at: float = -math.inf
        self._downloading_process: int | None = None

    @property
    def _is_downloading(self) -> bool:
        """A download does not continue in a forked process."""
        return self._downloading_process == os.getpid()

    def request_failed(self) -> None:
        """Allows another download, in case the same outage has made the last one fail."""
        if not self.document:
            self._expires_at = -math.inf

    async def require(self, download: Callable[[], Awaitable[Any]], deadline: float) -> bool:
        """Waits until a server has returned or refused the document. Returns `False` at the deadline.

        `download` returns `None` after a refusal. Its exceptions leave the download to the next call.
        """
        while not self.document and time.monotonic() >= self._expires_at:
            if time.monotonic() >= deadline:
                return False
            if self._is_downloading:
                await self._sleep(POLL_SECONDS)
            else:
                await self._replace(download)
                break
        return True

    async def refresh(self, download: Callable[[float], Awaitable[Any]], deadline: float) -> None:
        """Replaces an old document. Keeps it if `download` returns `None`."""
        now = time.monotonic()
        end = min(deadline, now + REFRESH_SECONDS)
        if self.document and not self._is_downloading and self._expires_at <= now < end:
            await self._replace(lambda: download(end))
            # One call's short timeout must not keep the new document from other calls.
            if end == deadline and time.monotonic() >= end:
                self._expires_at = -math.inf

    async def _replace(self, download: Callable[[], Awaitable[Any]]) -> None:
        self._downloading_process = os.getpid()
        try:
            self._store(await download())
            self._expires_at = time.monotonic() + LIFETIME_SECONDS
        finally:
            self._downloading_process = None

    def _store(self, document: Any) -> None:
        # Other applications lack this member, as do nodes before 0.6, which describe `Data` as a `String`.
        if document and "x-streams" in document:
            self.document = document
        elif not self.document:
            logging.getLogger("apus").warning(
                "cannot read the Swift types from /api/openapi.json, so the bytes of models are base64; "
                "use apus.Utf8Bytes for a String"
            )
