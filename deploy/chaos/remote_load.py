"""Runs remote steps on workers that it kills, freezes and drains, and then verifies every run.

Exit codes: 0 if all runs are correct, 1 if a guarantee was violated, and 75 if a run did not finish.
"""

import argparse
import asyncio
import ctypes
import json
import os
import random
import signal
import subprocess
import sys
import tempfile
import time
import uuid
from collections import Counter, defaultdict
from contextlib import suppress
from pathlib import Path
from typing import Any

import apus

STEPS: int = 2
PAGES: int = 5
WORKERS: int = 3
RUNS_PER_SECOND: float = 2
# Covers several expired leases after the last fault.
PATIENCE_SECONDS: float = 240
PR_SET_PDEATHSIG: int = 1

Event = dict[str, Any]


def work(options: argparse.Namespace) -> None:
    """Logs each start, each acknowledged checkpoint and each result, so that the log survives a SIGKILL."""
    worker = apus.Worker(options.node, token=options.token, routing=options.routing, drain_timeout=0.2)
    log = os.open(options.log, os.O_WRONLY | os.O_APPEND)

    @worker.task(options.task, slots=4)
    def handle(job: apus.Job, input: None) -> Event:
        def note(name: str, page: int) -> Event:
            event = {"run": job.key[0], "step": job.step, "attempt": job.attempt, "key": job.idempotency_key}
            os.write(log, json.dumps(event | {"name": name, "page": page}).encode() + b"\n")
            return event

        note("start", job.checkpoint or 0)
        for page in range(job.checkpoint or 0, PAGES):
            job.sleep(0.2)
            job.emit(page, checkpoint=page + 1)
            note("saved", page + 1)
        return note("end", PAGES)

    worker.run()


async def torment(command: list[str], chance: random.Random, until: float, faults: Counter[str]) -> None:
    """Keeps one worker running, and injects a fault every few seconds until the given time."""
    while True:
        worker = await asyncio.create_subprocess_exec(*command, stdout=subprocess.DEVNULL)
        try:
            while worker.returncode is None:
                await asyncio.sleep(chance.uniform(3, 12))
                if time.monotonic() > until:
                    await worker.wait()
                    break
                fault = chance.choice([signal.SIGKILL, signal.SIGSTOP, signal.SIGTERM])
                faults[fault.name] += 1
                with suppress(ProcessLookupError):
                    worker.send_signal(fault)
                    if fault != signal.SIGSTOP:
                        await worker.wait()
                        break
                    # The longer pause outlasts a lease, so that the worker sends late reports.
                    await asyncio.sleep(chance.choice([2, 35]))
                    worker.send_signal(signal.SIGCONT)
        finally:
            if worker.returncode is None:
                worker.kill()
            await worker.wait()


async def execute(run: apus.AsyncActor, task: str) -> apus.ActorInfo:
    while True:
        # A node can reject requests during a fault, for example with a full disk.
        with suppress(apus.ApusError):
            await run.create({"task": task, "input": None, "steps": STEPS, "retries": 1})
            break
        await asyncio.sleep(1)
    while True:
        try:
            with suppress(apus.RunFailedError):
                await run.result()
            return await run.describe()
        except apus.NotFoundError:
            return apus.ActorInfo(run.kind, run.key)
        except apus.ApusError:
            await asyncio.sleep(1)


def violations(info: apus.ActorInfo, events: list[Event]) -> list[str]:
    if not info.run or info.run.status != "completed" or info.state["commits"] != STEPS:
        return [f"expected a completed run with {STEPS} commits, found {info}"]
    found: list[str] = []
    for step in (f"job-{number}" for number in range(STEPS)):
        own = [event for event in events if event["step"] == step]
        starts = [event for event in own if event["name"] == "start"]
        if len({event["key"] for event in own}) != 1:
            found.append(f"{step} does not have exactly one idempotency key")
        if len({start["attempt"] for start in starts}) != len(starts):
            found.append(f"an attempt of {step} ran twice")
        for start in starts:
            earlier = [event["page"] for event in own if event["attempt"] < start["attempt"]]
            if start["page"] < max(earlier, default=0):
                found.append(f"attempt {start['attempt']} of {step} lost an acknowledged checkpoint")
    last = max((event["attempt"] for event in own), default=0)
    if (info.run.output["step"], info.run.output["attempt"]) != (step, last):
        found.append(f"the output {info.run.output} is not that of attempt {last}")
    return found


async def load(options: argparse.Namespace, log: Path) -> int:
    task, until = f"chaos-{uuid.uuid4().hex[:8]}", time.monotonic() + options.seconds
    command = [sys.executable, "-B", *sys.argv, "--task", task, "--log", str(log)]
    faults: Counter[str] = Counter()
    chances = [random.Random(f"{options.seed}-{number}") for number in range(WORKERS)]
    workers = [asyncio.create_task(torment(command, chance, until, faults)) for chance in chances]
    runs: list[asyncio.Task[apus.ActorInfo]] = []
    async with apus.AsyncClient(options.node, token=options.token, routing=options.routing) as client:
        while time.monotonic() < until:
            runs.append(asyncio.create_task(execute(client.actor("remoteJob", f"{task}-{len(runs)}"), task)))
            await asyncio.sleep(1 / RUNS_PER_SECOND)
        finished, unfinished = await asyncio.wait(runs, timeout=PATIENCE_SECONDS)
        for pending in (*workers, *unfinished):
            pending.cancel()
        await asyncio.wait([*workers, *unfinished])
    return report([run.result() for run in finished], len(unfinished), log, faults)


def report(runs: list[apus.ActorInfo], unfinished: int, log: Path, faults: Counter[str]) -> int:
    events: defaultdict[str, list[Event]] = defaultdict(list)
    for event in map(json.loads, log.read_text().splitlines()):
        events[event["run"]].append(event)
    found = [f"{run.key[0]}: {text}" for run in runs for text in violations(run, events[run.key[0]])]
    starts = [event for own in events.values() for event in own if event["name"] == "start"]
    print(
        f"## Remote steps\n\n{len(runs)} runs of {STEPS} steps finished, and {unfinished} did not. "
        f"Of {len(starts)} attempts, {sum(start['page'] > 0 for start in starts)} resumed from a checkpoint. "
        f"Workers received {', '.join(f'{count} {name}' for name, count in sorted(faults.items()))}. "
        f"Violations: {len(found)}.",
        *(f"- {text}" for text in found[:20]),
        sep="\n",
    )
    return 1 if found else 75 if unfinished else 0


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--node", action="append", required=True, help="a node's URL; repeat for several")
    parser.add_argument("--seconds", type=float, required=True, help="how long to start runs and faults")
    parser.add_argument("--seed", type=int, default=1, help="selects the faults")
    parser.add_argument("--no-routing", dest="routing", action="store_false", help="use only the given URLs")
    parser.add_argument("--task", help=argparse.SUPPRESS)
    parser.add_argument("--log", help=argparse.SUPPRESS)
    parser.set_defaults(token=os.environ.get("APUS_ACCESS_TOKEN"))
    arguments = parser.parse_args()
    # Even a frozen process must end with its parent.
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
    if arguments.task:
        work(arguments)
    else:
        with tempfile.NamedTemporaryFile(prefix="apus-remote-load-") as file:
            sys.exit(asyncio.run(load(arguments, Path(file.name))))
