"""The work of `bench peer` on Temporal: times concurrent runs of empty activities.

usage: temporal_steps.py TEMPORAL-PROGRAM activities|local|fan-out (RUNS STEPS ROUNDS)...
"""

import asyncio
import sys
import tempfile
from datetime import timedelta

from temporalio import activity, workflow

with workflow.unsafe.imports_passed_through():
    from rounds import measure
    from temporalio.testing import WorkflowEnvironment
    from temporalio.worker import Worker

SETTINGS: list[str] = [
    "frontend.enableServerVersionCheck=false",
    # Keeps the rate limit of the server's task polling from throttling sequential activities.
    "history.transferProcessorMaxPollRPS=10000",
]


@activity.defn
async def step(number: int) -> int:
    return number


@workflow.defn
class Steps:
    @workflow.run
    async def run(self, steps: int, mode: str) -> int:
        execute = workflow.execute_local_activity if mode == "local" else workflow.execute_activity
        timeout = timedelta(minutes=1)
        if mode == "fan-out":
            started = [execute(step, number, start_to_close_timeout=timeout) for number in range(steps)]
            return sum(await asyncio.gather(*started))
        return sum([await execute(step, number, start_to_close_timeout=timeout) for number in range(steps)])


async def main(directory: str, program: str, mode: str, workloads: list[str]) -> None:
    async def execute(name: str, steps: int) -> None:
        arguments = [steps, mode]
        total = await server.client.execute_workflow(Steps.run, args=arguments, id=name, task_queue="bench")
        assert total == sum(range(steps))

    server = await WorkflowEnvironment.start_local(
        dev_server_existing_path=program,
        # Without a file, the development server keeps its data in memory.
        dev_server_database_filename=f"{directory}/temporal.db",
        dev_server_log_level="never",
        dev_server_extra_args=[f"--dynamic-config-value={setting}" for setting in SETTINGS],
    )
    async with server, Worker(server.client, task_queue="bench", workflows=[Steps], activities=[step]):
        await measure(execute, workloads)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(dir=".") as temporary:
        asyncio.run(main(temporary, sys.argv[1], sys.argv[2], sys.argv[3:]))
