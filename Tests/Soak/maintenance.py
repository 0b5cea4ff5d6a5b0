#!/usr/bin/env python3
"""Takes a cluster with load and a continuous backup through ordinary maintenance.

No operation may lose a write, log an error, or satisfy a paging rule about data or backups. promtool
evaluates the shipped rules on the metrics of the whole run.
"""

import argparse
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

from drill import ROOT, Drill, increment, scrape
from soak import Failure, Node, free_ports, wait_for

SCRAPE_SECONDS: int = 2
PAGES: str = 'severity="page",alertname=~"Apus(Data|Replicas|Backup).*"'
# These rules are pending for a moment after each start, and fire only after 15 minutes or more.
SLOW_RULES: str = "ApusBackupMissing|ApusBackupIncomplete"
ALARM: re.Pattern[str] = re.compile(r"^\S+ (error|critical) |fatal error|damaged|disk image")
TAIL_WARNING: str = "continued without this node's last changes"


class Maintenance:
    """The operations, and a record of all metrics."""

    def __init__(self, drill: Drill) -> None:
        self.drill: Drill = drill
        used = {port for node in drill.nodes for port in (node.port, node.mesh_port)}
        ports = (port for port in free_ports() if port not in used)
        self.extra: Node = Node(drill.nodes[0].programs, drill.folder / "node4", ports)
        self.scrapes: list[dict[str, str]] = []

    def record_metrics(self) -> None:
        while not self.drill.stopping.wait(SCRAPE_SECONDS):
            self.scrapes.append(
                {
                    f'{name}{{job="apus",instance="{node.port}"}}': value
                    for node in [*self.drill.nodes, self.extra]
                    if node.process
                    for name, value in scrape(node).items()
                }
            )

    def expect_no_page(self) -> None:
        names = {name for samples in self.scrapes for name in samples}
        series = [
            {"series": name, "values": " ".join(samples.get(name, "stale") for samples in self.scrapes)}
            for name in sorted(names)
        ]
        duration = f"{len(self.scrapes) * SCRAPE_SECONDS}s"

        def expect(selector: str, *alerts: str) -> dict[str, object]:
            return {
                "expr": f"max by (alertname) (max_over_time(ALERTS{{{selector}}}[{duration}]))",
                "eval_time": duration,
                "exp_samples": [{"labels": f'{{alertname="{name}"}}', "value": 1} for name in alerts],
            }

        queries = [
            expect(f'{PAGES},alertname!~"{SLOW_RULES}"'),
            expect(f'{PAGES},alertstate="firing"'),
            # As a control, the same query must find that a node was missing from the replicas.
            expect('alertname="ApusPartitionsAtRisk"', "ApusPartitionsAtRisk"),
        ]
        self.drill.test_rules(
            {"interval": f"{SCRAPE_SECONDS}s", "input_series": series, "promql_expr_test": queries}
        )

    def log_lines(self) -> list[str]:
        logs = self.drill.folder.glob("*.log")
        return [line for log in logs for line in log.read_text(errors="replace").splitlines()]

    def tails(self) -> list[Path]:
        return list(self.drill.folder.glob("node*/uncertain/*.json"))

    def await_readiness(self) -> None:
        for node in self.drill.nodes:
            self.await_node(node)

    def await_node(self, node: Node) -> None:
        wait_for(
            "a node to be ready", lambda: node.is_replicated() and node.request("GET", "/readyz")[0] == 200
        )

    def stop(self, node: Node) -> None:
        process = node.process
        node.stop()
        if process and process.returncode != 0:
            raise Failure(f"{node.directory.name} stopped with status {process.returncode}")

    def journal_without_commit(self, node: Node) -> None:
        """Sends the only running node writes for all partitions, and waits until it has synced some."""

        def commit_count() -> str:
            return scrape(node)["apus_commits_total"]

        before = commit_count()
        for number in range(12 * self.drill.partitions):
            threading.Thread(target=increment, args=(node, f"late{number}", 1), daemon=True).start()
        wait_for("a record that cannot commit", lambda: commit_count() != before)
        time.sleep(1)

    def start_with_late_node(self, late: Node) -> None:
        early = [node for node in self.drill.nodes if node is not late]
        for node in early:
            self.drill.start(node)

        def is_serving_without_it() -> bool:
            if any(node.request("GET", "/healthz")[0] != 200 for node in early):
                return False
            offline = early[0].request("GET", "/cluster")[1].get("partitionsOffline", 0)
            served = sum(node.request("GET", "/healthz")[1].get("partitionsServed", 0) for node in early)
            return bool(served > 0 and served + offline == self.drill.partitions)

        wait_for("the log checks to time out", is_serving_without_it)
        self.drill.start(late)

    def busiest_owner(self) -> Node:
        return max(self.drill.nodes, key=lambda node: float(scrape(node)["apus_partitions_owned"]))

    def rolling_restart(self) -> None:
        for node in self.drill.nodes:
            self.stop(node)
            self.drill.start(node)
            self.await_readiness()

    def full_shutdown(self) -> None:
        # Only an owner journals writes alone, and a node that has just restarted may own nothing.
        last = self.busiest_owner()
        first, second = (node for node in self.drill.nodes if node is not last)
        self.stop(first)
        self.stop(second)
        self.journal_without_commit(last)
        self.stop(last)
        if (last.directory / "running").exists():
            raise Failure("a stop without a majority looks like a crash")
        self.start_with_late_node(last)
        self.await_readiness()
        if tails := self.tails():
            raise Failure(f"a graceful stop left uncertain records: {tails}")

    def power_cut(self) -> None:
        last = self.busiest_owner()
        others = [node for node in self.drill.nodes if node is not last]
        # Suspend both first, so that neither reacts to the other's exit.
        for node in others:
            if node.process:
                node.process.send_signal(signal.SIGSTOP)
        for node in others:
            node.kill()
        self.journal_without_commit(last)
        last.kill()
        self.start_with_late_node(last)
        wait_for("an uncertain tail", self.tails)

    def add_and_remove_node(self) -> None:
        seed = self.drill.nodes[0]
        self.drill.start(self.extra)
        self.drill.shell(f"deploy/cluster-init $NODES {self.extra.url}")
        wait_for("a move", lambda: float(scrape(self.extra).get("apus_partitions_owned", 0)) > 0)
        seed.apus("cluster", "drain", "4")
        seed.apus("cluster", "leave", "4")
        wait_for(
            "the removed node to exit", lambda: self.extra.process and self.extra.process.poll() is not None
        )
        self.extra.kill()

    def expect_one_warning_for_each_tail(self) -> None:
        warnings = [line for line in self.log_lines() if TAIL_WARNING in line]
        for tail in self.tails():
            lines = [line for line in warnings if str(tail) in line]
            if len(lines) != 1 or not re.match(r"\S+ warning ", lines[0]):
                raise Failure(f"expected one warning about {tail}, but found {lines}")
        if not any("counter/" in line for line in warnings):
            raise Failure(f"no warning names an actor: {warnings}")

    def run(self) -> None:
        recorder = threading.Thread(target=self.record_metrics, daemon=True)
        recorder.start()
        self.drill.begin()
        self.drill.begin_recovery()
        for operation in (self.rolling_restart, self.full_shutdown, self.power_cut, self.add_and_remove_node):
            print(operation.__name__.replace("_", " "), flush=True)
            operation()
            self.await_readiness()
            if alarms := [line for line in self.log_lines() if ALARM.search(line)]:
                raise Failure("\n".join(alarms))
        self.drill.verify()
        recorder.join()
        self.drill.shell('apus backup verify "$BACKUPS"')
        self.expect_one_warning_for_each_tail()
        self.expect_no_page()
        # The removed node's directory is an outdated source, which must not affect a recovery.
        self.drill.kill_all()
        command = 'apus cluster recover "$FOLDER"/node? --data "$DATA" --resume'
        self.drill.shell(command, FOLDER=str(self.drill.folder))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="the directory that contains example-node and apus")
    programs = parser.parse_args().programs.resolve()
    subprocess.run([ROOT / "Scripts/fetch-promtool", programs], check=True)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    drill = Drill(programs, Path(tempfile.mkdtemp(prefix="apus-maintenance-")), partitions=8, s3={})
    maintenance = Maintenance(drill)
    try:
        maintenance.run()
    except Failure as failure:
        print(f"FAILED {failure}\nlogs and data: {drill.folder}")
        return 1
    finally:
        maintenance.extra.kill()
        drill.kill_all()
    shutil.rmtree(drill.folder)
    return 0


if __name__ == "__main__":
    sys.exit(main())
