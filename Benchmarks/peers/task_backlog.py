"""Measures the node's CPU for a remote step with 200 workers, behind a short and a long backlog.

Each waiting step has a run of its own, which queues its next step at once, so the backlog is constant.
The workers use the HTTP protocol directly, because 200 processes would measure the scheduler instead.

usage: task_backlog.py EXAMPLE-NODE ROUNDS [LONG-BACKLOG]
"""

import asyncio
import json
import sys
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from statistics import median
from typing import Any, NamedTuple

from rounds import cpu_seconds, node

WORKERS: int = 200
SHORT_BACKLOG: int = 1000
STEPS_PER_ROUND: int = 5000


class Connection(NamedTuple):
    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter

    def send(self, request: str, document: object) -> None:
        body = "" if document is None else json.dumps(document)
        head = f"{request} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: {len(body)}\r\n\r\n"
        self.writer.write((head + body).encode())

    async def call(self, request: str, document: object = None) -> Any:
        self.send(request, document)
        head = (await self.reader.readuntil(b"\r\n\r\n")).lower()
        body = await self.reader.readexactly(int(head.split(b"content-length:")[1].split()[0]))
        if not head.startswith(b"http/1.1 2"):
            raise RuntimeError(f"{request} failed: {body.decode()}")
        return json.loads(body)


@asynccontextmanager
async def connect(port: int) -> AsyncIterator[Connection]:
    connection = Connection(*await asyncio.open_connection("127.0.0.1", port))
    try:
        yield connection
    finally:
        connection.writer.close()


async def wait_for(port: int, waiting: int) -> None:
    async with asyncio.timeout(120), connect(port) as connection:
        while (await connection.call("GET /tasks/bench"))["waiting"] != waiting:  # noqa: ASYNC110
            await asyncio.sleep(0.1)


async def fill(port: int, runs: int) -> None:
    numbers = iter(range(runs))

    async def create() -> None:
        async with connect(port) as connection:
            for number in numbers:
                await connection.call(f"PUT /v2/actors/remoteJob/{number}", {"task": "bench", "steps": 200})

    await asyncio.gather(*(create() for _ in range(WORKERS)))
    await wait_for(port, runs)


async def work(port: int, pid: int) -> tuple[float, float, int, int]:
    """Returns the node's CPU milliseconds per step, the rate, and the fewest and most jobs of a worker."""
    jobs = [0] * WORKERS

    async def worker(number: int) -> None:
        async with connect(port) as offers, connect(port) as connection:
            offers.send("POST /v2/actors/apus-task/bench/work", {"worker": f"w{number}", "slots": 1})
            async for line in offers.reader:
                if sum(jobs) >= STEPS_PER_ROUND:
                    return
                if line.startswith(b"data:"):
                    offer = json.loads(line.removeprefix(b"data:"))
                    path, lease = f"/v2/actors/remoteJob/{offer['key'][0]}/job", {"lease": offer["lease"]}
                    await connection.call(f"POST {path}/start", lease)
                    await connection.call(f"POST {path}/finish", lease | {"output": 1})
                    jobs[number] += 1
            raise RuntimeError(f"the node disconnected worker {number}")

    cpu, began = cpu_seconds(pid), time.perf_counter()
    await asyncio.gather(*map(worker, range(WORKERS)))
    seconds, cpu = time.perf_counter() - began, cpu_seconds(pid) - cpu
    return 1000 * cpu / sum(jobs), sum(jobs) / seconds, min(jobs), max(jobs)


async def main(nodes: dict[int, tuple[int, int]], rounds: int) -> None:
    results: dict[int, list[tuple[float, float, int, int]]] = {backlog: [] for backlog in nodes}
    for backlog, (port, _) in nodes.items():
        await fill(port, backlog + WORKERS)
    for _ in range(rounds):
        for backlog, (port, pid) in nodes.items():
            # Let the previous round's runs hibernate, so that all rounds begin alike.
            await asyncio.sleep(2)
            results[backlog].append(await work(port, pid))
            await wait_for(port, backlog + WORKERS)
    print(f"{f'{WORKERS} workers, median of {rounds}':<28}Node CPU per step, ms   Steps/s   Jobs of a worker")
    for backlog, rows in results.items():
        cpu, rate, fewest, most = zip(*rows, strict=True)
        name = f"{backlog:,} waiting steps"
        print(f"{name:<28}{median(cpu):>21.3f}{median(rate):>10.0f}   {min(fewest)} to {max(most)}")
    ratios = [long[0] / short[0] for short, long in zip(*results.values(), strict=True)]
    print(f"{'Ratio (range)':<28}{median(ratios):>21.2f} ({min(ratios):.2f} to {max(ratios):.2f})")


if __name__ == "__main__":
    with node(sys.argv[1]) as first, node(sys.argv[1]) as second:
        long_backlog = int(sys.argv[3]) if len(sys.argv) > 3 else 100_000
        asyncio.run(main({SHORT_BACKLOG: first, long_backlog: second}, int(sys.argv[2])))
