"""The work of `bench peer` on DBOS: prints the seconds that RUNS runs of STEPS steps take, started at once.

usage: dbos_steps.py DATABASE-URL [fan-out] RUNS STEPS ROUNDS
"""

import asyncio
import sys
import time
from collections.abc import Callable

from dbos import DBOS


@DBOS.step()
def step(number: int) -> int:
    return number


@DBOS.workflow()
def run(steps: int) -> int:
    return sum(step(number) for number in range(steps))


@DBOS.step()
async def branch(number: int) -> int:
    return number


@DBOS.workflow()
async def fan_out(steps: int) -> int:
    return sum(await asyncio.gather(*map(branch, range(steps))))


def main(url: str, arguments: list[str]) -> None:
    workflow: Callable[[int], object] = fan_out if "fan-out" in arguments else run
    runs, steps, rounds = map(int, arguments[-3:])
    DBOS(config={"name": "bench", "system_database_url": url, "log_level": "ERROR", "run_admin_server": False})
    DBOS.launch()
    for _ in range(rounds):
        began = time.perf_counter()
        for handle in [DBOS.start_workflow(workflow, steps) for _ in range(runs)]:
            assert handle.get_result() == sum(range(steps))
        print(time.perf_counter() - began)
    DBOS.destroy()


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2:])
