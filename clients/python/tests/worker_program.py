"""A worker for the tests that kill, freeze or terminate one. It appends each event of a job to a file.

usage: worker_program.py URL TOKEN TASK DRAIN-SECONDS thread|process
"""

import ctypes
import os
import sys
import time
from pathlib import Path

import apus


def handle(job, order):
    def note(event):
        with open(order["log"], "a") as log:
            log.write(f"{event} {os.getpid()}\n")

    match order["do"]:
        case "exit" if job.attempt == 1:
            os._exit(3)
        case "hold the GIL":
            ctypes.PyDLL(None).sleep(order["seconds"])
        case "copy":
            job.emit("copying")
            return job.blobs.store(job.blobs.read(order["file"]["id"]).upper())
        case "wait" if job.checkpoint is None:
            job.heartbeat(checkpoint="halfway")
            try:
                note("waiting")
                while not Path(order["log"] + ".go").exists():
                    time.sleep(0.02)
            finally:
                note("left")
    return {"attempt": job.attempt, "checkpoint": job.checkpoint, "pid": os.getpid()}


if __name__ == "__main__":
    url, token, task, drain, mode = sys.argv[1:]
    worker = apus.Worker(url, token=token, drain_timeout=float(drain))
    worker.task(task, process=mode == "process")(handle)
    worker.run()
