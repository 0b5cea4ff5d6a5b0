#!/usr/bin/env python3
"""Restores six nodes in shares, on the small disks that held their data.

Each node's disk is a tmpfs, so run this in a mount namespace: `unshare --map-root-user --mount`.
"""

import argparse
import re
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from drill import KEYS, LOSS_SECONDS_MAX, Drill, increment
from soak import Failure, Node, free_ports, wait_for

NODE_COUNT: int = 6
DISK_MIB: int = 96
# More than the reserve of a disk, but too little for a new replica.
CROWDED_FREE_MIB: int = 16
FILLED_SHARE: float = 0.7
FILLER_BYTES: int = 1_000_000
ACCOUNTS: range = range(12)
# Longer than a new cluster waits for a missing node.
MISSING_NODE_SECONDS: int = 35


class ShareDrill(Drill):
    """A cluster whose accounts send each other deposits."""

    def __init__(self, programs: Path, folder: Path) -> None:
        super().__init__(programs, folder, partitions=32, s3={})
        ports = free_ports()
        self.nodes = [Node(programs, folder / f"disk{n}" / "data", ports) for n in range(1, NODE_COUNT + 1)]
        self.environment |= {"PLAN": str(folder / "plan"), "COUNT": str(NODE_COUNT)}
        self.filler_count: int = 0
        self.transfers: list[tuple[float, int]] = []
        self.planning_output: str = ""
        for node in self.nodes:
            node.directory.parent.mkdir()
            mount = ["mount", "-t", "tmpfs", "-o", f"size={DISK_MIB}m", "tmpfs", str(node.directory.parent)]
            subprocess.run(mount, check=True)

    def launch(self, nodes: list[Node]) -> None:
        for node in nodes:
            options = ["--journal-mib", "1", "--no-polling", "--backup-to", self.environment["BACKUPS"]]
            node.launch("--mesh", f"127.0.0.1:{node.mesh_port}", *options)
        wait_for("the nodes to listen", lambda: all(node.request("GET", "/healthz")[0] for node in nodes))
        self.environment["NODES"] = " ".join(node.url for node in self.nodes if node.process)

    def call(self, path: str, body: object = None, method: str = "POST") -> Any:
        status, response = self.nodes[0].request(method, path, body)
        return response if status == 200 else None

    def query(self, key: str, sql: str, write: bool = False) -> Any:
        return self.call(f"/v2/actors/verifyAccount/{key}/database/query", {"sql": sql, "write": write})

    def await_message(self, text: str) -> None:
        wait_for(f'"{text}"', lambda: text in self.nodes[0].request("GET", "/cluster")[1].get("message", ""))

    def used_share(self) -> float:
        return max(shutil.disk_usage(node.directory.parent).used for node in self.nodes) / (DISK_MIB << 20)

    def fill(self) -> None:
        self.launch(self.nodes)
        self.shell(f"deploy/cluster-init --partitions {self.partitions} $NODES")
        while self.used_share() < FILLED_SHARE:
            self.add_filler(f"filler{self.filler_count}")
            self.filler_count += 1

    def add_filler(self, key: str) -> None:
        sql = f"CREATE TABLE IF NOT EXISTS filler AS SELECT randomblob({FILLER_BYTES}) AS bytes"
        wait_for(f"the actor {key}", lambda: self.call(f"/v2/actors/verifyAccount/{key}/actions/ledger"))
        wait_for(f"a write to {key}", lambda: self.query(key, sql, write=True))

    def send_transfers(self, client: int) -> None:
        for number in range(client, sys.maxsize, 3):
            if self.stopping.wait(0.02):
                return
            source = number % len(ACCOUNTS)
            order = {"transfer": number, "to": (source + 1) % len(ACCOUNTS), "amount": 1}
            response = self.call(f"/v2/actors/verifyAccount/bank,{source}/actions/transfer", order)
            if response and response["output"]:
                self.transfers.append((time.time(), number))

    def lose_everything(self) -> float:
        """Kills all nodes during transfers, erases their disks, and returns the time of the loss."""
        self.clients = [threading.Thread(target=self.send_transfers, args=(n,)) for n in range(3)]
        for client in self.clients:
            client.start()
        wait_for("transfers", lambda: len(self.transfers) > len(ACCOUNTS))
        time.sleep(2 * LOSS_SECONDS_MAX)
        print(f"  {self.filler_count} MB of data; the fullest disk is at {self.used_share():.0%}", flush=True)
        lost_at = time.time()
        self.kill_all()
        for node in self.nodes:
            shutil.rmtree(node.directory)
        self.planning_output = self.follow("Restore in shares", DATA=str(self.nodes[0].directory))
        return lost_at

    def stage(self, share: int, node: Node) -> None:
        self.follow("Restore in shares", 1, DATA=str(node.directory), SHARE=str(share))

    def entries(self) -> list[dict[str, int]]:
        accounts = [self.call(f"/v2/actors/verifyAccount/bank,{key}", method="GET") for key in ACCOUNTS]
        return [entry for account in accounts if account for entry in account["state"]["entries"]]

    def verify_transfers(self, lost_at: float) -> None:
        """Checks that each restored transfer has one withdrawal and one deposit, and that no data is lost."""
        durable = {number for at, number in self.transfers if at < lost_at - LOSS_SECONDS_MAX}

        def is_settled() -> bool:
            entries = self.entries()
            withdrawals = Counter(entry["transfer"] for entry in entries if entry["amount"] < 0)
            deposits = Counter(entry["transfer"] for entry in entries if entry["amount"] > 0)
            if repeated := [number for number, count in (withdrawals | deposits).items() if count > 1]:
                raise Failure(f"transfers were repeated: {repeated}")
            return withdrawals == deposits and durable <= withdrawals.keys()

        wait_for("every transfer to have one deposit", is_settled)
        for number in range(self.filler_count):
            response = self.query(f"filler{number}", "SELECT length(bytes) FROM filler")
            if not response or response["rows"] != [[FILLER_BYTES]]:
                raise Failure(f"filler{number} has {response}")
        print(f"  restored {len(self.entries()) // 2} of {len(self.transfers)} transfers, each once")

    def remove(self) -> None:
        for disk in self.folder.glob("disk*"):
            subprocess.run(["umount", str(disk)], check=True)
        shutil.rmtree(self.folder)


