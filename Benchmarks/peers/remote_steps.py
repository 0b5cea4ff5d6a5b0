"""Compares remote steps with Temporal's activities, in alternating rounds with new servers.

usage: remote_steps.py EXAMPLE-NODE TEMPORAL-PROGRAM ROUNDS
"""

import itertools
import subprocess
import sys
from collections import defaultdict
from pathlib import Path
from statistics import median
from typing import NamedTuple


class Workload(NamedTuple):
    runs: int
    steps: int
    repetitions: int


WARM_UP: Workload = Workload(10, 2, 1)
SINGLE: Workload = Workload(1, 1, 21)
SEQUENTIAL: Workload = Workload(1, 50, 1)
CONCURRENT: Workload = Workload(50, 10, 1)
WORKLOADS: list[Workload] = [WARM_UP, SINGLE, SEQUENTIAL, CONCURRENT]
FAN_OUT: Workload = Workload(1, 2_000, 1)


def run(workloads: list[Workload], script: str, *arguments: str) -> dict[Workload, list[float]]:
    numbers = map(str, itertools.chain(*workloads))
    command = [sys.executable, "-B", str(Path(__file__).with_name(script)), *arguments, *numbers]
    lines = (line for line in subprocess.check_output(command, text=True).splitlines() if line[:1].isdigit())
    millis: dict[Workload, list[float]] = {}
    for load in workloads:
        rows = [map(float, next(lines).split()) for _ in range(load.repetitions)]
        millis[load] = [1000 * median(column) / load.runs / load.steps for column in zip(*rows, strict=True)]
    return millis


def sample(script: str, program: str, *mode: str) -> dict[str, float]:
    millis = run(WORKLOADS, script, program, *mode) | run([WARM_UP, FAN_OUT], script, program, "fan-out")
    return {
        "A run of one step, ms": millis[SINGLE][0],
        "A step in a run of 50, ms": millis[SEQUENTIAL][0],
        "50 runs of 10 steps, steps/s": 1000 / millis[CONCURRENT][0],
        "  server CPU per step, ms": millis[CONCURRENT][1],
        "  Python CPU per step, ms": millis[CONCURRENT][2],
        "A fan-out of 2,000 steps, steps/s": 1000 / millis[FAN_OUT][0],
        "  server CPU per branch, ms": millis[FAN_OUT][1],
        "  Python CPU per branch, ms": millis[FAN_OUT][2],
    }


def main(node: str, temporal: str, rounds: int) -> None:
    pairs: defaultdict[str, list[tuple[float, float]]] = defaultdict(list)
    for _ in range(rounds):
        ours, theirs = sample("apus_steps.py", node), sample("temporal_steps.py", temporal, "activities")
        for name in ours:
            pairs[name].append((ours[name], theirs[name]))
    print(f"{f'Empty Python handlers, median of {rounds}':<36}{'Apus':>10}{'Temporal':>10}  Ratio (range)")
    for name, values in pairs.items():
        cells = "".join(f"{median(column):>10.2f}" for column in zip(*values, strict=True))
        ratios = [first / second for first, second in values]
        print(f"{name:<36}{cells}  {median(ratios):.3g} ({min(ratios):.3g} to {max(ratios):.3g})")


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2], int(sys.argv[3]))
