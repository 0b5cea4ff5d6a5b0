#!/usr/bin/env python3
"""Runs the commands of docs/operating/recovery.md against three local nodes under load.

Each drill verifies the acknowledged data, and evaluates the alert rules on the scraped metrics with promtool.
"""

import argparse
import http.client
import json
import math
import re
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from soak import TOKEN, Failure, Node, free_ports, wait_for

ROOT = Path(__file__).resolve().parents[2]
BUCKET = "backups"
KEYS = [f"c{number}" for number in range(32)]
LOSS_SECONDS_MAX = 5
OUTAGE_ALERTS = "ApusNodeAway|ApusNodeNotMember|ApusMajorityLost|ApusPartitionsWithoutOwner"


def increment(node: Node, key: str, amount: int) -> int | None:
    status, reply = node.request("POST", f"/actors/counter/{key}/actions/increment", amount)
    return int(reply["output"]) if status == 200 else None


def scrape(node: Node) -> dict[str, str]:
    """Returns the node's samples that have no labels, and `up`."""
    connection = http.client.HTTPConnection("127.0.0.1", node.port, timeout=30)
    try:
        connection.request("GET", "/metrics", headers={"Authorization": f"Bearer {TOKEN}"})
        text = connection.getresponse().read().decode()
    except OSError:
        return {"up": "0"}
    finally:
        connection.close()
    return dict(re.findall(r"^(\w+) (\S+)$", text, re.MULTILINE), up="1")


@contextmanager
def seaweedfs(program: Path) -> Iterator[dict[str, str]]:
    """Runs a SeaweedFS server with an empty bucket on loopback, and yields the environment of its clients."""
    ports = free_ports()
    with tempfile.TemporaryDirectory(prefix="apus-s3-") as folder, ExitStack() as stack:
        command = [str(program), "server", "-s3", f"-dir={folder}", "-ip=127.0.0.1", "-ip.bind=127.0.0.1"]
        command += ["-master.volumeSizeLimitMB=64", "-master.telemetry=false", "-volume.max=64"]
        # The anonymous identity creates the bucket. The server still verifies signed requests.
        keys = [{"accessKey": "drill", "secretKey": "drill"}]
        identities = [
            {"name": "anonymous", "actions": ["Admin"]},
            {"name": "drill", "actions": ["Read", "Write", "List"], "credentials": keys},
        ]
        Path(folder, "s3.json").write_text(json.dumps({"identities": identities}))
        command += ["-s3.port.iceberg=0", f"-s3.config={folder}/s3.json"]
        numbers = {service: next(ports) for service in ("master", "volume", "filer", "s3")}
        for service, port in numbers.items():
            command += [f"-{service}.port={port}", f"-{service}.port.grpc={next(ports)}"]
        log = stack.enter_context(Path(folder, "log").open("wb"))
        server = subprocess.Popen(command, cwd=folder, stdout=log, stderr=log)
        stack.callback(server.wait)
        stack.callback(server.kill)

        def put(path: str, body: bytes = b"") -> bool:
            if server.poll() is not None:
                raise Failure(f"SeaweedFS exited:\n{Path(folder, 'log').read_text()[-2000:]}")
            connection = http.client.HTTPConnection("127.0.0.1", numbers["s3"], timeout=30)
            try:
                connection.request("PUT", path, body)
                return connection.getresponse().status == 200
            except OSError:
                return False
            finally:
                connection.close()

        wait_for("the bucket", lambda: put(f"/{BUCKET}"))
        wait_for("the first upload", lambda: put(f"/{BUCKET}/ready", b"ready"))
        yield {
            "AWS_ENDPOINT_URL": f"http://127.0.0.1:{numbers['s3']}",
            "AWS_REGION": "us-east-1",
            "AWS_ACCESS_KEY_ID": "drill",
            "AWS_SECRET_ACCESS_KEY": "drill",
        }