def restore_on_same_disks(drill: ShareDrill) -> None:
    drill.fill()
    lost_at = drill.lose_everything()
    for index, node in enumerate(drill.nodes):
        drill.stage(NODE_COUNT - index, node)
    drill.launch(drill.nodes)
    drill.follow("Start the new cluster", APUS_NODE=drill.nodes[0].url)
    drill.verify_transfers(lost_at)


def restore_without_one_node(drill: ShareDrill) -> None:
    drill.launch(drill.nodes)
    drill.shell(f"deploy/cluster-init --partitions {drill.partitions} $NODES")
    lost_at = drill.lose_everything()
    *present, substitute = drill.nodes
    for index, node in enumerate(present):
        drill.stage(index + 1, node)
    drill.launch(present)
    drill.shell("! deploy/cluster-init $NODES", APUS_INIT_WAIT_SECONDS=str(MISSING_NODE_SECONDS))
    for node in present:
        message = node.request("GET", "/cluster")[1]["message"]
        if node.request("GET", "/readyz")[0] != 503 or f"missing shares: {NODE_COUNT};" not in message:
            raise Failure(f"{node.url} does not wait for the last share: {message}")
    partitions = drill.call("/cluster/partitions", method="GET")["partitions"]
    if any(partition.get("owner") for partition in partitions):
        raise Failure("a partition has an owner, although a share is missing")
    drill.stage(NODE_COUNT, substitute)
    drill.launch([substitute])
    drill.follow("Start the new cluster", APUS_NODE=drill.nodes[0].url)
    drill.verify_transfers(lost_at)


def restore_after_losing_first_node(drill: ShareDrill) -> None:
    drill.launch(drill.nodes)
    drill.shell(f"deploy/cluster-init --partitions {drill.partitions} $NODES")
    lost_at = drill.lose_everything()
    for index, node in enumerate(drill.nodes):
        drill.stage(index + 1, node)
    first, second, *_, last = drill.nodes
    drill.launch([first, second])
    error = drill.shell("! deploy/cluster-init $NODES 2>&1", APUS_ACCESS_TOKEN="mistyped")
    if f"the node at {first.url}" not in error or "not this node's operator token" not in error:
        raise Failure(f"a wrong token is not explained: {error}")
    output = drill.shell("! deploy/cluster-init $NODES", APUS_INIT_WAIT_SECONDS="3")
    if "missing shares: 1" in output or "if the only voter is lost" not in output:
        raise Failure(f"the first node gives wrong advice: {output}")
    first.kill()
    drill.launch([last])
    if "if it is lost" not in (error := drill.shell("! deploy/cluster-init $NODES 2>&1")):
        raise Failure(f"the loss of the only voter is not explained: {error}")
    drill.kill_all()

    # Begin again. The abandoned attempt must not affect a new plan.
    if "never had all shares" not in drill.shell(f"! apus cluster recover {second.directory} 2>&1"):
        raise Failure("the recovery does not allow a new attempt")
    for node in drill.nodes:
        shutil.rmtree(node.directory)
    Path(drill.environment["PLAN"]).unlink()
    drill.follow("Restore in shares", DATA=str(first.directory))
    for index, node in enumerate(drill.nodes):
        drill.stage(index + 1, node)
    drill.launch(drill.nodes[:-1])
    drill.shell("! deploy/cluster-init $NODES", APUS_INIT_WAIT_SECONDS="3")
    wait_for("another node to admit nodes", lambda: second.request("GET", "/cluster")[1]["founder"])
    wait_for("three voters", lambda: len(second.request("GET", "/cluster")[1]["voters"]) == 3)

    # With other voters, the first node is replaced like any other.
    first.kill()
    shutil.rmtree(first.directory)
    drill.stage(1, first)
    drill.launch([first, last])
    drill.follow("Start the new cluster", APUS_NODE=first.url)
    drill.verify_transfers(lost_at)


