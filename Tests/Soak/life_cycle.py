#!/usr/bin/env python3
"""Runs the commands of docs/operating/life-cycle.md under load.

Clients keep a ledger of their acknowledged increments, which every stage and the held copy must contain.
"""

import argparse
import shutil
import signal
import sys
import tempfile
import threading
import time
from pathlib import Path

from drill import KEYS, Drill, increment, scrape
from soak import Failure, Node, free_ports, wait_for

PAUSED_KEY: str = "paused"


def stored_count(node: Node, key: str) -> int:
    """Reads a counter's state without running its code."""
    counts: list[int] = []

    def read() -> bool:
        status, actor = node.request("GET", f"/actors/counter/{key}")
        if status in (200, 404):
            counts.append(int(actor["state"]["count"]) if status == 200 else 0)
        return bool(counts)

    wait_for(f"counter {key}", read)
    return counts[0]


def await_listener(node: Node) -> None:
    wait_for("a node to listen", lambda: node.request("GET", "/healthz")[0])


def await_map(node: Node) -> None:
    wait_for("a partition map", lambda: "mapVersion" in (node.request("GET", "/cluster")[1] or {}))


def await_exit(node: Node) -> None:
    wait_for("a removed node to exit", lambda: node.process and node.process.poll() is not None)


class LifeCycle:
    """The stages of one deployment, and its copy."""

    def __init__(self, drill: Drill) -> None:
        self.drill: Drill = drill
        drill.runbook = "life-cycle.md"
        used = {port for node in drill.nodes for port in (node.port, node.mesh_port)}
        ports = (port for port in free_ports() if port not in used)
        self.copy: Node = Node(drill.nodes[0].programs, drill.folder / "copy", ports)

    def check_ledger(self, node: Node, writes: list[tuple[float, str, int]]) -> None:
        """Checks that a node's counters contain `writes`, and no increment that was never sent."""
        if len({write[1:] for write in writes}) < len(writes):
            raise Failure("a counter returned the same value twice")
        for key in KEYS:
            acknowledged = max((count for _, written, count in writes if written == key), default=0)
            count = stored_count(node, key)
            if not acknowledged <= count <= self.drill.attempts[key]:
                raise Failure(f"counter {key} is {count}, but {acknowledged} was acknowledged")

    def await_writes(self) -> None:
        """Waits until each running node has acknowledged a new write to each counter of its client."""
        start = len(self.drill.acknowledged)
        keys = {key for index, node in enumerate(self.drill.nodes) if node.process for key in KEYS[index::3]}
        wait_for("new writes", lambda: keys <= {key for _, key, _ in self.drill.acknowledged[start:]})

    def await_replicas(self) -> None:
        wait_for("full replication", lambda: all(node.is_replicated() for node in self.drill.nodes))

    def start_members(self, nodes: list[Node]) -> None:
        for node in nodes:
            node.start()
        for node in nodes:
            await_listener(node)

    def create_small_directory(self, directory: Path) -> None:
        """Restores an empty cluster, because debug builds are too slow for a single node's 256 partitions."""
        empty = Node(
            self.copy.programs, self.drill.folder / "empty", iter((self.copy.port, self.copy.mesh_port))
        )
        backups = str(self.drill.folder / "empty-backups")
        try:
            self.start_members([empty])
            empty.apus(
                "cluster", "init", "--partitions", str(self.drill.partitions), "--replication-factor", "1"
            )
            wait_for("the empty cluster", lambda: empty.request("GET", "/readyz")[0] == 200)
            empty.apus("backup", "create", "--to", backups)
        finally:
            empty.kill()
        self.drill.shell('apus backup restore "$FROM" --data "$TO" --resume', FROM=backups, TO=str(directory))

    def start_single_node(self) -> None:
        first = self.drill.nodes[0]
        self.create_small_directory(first.directory)
        first.launch()
        self.drill.clients = [threading.Thread(target=self.drill.write, args=(n,)) for n in range(3)]
        for client in self.drill.clients:
            client.start()

    def grow(self) -> None:
        self.drill.nodes[0].stop()
        self.start_members(self.drill.nodes)
        self.drill.follow("Grow to three nodes")
        self.drill.shell("apus cluster show | grep '3 per partition'")
        self.await_replicas()

    def replace_founder(self) -> None:
        founder = self.drill.nodes[0]
        founder.kill()
        founder.directory = self.drill.folder / "node4"
        self.start_members([founder])
        self.drill.follow("Replace the first node")
        self.await_replicas()

    def restart_during_outage(self) -> None:
        for node in self.drill.nodes:
            node.kill()
        # Only one node runs at a time, so none reaches a majority.
        for node in 2 * self.drill.nodes:
            self.start_members([node])
            await_map(node)
            time.sleep(0.5)
            node.kill()
        self.start_members(self.drill.nodes)
        self.await_replicas()
        self.drill.follow("Restart during an outage")

    def make_held_copy(self) -> None:
        original = self.drill.nodes[1]
        # The message waits in the backup. In the copy, only the hold keeps the resumed run from taking it.
        wait_for("a counter", lambda: increment(original, PAUSED_KEY, 0) is not None)
        original.apus("runs", "pause", "counter", PAUSED_KEY)
        original.apus("queues", "send", "counter", PAUSED_KEY, "--queue", "requests", "--body", '{"delta":5}')
        backed_up = list(self.drill.acknowledged)
        self.drill.follow("Make a held copy", COPY=str(self.copy.directory))
        self.copy.launch()
        wait_for("the copy", lambda: self.copy.request("GET", "/readyz")[0] == 200)
        self.copy.apus("runs", "resume", "counter", PAUSED_KEY)
        self.copy.kill()
        self.copy.launch()
        self.check_ledger(self.copy, backed_up)
        if increment(self.copy, KEYS[0], 1) is not None or scrape(self.copy)["apus_actor_wakes_total"] != "0":
            raise Failure("the held copy has run an actor")
        if stored_count(self.copy, PAUSED_KEY) != 0:
            raise Failure("the held copy has processed a message")
        if "--hold" not in self.drill.follow("Make a held copy", 1, COPY_URL=self.copy.url):
            raise Failure("the status does not show the hold")
        wait_for("the released run", lambda: stored_count(self.copy, PAUSED_KEY) == 5)
        self.copy.kill()

    def shrink(self) -> None:
        first, _, third = self.drill.nodes
        leaving = [str(node.request("GET", "/cluster")[1]["node"]) for node in (first, third)]
        self.drill.follow("Shrink to one member", LEAVING=" ".join(leaving))
        for node in (first, third):
            await_exit(node)
            node.kill()
        survivor = self.drill.nodes[1]
        survivor.kill()
        self.start_members([survivor])

    def run(self) -> None:
        stages = (
            self.grow,
            self.replace_founder,
            self.restart_during_outage,
            self.make_held_copy,
            self.shrink,
        )
        for stage in (self.start_single_node, *stages):
            print(stage.__name__.replace("_", " "), flush=True)
            stage()
            self.await_writes()
            running = next(node for node in self.drill.nodes if node.process)
            self.check_ledger(running, list(self.drill.acknowledged))
        print(f"kept all {len(self.drill.acknowledged)} acknowledged writes")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="the directory that contains example-node and apus")
    programs = parser.parse_args().programs.resolve()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    drill = Drill(programs, Path(tempfile.mkdtemp(prefix="apus-life-cycle-")), partitions=8, s3={})
    life_cycle = LifeCycle(drill)
    try:
        life_cycle.run()
    except Failure as failure:
        print(f"FAILED {failure}\nlogs and data: {drill.folder}")
        return 1
    finally:
        life_cycle.copy.kill()
        drill.kill_all()
    shutil.rmtree(drill.folder)
    return 0


if __name__ == "__main__":
    sys.exit(main())
