"""Times concurrent runs of remote steps with an empty Python handler.

As in temporal_steps.py, one Python process is both the client and the worker, and has 100 slots.
With `def`, the handler is synchronous. With `alternating`, every second step has another task.

usage: apus_steps.py EXAMPLE-NODE [def] [alternating] [fan-out] (RUNS STEPS ROUNDS)...
"""

import asyncio
import sys

from rounds import measure, node

import apus


async def step(job: apus.AsyncJob, number: int) -> int:
    return number


def blocking_step(job: apus.Job, number: int) -> int:
    return number


async def alternate_step(job: apus.AsyncJob, number: int) -> int:
    return -number


async def main(address: str, arguments: list[str]) -> None:
    workloads = [argument for argument in arguments if argument.isdigit()]
    alternates = "alternating" in arguments
    job = {"task": "bench", "input": 1, "parallel": "fan-out" in arguments}

    async def execute(name: str, steps: int) -> None:
        run = client.actor("remoteJob", name)
        await run.create(job | {"steps": steps})
        expected = -1 if alternates and steps % 2 == 0 else 1
        assert await run.result(returns=int) == expected, "the wrong task ran last; rebuild example-node"

    worker = apus.Worker(address)
    worker.task("bench", slots=100)(blocking_step if "def" in arguments else step)
    if alternates:
        job["alternateTask"] = "alternate"
        worker.task("alternate", slots=100)(alternate_step)
    async with apus.AsyncClient(address) as client, asyncio.TaskGroup() as group:
        group.create_task(worker.serve())
        await measure(execute, workloads)
        worker.stop()


if __name__ == "__main__":
    with node(sys.argv[1]) as (port, _):
        asyncio.run(main(f"127.0.0.1:{port}", sys.argv[2:]))
