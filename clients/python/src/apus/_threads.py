"""The threads that run the jobs of one task. Starting a thread takes longer than a short job."""

import threading
from collections.abc import Callable
from contextvars import Context
from dataclasses import dataclass
from queue import SimpleQueue

from ._job import Outcome


@dataclass(frozen=True)
class Work:
    run: Callable[[], Outcome]
    exited: Callable[[Outcome], None]
    cancelled: threading.Event


class Threads:
    """Unlike `ThreadPoolExecutor`, uses daemon threads, so a released job cannot delay the worker's exit."""

    def __init__(self) -> None:
        self._lock: threading.Lock = threading.Lock()
        # The inbox of each idle thread, in which `None` ends the thread.
        self._idle: list[SimpleQueue[Work | None]] = []
        self._is_closed: bool = False

    def start(self, work: Work) -> None:
        with self._lock:
            inbox = self._idle.pop() if self._idle else None
        if inbox is None:
            inbox = SimpleQueue()
            threading.Thread(target=self._serve, args=(inbox,), daemon=True).start()
        inbox.put(work)

    def close(self) -> None:
        with self._lock:
            self._is_closed = True
            while self._idle:
                self._idle.pop().put(None)

    def _serve(self, inbox: SimpleQueue[Work | None]) -> None:
        while self._run_next(inbox):
            pass

    def _run_next(self, inbox: SimpleQueue[Work | None]) -> bool:
        """Returns whether the thread takes another job. A cancelled handler may not have cleaned up."""
        work = inbox.get()
        if work is None:
            return False
        outcome = Context().run(work.run)
        with self._lock:
            is_reused = not self._is_closed and not work.cancelled.is_set()
            if is_reused:
                self._idle.append(inbox)
        work.exited(outcome)
        return is_reused