def recover_after_losing_a_share(drill: ShareDrill) -> None:
    section = "Lose a disk during a restore"
    drill.launch(drill.nodes)
    drill.shell(f"deploy/cluster-init --partitions {drill.partitions} $NODES")
    *survivors, lost = drill.nodes
    lost_at = drill.lose_everything()
    for index, node in enumerate(drill.nodes):
        drill.stage(index + 1, node)

    # The cluster has all shares, but cannot copy them until the disks have room.
    drill.launch(drill.nodes)
    obstacles = [node.directory.with_name("obstacle") for node in drill.nodes]
    for obstacle in obstacles:
        obstacle.write_bytes(bytes(shutil.disk_usage(obstacle.parent).free - (CROWDED_FREE_MIB << 20)))
    drill.shell("! deploy/cluster-init $NODES", APUS_INIT_WAIT_SECONDS="5")
    for text in ("are unavailable until", "partitions lacks disk space"):
        drill.await_message(text)
    lost.kill()
    shutil.rmtree(lost.directory)
    for obstacle in obstacles:
        obstacle.unlink()
    drill.await_message(section)

    def has_replicated_the_rest() -> bool:
        cluster = drill.call("/cluster", method="GET")
        return bool(cluster["partitionsAtRisk"] == cluster["partitionsOffline"])

    wait_for("the other partitions to serve", has_replicated_the_rest)
    with ThreadPoolExecutor(len(KEYS)) as pool:
        counts = list(pool.map(lambda key: increment(survivors[0], key, 1), KEYS))
    acknowledged = [key for key, count in zip(KEYS, counts, strict=True) if count]
    if not 0 < len(acknowledged) < len(KEYS):
        raise Failure(f"{len(acknowledged)} of {len(KEYS)} writes were acknowledged")
    drill.stage(NODE_COUNT, lost)
    drill.launch([lost])
    refusal = drill.shell("! deploy/cluster-init $NODES 2>&1", APUS_INIT_WAIT_SECONDS="3")
    if "apus cluster recover" not in refusal or "two copies of all data" not in refusal:
        raise Failure(f"the refusal does not name the procedure: {refusal}")
    drill.kill_all()

    planned = re.search(r"timeline (\S+), time (\S+)", drill.planning_output)
    if not planned:
        raise Failure(f"the planning does not name its backup: {drill.planning_output}")
    drill.environment |= {"TIMELINE": planned[1], "TIME": planned[2]}
    drill.environment["SURVIVORS"] = " ".join(str(node.directory) for node in survivors)
    for node in drill.nodes:
        node.directory = node.directory.with_name("recovered")
    for block in (0, 1):
        drill.follow(section, block, DATA=str(drill.nodes[0].directory))
    drill.launch(drill.nodes)
    drill.follow("Start the new cluster", APUS_NODE=drill.nodes[0].url)
    drill.verify_transfers(lost_at)
    if missing := [key for key in acknowledged if increment(drill.nodes[0], key, 0) != 1]:
        raise Failure(f"acknowledged writes are lost: {missing}")
    print(f"  kept all {len(acknowledged)} writes that were acknowledged during the bootstrap")


DRILLS: dict[str, Callable[[ShareDrill], None]] = {
    "shares": restore_on_same_disks,
    "missing-share": restore_without_one_node,
    "lost-first-node": restore_after_losing_first_node,
    "lost-share": recover_after_losing_a_share,
}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="the directory that contains example-node and apus")
    parser.add_argument("--only", nargs="+", choices=DRILLS, default=list(DRILLS))
    options = parser.parse_args()
    for name in options.only:
        print(name, flush=True)
        drill = ShareDrill(options.programs.resolve(), Path(tempfile.mkdtemp(prefix="apus-drill-")))
        try:
            DRILLS[name](drill)
        except Failure as failure:
            print(f"  FAILED: {failure}\n  logs: {drill.folder}")
            # The disks disappear with the mount namespace.
            for node in drill.nodes:
                if (log := node.directory.with_suffix(".log")).exists():
                    shutil.copy(log, drill.folder / f"{node.directory.parent.name}.log")
            return 1
        finally:
            drill.kill_all()
        drill.remove()
    return 0


if __name__ == "__main__":
    sys.exit(main())
