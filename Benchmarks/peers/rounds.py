"""Starts nodes and times rounds of work. It reads CPU times from /proc, so it needs Linux."""

import asyncio
import os
import socket
import subprocess
import tempfile
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection
from pathlib import Path
from statistics import median


def cpu_seconds(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def server_cpu_seconds() -> float:
    """Returns the CPU time of this process's children."""
    lists = Path("/proc/self/task").glob("*/children")
    return sum(cpu_seconds(int(pid)) for children in lists for pid in children.read_text().split())


def describe_ratios(values: list[float], baselines: list[float]) -> str:
    """Returns the median and the range of the rounds' own ratios, because the machine's speed varies."""
    ratios = [value / baseline for value, baseline in zip(values, baselines, strict=True)]
    return f"{median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"


def print_row(name: str, cells: list[str]) -> None:
    print(f"| {name} | {' | '.join(cells)} |", flush=True)


def is_ready(port: int) -> bool:
    with suppress(OSError), closing(HTTPConnection("127.0.0.1", port)) as connection:
        connection.request("GET", "/readyz")
        return connection.getresponse().status == 200
    return False


@contextmanager
def node(program: str) -> Iterator[tuple[int, int]]:
    """Runs a single node in a temporary folder of the current directory, and yields its port and PID."""
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    with tempfile.TemporaryDirectory(dir=".") as data:
        command = [program, "serve", "--listen", f"127.0.0.1:{port}", "--data", data, "--log", "error"]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
            try:
                while process.poll() is None and not is_ready(port):
                    time.sleep(0.05)
                yield port, process.pid
            finally:
                process.kill()


async def measure(execute: Callable[[str, int], Awaitable[None]], workloads: list[str]) -> None:
    """Prints the seconds, the server's CPU seconds and this process's CPU seconds of each round.

    `execute` performs a run, given its name and its number of steps. Each workload consists of three
    numbers: the concurrent runs, the steps of each run, and the rounds.
    """
    for index in range(0, len(workloads), 3):
        runs, steps, rounds = map(int, workloads[index : index + 3])
        for number in range(rounds):
            server, python, began = server_cpu_seconds(), time.process_time(), time.perf_counter()
            await asyncio.gather(*(execute(f"{index}-{number}-{run}", steps) for run in range(runs)))
            seconds, python = time.perf_counter() - began, time.process_time() - python
            print(f"{seconds:f} {server_cpu_seconds() - server:f} {python:f}", flush=True)
