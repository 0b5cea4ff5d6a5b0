"""Times concurrent runs of remote steps with an empty Python handler.

As in temporal_steps.py, one Python process is both the client and the worker, and has 100 slots.

usage: apus_steps.py EXAMPLE-NODE [fan-out] (RUNS STEPS ROUNDS)...
"""

import asyncio
import sys

from rounds import measure, node

import apus


async def step(job: apus.AsyncJob, number: int) -> int:
    return number


async def main(address: str, arguments: list[str]) -> None:
    fans_out = arguments[0] == "fan-out"
    workloads = arguments[1:] if fans_out else arguments

    async def execute(name: str, steps: int) -> None:
        run = client.actor("remoteJob", name)
        await run.create({"task": "bench", "input": 1, "steps": steps, "parallel": fans_out})
        assert await run.result(returns=int) == 1

    worker = apus.Worker(address)
    worker.task("bench", slots=100)(step)
    async with apus.AsyncClient(address) as client, asyncio.TaskGroup() as group:
        group.create_task(worker.serve())
        await measure(execute, workloads)
        worker.stop()


if __name__ == "__main__":
    with node(sys.argv[1]) as (port, _):
        asyncio.run(main(f"127.0.0.1:{port}", sys.argv[2:]))