class Drill:
    """A cluster, and clients that increment counters on it."""

    def __init__(self, programs: Path, folder: Path, partitions: int, s3: dict[str, str]) -> None:
        self.folder: Path = folder
        self.partitions: int = partitions
        self.s3: dict[str, str] = s3
        ports = free_ports()
        self.nodes: list[Node] = [Node(programs, folder / f"node{n}", ports) for n in (1, 2, 3)]
        self.environment: dict[str, str] = self.nodes[0].environment | s3
        self.environment |= {
            "PATH": f"{programs}:{self.nodes[0].environment['PATH']}",
            "NODES": " ".join(node.url for node in self.nodes),
            "APUS_NODE": self.nodes[1].url,
            "BACKUPS": f"s3://{BUCKET}/{folder.name}" if s3 else str(folder / "backups"),
            "DATA": str(folder / "node1-new"),
        }
        self.attempts: dict[str, int] = dict.fromkeys(KEYS, 0)
        self.acknowledged: list[tuple[float, str, int]] = []
        self.recovery_start: float = math.inf
        self.stopping: threading.Event = threading.Event()
        self.clients: list[threading.Thread] = []

    def shell(self, script: str, **variables: str) -> str:
        environment = self.environment | variables
        result = subprocess.run(
            ["sh", "-ec", script],
            cwd=ROOT,
            env=environment,
            capture_output=True,
            text=True,
            timeout=300,
            check=False,
        )
        if result.returncode != 0:
            raise Failure(f"{script}\n{result.stdout}{result.stderr}")
        return result.stdout

    def follow(self, heading: str, block: int = 0, **variables: str) -> str:
        """Runs a code block of a runbook section."""
        self.recovery_start = min(self.recovery_start, time.monotonic())
        section = (ROOT / "docs/operating/recovery.md").read_text().split(f"\n## {heading}\n")[1]
        return self.shell(re.findall(r"```sh\n(.*?)```", section, re.DOTALL)[block], **variables)

    def start(self, node: Node, suffix: str = "") -> None:
        node.directory = Path(f"{node.directory}{suffix}")
        node.environment |= self.s3
        node.start("--backup-to", self.environment["BACKUPS"])
        wait_for("a node to listen", lambda: node.request("GET", "/healthz")[0])

    def begin(self, options: str = "") -> None:
        for node in self.nodes:
            self.start(node)
        self.shell(f"deploy/cluster-init --partitions {self.partitions} {options} $NODES")
        self.await_health()
        self.clients = [threading.Thread(target=self.write, args=(n,)) for n in range(3)]
        for client in self.clients:
            client.start()
        wait_for("writes to all counters", lambda: len({key for _, key, _ in self.acknowledged}) == len(KEYS))
        time.sleep(3 * LOSS_SECONDS_MAX)
        self.shell('apus backup verify "$BACKUPS"')

    def write(self, index: int) -> None:
        while True:
            for key in KEYS[index::3]:
                if self.stopping.wait(0.02):
                    return
                if self.nodes[index].process:
                    self.attempts[key] += 1
                    if count := increment(self.nodes[index], key, 1):
                        self.acknowledged.append((time.time(), key, count))

    def stop_load(self) -> None:
        self.stopping.set()
        for client in self.clients:
            client.join()

    def kill_all(self) -> None:
        for node in self.nodes:
            node.kill()
        self.stop_load()

    def await_health(self) -> None:
        wait_for("full replication", lambda: all(node.is_replicated() for node in self.nodes))
        self.expect_alerts()

    def start_new_cluster(self) -> None:
        for node in self.nodes:
            self.start(node, "-new")
        self.follow("Start the new cluster")

    def expect_alerts(self, *expected: str) -> None:
        """Checks which outage alerts fire if the current metrics persist for ten minutes."""
        series = [
            {"series": f'{name}{{job="apus",instance="{node.port}"}}', "values": " ".join([value] * 11)}
            for node in self.nodes
            for name, value in scrape(node).items()
        ]
        query = {
            "expr": f'max by (alertname) (ALERTS{{alertstate="firing",alertname=~"{OUTAGE_ALERTS}"}})',
            "eval_time": "10m",
            "exp_samples": [{"labels": f'{{alertname="{name}"}}', "value": 1} for name in expected],
        }
        test = {"interval": "1m", "input_series": series, "promql_expr_test": [query]}
        file = self.folder / "alerts.json"
        file.write_text(
            json.dumps({"rule_files": [str(ROOT / "deploy/monitoring/alerts.yml")], "tests": [test]})
        )
        self.shell('promtool test rules "$FILE"', FILE=str(file))

    def verify(self, durable_until: float = math.inf) -> None:
        """Checks that each counter has all increments acknowledged by that time, and no extra ones."""
        self.await_health()
        self.stop_load()
        counts = {key: increment(self.nodes[0], key, 0) or 0 for key in KEYS}
        if len({write[1:] for write in self.acknowledged}) < len(self.acknowledged):
            raise Failure("a counter returned the same value twice")
        if excess := [key for key in KEYS if counts[key] > self.attempts[key]]:
            raise Failure(f"counters exceed their increments: {excess}")
        lost = [at for at, key, count in self.acknowledged if count > counts[key]]
        summary = f"lost {len(lost)} of {len(self.acknowledged)} writes"
        if lost:
            summary += f", from the last {self.acknowledged[-1][0] - min(lost):.1f} s"
            if min(lost) < durable_until:
                raise Failure(summary)
        print(f"  {summary}; verified {time.monotonic() - self.recovery_start:.0f} s after the first command")


