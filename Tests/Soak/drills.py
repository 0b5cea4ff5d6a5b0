#!/usr/bin/env python3
"""Runs the commands of docs/operating/recovery.md against three local nodes under load.

Each drill verifies the acknowledged data, and evaluates the alert rules on the scraped metrics with promtool.
"""

import argparse
import http.client
import json
import math
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import disk_drills
from drill import BUCKET, KEYS, LOSS_SECONDS_MAX, Drill, increment, scrape
from soak import Failure, Node, free_ports, wait_for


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
    drill.begin(f"--replication-factor {replicas}")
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
    for block in (0, 2):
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


def lose_majority_after_survivor(drill: Drill) -> None:
    """The survivor is down while the others continue, so only the backup has their writes."""
    drill.begin()
    survivor = drill.nodes[2]
    survivor.kill()
    down_at = time.time()
    wait_for("later writes", lambda: drill.acknowledged[-1][0] > down_at + 3 * LOSS_SECONDS_MAX)
    lost_at = time.time()
    drill.kill_all()
    section, survivors = "Recover from a lost majority", str(survivor.directory)
    if "complete  0 of" not in (report := drill.follow(section, SURVIVORS=survivors)):
        raise Failure(f"an outdated survivor counts as complete: {report}")
    drill.follow(section, 2, SURVIVORS=survivors)
    drill.start_new_cluster()
    drill.verify(lost_at - LOSS_SECONDS_MAX)


def lose_everything(drill: Drill) -> None:
    drill.begin()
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
    "damage": disk_drills.repair_partition,
    "set-aside": disk_drills.examine_set_aside_copy,
    "difference": disk_drills.repair_differing_replica,
    "salvage": disk_drills.salvage_single_node,
    "majority": lambda drill: lose_majority(drill, 3),
    "majority-with-gaps": lambda drill: lose_majority(drill, 2),
    "majority-outdated": lose_majority_after_survivor,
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
