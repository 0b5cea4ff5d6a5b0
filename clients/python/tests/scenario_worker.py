"""The Python worker for test_scenarios.py, which describes its settings and orders."""

import ctypes
import json
import multiprocessing
import os
import signal
import subprocess
import sys
import threading
import time
from pathlib import Path
from typing import Any

import apus

SETTINGS: dict[str, Any] = json.loads(sys.argv[1])


def handle(job: apus.Job, order: dict[str, Any]) -> dict[str, Any]:
    gate = Path(order["gate"])
    copy: apus.Blob | None = None
    print(f"began {job.key[0]}")
    match order["action"]:
        case "wait":
            while not gate.exists():
                job.sleep(0.02)
        case "hang":
            threading.Event().wait()
        case "freeze":
            # This call holds the GIL.
            ctypes.PyDLL(None).sleep(3600)
        case "crash":
            os.killpg(0, signal.SIGKILL)
        case "compute":
            while not gate.exists():
                subprocess.run(["sleep", "0.1"], check=True)
                job.heartbeat()
        case "copy":
            file = order["file"]
            parts = job.blobs.read_parts(file["id"])
            copy = job.blobs.store(parts, name=file["name"], content_type=file["contentType"])
        case "fork":
            for _ in range(10):
                with multiprocessing.get_context("fork").Pool(2) as pool:
                    pool.map_async(time.sleep, [600] * 4)
            if (child := os.fork()) == 0:
                sys.exit(7)
            assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 7
        case "exit before its child":
            if os.fork() == 0:
                time.sleep(600)
            os._exit(3)
    print(f"returned {job.key[0]}")
    return {"attempt": job.attempt, "file": copy}


if __name__ == "__main__":
    os.environ["APUS_ACCESS_TOKEN_FILE"] = SETTINGS["tokenFile"]
    worker = apus.Worker(SETTINGS["url"], drain_timeout=SETTINGS["drainSeconds"])
    slots = apus.Slots(SETTINGS["slots"]) if SETTINGS["isShared"] else SETTINGS["slots"]
    for task in SETTINGS["tasks"]:
        worker.task(task, slots=slots, process="--process" in sys.argv)(handle)
    worker.run()
else:
    while Path(SETTINGS["tokenFile"]).with_name("loading").exists():
        time.sleep(0.02)
