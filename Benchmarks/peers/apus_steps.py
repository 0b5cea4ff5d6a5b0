"""Prints the seconds that RUNS concurrent runs of STEPS remote steps take, with an empty Python handler.

As in temporal_steps.py, one Python process is both the client and the worker, and has 100 slots.

usage: apus_steps.py ANNOUNCED-PROGRAM RUNS STEPS ROUNDS
"""

import asyncio
import socket
import subprocess
import sys
import tempfile
import time

import apus


async def step(job: apus.AsyncJob, number: int) -> int:
    return number


async def execute(run: apus.AsyncActor, steps: int) -> int:
    await run.create({"task": "bench", "input": 1, "steps": steps})
    return await run.result(returns=int)


async def main(address: str, runs: int, steps: int, rounds: int) -> None:
    worker = apus.Worker(address)
    worker.task("bench", slots=100)(step)
    async with apus.AsyncClient(address) as client, asyncio.TaskGroup() as group:
        group.create_task(worker.serve())
        for number in range(rounds):
            began = time.perf_counter()
            started = [execute(client.actor("remoteJob", f"{number}-{run}"), steps) for run in range(runs)]
            assert await asyncio.gather(*started) == [1] * runs
            print(time.perf_counter() - began, flush=True)
        worker.stop()


if __name__ == "__main__":
    with socket.create_server(("127.0.0.1", 0)) as probe:
        listen = f"127.0.0.1:{probe.getsockname()[1]}"
    with tempfile.TemporaryDirectory(dir=".") as data:
        command = [sys.argv[1], "serve", "--listen", listen, "--data", data, "--log", "error"]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as node:
            try:
                asyncio.run(main(listen, *map(int, sys.argv[2:])))
            finally:
                node.kill()
