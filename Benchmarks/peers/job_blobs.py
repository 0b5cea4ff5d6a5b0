"""Compares the transfers of a Python job with plain HTTP requests, in alternating rounds.

usage: job_blobs.py EXAMPLE-NODE ROUNDS
"""

import json
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass
from http.client import HTTPConnection
from statistics import median
from typing import Any

from rounds import node

import apus

CONTENT: bytes = os.urandom(200_000_000)
FILES: str = "/v2/actors/remoteFiles/bench/blobs"


@dataclass
class Seconds:
    download: float
    upload: float

    @property
    def both(self) -> float:
        return self.download + self.upload


def upload(connection: HTTPConnection) -> Any:
    connection.request("POST", FILES, CONTENT)
    blob = json.load(connection.getresponse())
    assert blob["size"] == len(CONTENT)
    return blob


def over_http(connection: HTTPConnection, blob_id: str) -> Seconds:
    began = time.perf_counter()
    connection.request("GET", f"{FILES}/{blob_id}")
    response = connection.getresponse()
    assert sum(map(len, iter(lambda: response.read(1 << 20), b""))) == len(CONTENT)
    downloaded = time.perf_counter()
    upload(connection)
    return Seconds(downloaded - began, time.perf_counter() - downloaded)


def in_job(job: apus.Job, blob: apus.Blob) -> Seconds:
    began = time.perf_counter()
    assert sum(map(len, job.blobs.read_parts(blob))) == len(CONTENT)
    downloaded = time.perf_counter()
    assert job.blobs.store(CONTENT).size == len(CONTENT)
    return Seconds(downloaded - began, time.perf_counter() - downloaded)


def sample(port: int) -> tuple[Seconds, Seconds]:
    address = f"127.0.0.1:{port}"
    with closing(HTTPConnection(address)) as connection:
        blob = upload(connection)
        plain = over_http(connection, blob["id"])
    worker = apus.Worker(address)
    worker.task("bench")(in_job)
    with apus.Client(address) as client, ThreadPoolExecutor(1) as pool:
        pool.submit(worker.run)
        try:
            run = client.actor("remoteJob", "bench")
            run.create({"task": "bench", "input": blob, "retries": 0})
            return run.result(returns=Seconds, timeout=600), plain
        finally:
            worker.stop()


def main(program: str, rounds: int) -> None:
    samples: list[tuple[Seconds, Seconds]] = []
    for _ in range(rounds):
        with node(program) as (port, _):
            samples.append(sample(port))
    print(f"{f'Seconds for 200 MB, median of {rounds}':<36}{'Job':>10}{'HTTP':>10}  Ratio (range)")
    for name in ("download", "upload", "both"):
        pairs = [(getattr(job, name), getattr(plain, name)) for job, plain in samples]
        cells = "".join(f"{median(column):>10.2f}" for column in zip(*pairs, strict=True))
        ratios = [job / plain for job, plain in pairs]
        print(f"{name.title():<36}{cells}  {median(ratios):.3g} ({min(ratios):.3g} to {max(ratios):.3g})")


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]))
