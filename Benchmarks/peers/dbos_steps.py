"""The work of `bench peer` on DBOS: prints the seconds that RUNS runs of STEPS steps take, started at once."""

import sys
import time

from dbos import DBOS


@DBOS.step()
def step(number):
    return number


@DBOS.workflow()
def run(steps):
    return sum(step(number) for number in range(steps))


def main(url, runs, steps, rounds):
    DBOS(config={"name": "bench", "system_database_url": url, "log_level": "ERROR", "run_admin_server": False})
    DBOS.launch()
    for _ in range(rounds):
        began = time.perf_counter()
        for handle in [DBOS.start_workflow(run, steps) for _ in range(runs)]:
            assert handle.get_result() == sum(range(steps))
        print(time.perf_counter() - began)
    DBOS.destroy()


if __name__ == "__main__":
    main(sys.argv[1], *map(int, sys.argv[2:]))
