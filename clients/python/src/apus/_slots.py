"""The capacity of a worker."""

import asyncio

SLOTS_MAX: int = 10_000


class Slots:
    """Slots that several tasks of one worker share, for example because their handlers use one GPU."""

    def __init__(self, count: int) -> None:
        if type(count) is not int or not 1 <= count <= SLOTS_MAX:
            raise ValueError(f"slots must be an integer from 1 to {SLOTS_MAX}, not {count!r}")
        self.count: int = count
        self._free: asyncio.Semaphore = asyncio.Semaphore(count)
        # The number of offers, of any task, that wait for a slot.
        self._waiting: int = 0
        # The event loop of only one worker may use the semaphore.
        self._worker: object = None

    async def _acquire(self) -> None:
        self._waiting += 1
        try:
            await self._free.acquire()
        finally:
            self._waiting -= 1