def lose_node(drill: Drill, index: int) -> None:
    drill.begin()
    drill.nodes[index].kill()

    def has_failed_over(node: Node) -> bool:
        cluster = node.request("GET", "/cluster")[1]
        return (cluster.get("nodesUp"), cluster.get("partitionsWithoutOwner")) == (2, 0)

    wait_for("the failover", lambda: all(has_failed_over(node) for node in drill.nodes if node.process))
    drill.expect_alerts("ApusNodeAway")
    drill.start(drill.nodes[index], "-new")
    drill.expect_alerts("ApusNodeNotMember")
    drill.follow("Replace a node", LOST=str(index + 1))
    drill.verify()


def lose_majority(drill: Drill, replicas: int) -> None:
    drill.begin(f"--replication-factor {replicas} --in-sync-min {replicas - 1}")
    first, survivor, third = drill.nodes
    old_directory, lost_at = third.directory, time.time()
    first.kill()
    third.kill()
    wait_for("the survivor to notice", lambda: scrape(survivor)["apus_cluster_majority_reachable"] == "0")
    drill.expect_alerts("ApusNodeAway", "ApusMajorityLost")
    drill.shell("apus status 2>&1 | grep 'cannot reach a majority'")
    for command in ("cluster show", "cluster nodes", "cluster partitions --troubled"):
        drill.shell(f"apus {command} | grep 'state.* unknown'")
    drill.kill_all()
    for block in (0, 1 if replicas == 3 else 2):
        drill.follow("Recover from a lost majority", block, SURVIVORS=str(survivor.directory))
    drill.start_new_cluster()
    drill.shell(f"apus cluster show | grep '{replicas} per partition'")
    returned = Node(third.programs, old_directory, free_ports())
    try:
        drill.start(returned)
        drill.verify(math.inf if replicas == 3 else lost_at - LOSS_SECONDS_MAX)
        if increment(returned, KEYS[0], 1_000_000) is not None:
            raise Failure("a member of the old cluster accepted a write")
        drill.await_health()
    finally:
        returned.kill()


def lose_everything(drill: Drill) -> None:
    drill.begin("--replication-factor 3")
    lost_at = time.time()
    drill.kill_all()
    drill.expect_alerts("ApusNodeAway")
    drill.follow("Restore the cluster")
    drill.start_new_cluster()
    drill.shell("apus cluster show | grep '3 per partition'")
    drill.verify(lost_at - LOSS_SECONDS_MAX)


def undo_deploy(drill: Drill) -> None:
    drill.begin()
    node = drill.nodes[0]
    increment(node, "idle", 7)
    good_at = math.ceil(time.time()) + 1
    drill.environment["TIME"] = time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(good_at))
    time.sleep(4)
    if not all(increment(node, key, 1_000_000) for key in [*KEYS, "idle"]):
        raise Failure("cannot damage the counters")
    time.sleep(LOSS_SECONDS_MAX)
    drill.follow("Undo a bad deploy", KIND="counter", KEY="idle")
    if (count := increment(node, "idle", 0)) != 7:
        raise Failure(f"the restored actor has the count {count} instead of 7")
    drill.kill_all()
    drill.follow("Undo a bad deploy", 1)
    drill.start_new_cluster()
    drill.verify(good_at)


DRILLS: dict[str, Callable[[Drill], None]] = {
    "node": lambda drill: lose_node(drill, 2),
    "first-node": lambda drill: lose_node(drill, 0),
    "majority": lambda drill: lose_majority(drill, 3),
    "majority-with-gaps": lambda drill: lose_majority(drill, 2),
    "everything": lose_everything,
    "bad-deploy": undo_deploy,
}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="the directory that contains example-node and apus")
    parser.add_argument("--only", nargs="+", choices=DRILLS, default=list(DRILLS))
    parser.add_argument("--partitions", type=int, default=8)
    parser.add_argument(
        "--seaweedfs", type=Path, metavar="WEED", help="back up to S3, served by this program"
    )
    options = parser.parse_args()
    with ExitStack() as stack:
        s3 = stack.enter_context(seaweedfs(options.seaweedfs.resolve())) if options.seaweedfs else {}
        return run(options.only, options.programs.resolve(), options.partitions, s3)


def run(names: list[str], programs: Path, partitions: int, s3: dict[str, str]) -> int:
    status = 0
    for name in names:
        print(name, flush=True)
        drill = Drill(programs, Path(tempfile.mkdtemp(prefix="apus-drill-")), partitions, s3)
        try:
            DRILLS[name](drill)
        except Failure as failure:
            print(f"  FAILED: {failure}\n  logs and data: {drill.folder}")
            status = 1
            continue
        finally:
            drill.kill_all()
        shutil.rmtree(drill.folder)
    return status


if __name__ == "__main__":
    sys.exit(main())
