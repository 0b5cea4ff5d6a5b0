"""Compares empty durable steps with those of DBOS on PostgreSQL. The systems alternate within each round.

PGHOST must name the socket folder of a PostgreSQL server that has the user `bench` and no other clients.

usage: steps.py BENCH EXAMPLE-NODE ROUNDS [TEMPORAL-PROGRAM]
"""

import os
import subprocess
import sys
import time
from collections import defaultdict
from pathlib import Path
from statistics import mean, median
from typing import NamedTuple

from rounds import describe_ratios, print_row

BASELINE: str = "DBOS on PostgreSQL"


class Shape(NamedTuple):
    title: str
    runs: int
    steps: int
    fans_out: bool = False


SHAPES: list[Shape] = [
    Shape("One run of 300 steps", 1, 300),
    Shape("50 concurrent runs of 10 steps", 50, 10),
    Shape("A fan-out of 300 steps", 1, 300, fans_out=True),
]


class System(NamedTuple):
    """The commands take RUNS, STEPS and REPETITIONS, and print the seconds of each repetition."""

    name: str
    sequence: list[str]
    fan_out: list[str] | None
    repetitions: int = 2


def script(name: str, *arguments: str) -> list[str]:
    return [sys.executable, "-B", str(Path(__file__).with_name(name)), *arguments]


def list_systems(bench: str, node: str, temporal: str | None) -> list[System]:
    def with_fan_out(name: str, command: list[str]) -> System:
        return System(name, command, [*command, "fan-out"])

    postgresql = f"postgresql://bench@localhost/dbos?host={os.environ['PGHOST']}"
    sqlite = f"sqlite:///{Path.cwd()}/dbos.db"
    # The rows that are closest to the baseline also run closest to it in time.
    systems = [
        System("Apus", [bench, "peer"], None),
        with_fan_out("Apus, remote steps, alternating tasks", script("apus_steps.py", node, "alternating")),
        with_fan_out("Apus, remote steps, `async def`", script("apus_steps.py", node)),
        with_fan_out(BASELINE, script("dbos_steps.py", postgresql)),
        with_fan_out("Apus, remote steps, `def`", script("apus_steps.py", node, "def")),
        System("DBOS on SQLite", script("dbos_steps.py", sqlite), None, repetitions=1),
    ]
    if temporal:
        command = script("temporal_steps.py", temporal)
        systems += [
            System("Temporal, activities", [*command, "activities"], [*command, "fan-out"], repetitions=1),
            System("Temporal, local activities", [*command, "local"], None, repetitions=1),
        ]
    return systems


def steps_per_second(command: list[str], shape: Shape, repetitions: int) -> float:
    """Starts the system, and times the repetitions after one that warms it up."""
    numbers = map(str, (shape.runs, shape.steps, repetitions + 1))
    lines = subprocess.check_output([*command, *numbers], text=True).splitlines()
    seconds = [float(line.split()[0]) for line in lines if line[:1].isdigit()]
    return shape.runs * shape.steps / mean(seconds[-repetitions:])


def postgresql_syncs() -> int:
    # The server publishes its statistics with a delay.
    time.sleep(1)
    query = "SELECT wal_sync FROM pg_stat_wal"
    return int(subprocess.check_output(["psql", "-U", "bench", "postgres", "-Atqc", query]))


def count_syncs(system: System, steps: int) -> int:
    """Returns the syncs of a system that starts and performs one run."""
    uses_postgresql = system.name == BASELINE
    before = postgresql_syncs() if uses_postgresql else 0
    strace = ["strace", "-f", "--seccomp-bpf", "-qq", "-e", "trace=fsync,fdatasync", "-o", "trace"]
    subprocess.check_output([*strace, *system.sequence, "1", str(steps), "1"])
    after = postgresql_syncs() if uses_postgresql else 0
    return Path("trace").read_text().count("sync(") + after - before


def describe_syncs(system: System) -> str:
    per_step = max(0, count_syncs(system, 202) - count_syncs(system, 2)) / 200
    return f"{per_step:.2f}" if per_step >= 0.95 else f"{per_step:.2f}: not every step is synced"


def main(systems: list[System], rounds: int) -> None:
    rates: defaultdict[str, defaultdict[Shape, list[float]]] = defaultdict(lambda: defaultdict(list))
    for number in range(rounds):
        print(f"Round {number + 1} of {rounds}", file=sys.stderr, flush=True)
        for shape in SHAPES:
            for system in systems:
                command = system.fan_out if shape.fans_out else system.sequence
                if command:
                    rates[system.name][shape].append(steps_per_second(command, shape, system.repetitions))

    titles = [shape.title for shape in SHAPES]
    print_row(f"Times {BASELINE} (range)", titles)
    print("|---|---|---|---|")
    for name in sorted(rates.keys() - {BASELINE}):
        pairs = [(rates[name][shape], rates[BASELINE][shape]) for shape in SHAPES]
        print_row(name, [describe_ratios(ours, theirs) if ours else "" for ours, theirs in pairs])

    print(f"\nSteps per second, median of {rounds} rounds\n")
    print_row("System", [*titles, "Syncs per sequential step"])
    print("|---|---:|---:|---:|---:|")
    for system in sorted(systems):
        columns = [rates[system.name][shape] for shape in SHAPES]
        cells = [f"{median(column):,.0f}" if column else "" for column in columns]
        print_row(system.name, [*cells, describe_syncs(system)])


if __name__ == "__main__":
    main(list_systems(sys.argv[1], sys.argv[2], next(iter(sys.argv[4:]), None)), int(sys.argv[3]))
