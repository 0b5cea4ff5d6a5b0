"""Runs the commands of docs/operating/kubernetes.md on a real cluster, under a verifying load."""

import json
import os
import shlex
import sys
import time
from typing import Any

from sandbox import DEPLOY, Sandbox, commands

VALUES: dict[str, Any] = {
    "image": "apus-test:1",
    "initOptions": ["--partitions", 8],
    "resources": {"requests": {"cpu": "50m", "memory": "128Mi"}},
    "env": {"AWS_ENDPOINT_URL": "http://s3.apus.svc:9000"},
}
S3_KEYS: dict[str, str] = {"AWS_ACCESS_KEY_ID": "test-user", "AWS_SECRET_ACCESS_KEY": "test-password"}
# Each round verifies its own counters, and prints one line of JSON. While TLS is being enabled, the service
# can lead either scheme to the wrong kind of node, so the load also knows two pods.
LOAD: str = """
until [ -e /tmp/stop ]; do
    apus-load --json --seconds 10 --in-flight 2 --actors 16 --transfers 0 --patience 120 \\
        $(printf -- '--node http://%s.apus.svc:7420 --node https://%s.apus.svc:7420 ' \\
            apus apus apus-1.apus-nodes apus-1.apus-nodes apus-2.apus-nodes apus-2.apus-nodes) \\
        || echo "failed with status $?"
done
"""


class KubernetesTests(Sandbox):
    def setUp(self) -> None:
        super().setUp()
        # The test drains machines, so it must never fall back to the user's current context.
        self.environment["KUBECONFIG"] = os.environ["APUS_TEST_KUBECONFIG"]
        self.environment |= S3_KEYS | {"AWS_REGION": "us-east-1", "BACKUPS": "s3://backups/shop"}
        (self.folder / "deploy").symlink_to(DEPLOY)
        self.create_certificate(["DNS:apus.apus.svc", "DNS:*.apus-nodes.apus.svc"])
        self.started = time.monotonic()
        self.witnesses: dict[str, list[int]] = {}

    def kubectl(self, arguments: str, text: str = "") -> str:
        return self.shell(f"kubectl -n apus {arguments}", text)

    def apus(self, arguments: str) -> str:
        return self.kubectl(f"exec apus-0 -c node -- apus {arguments}")

    def pods(self) -> dict[str, Any]:
        items = json.loads(self.kubectl("get pods -l app=apus -o json"))["items"]
        return {pod["metadata"]["name"]: pod for pod in items}

    def manual(self, heading: str) -> list[str]:
        print(f"\n  {time.monotonic() - self.started:4.0f} s  {heading}", end="", file=sys.stderr, flush=True)
        return commands("docs/operating/kubernetes.md", heading)

    def follow(self, heading: str, **variables: str) -> None:
        for block in self.manual(heading):
            self.shell(block, **variables)

    def cordon(self, machine: str) -> None:
        self.addCleanup(self.attempt, f"kubectl uncordon {machine}")
        self.kubectl(f"cordon {machine}")

    def start_helper(self, name: str, script: str, variables: dict[str, str], machine: str) -> None:
        token = {"secretKeyRef": {"name": "apus-operator", "key": "token"}}
        container = {
            "name": name,
            "image": "apus-test:helper",
            "command": ["sh", "-c", script],
            "env": [{"name": key, "value": value} for key, value in variables.items()]
            + [{"name": "APUS_ACCESS_TOKEN", "valueFrom": token}],
            "resources": {"requests": {"cpu": "50m"}, "limits": {"cpu": "100m" if name == "load" else "1"}},
            "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
        }
        user = {"runAsNonRoot": True, "runAsUser": 7420, "seccompProfile": {"type": "RuntimeDefault"}}
        pod = {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": name, "labels": {"app": name, "apus.client": "true"}},
            "spec": {
                "containers": [container],
                "securityContext": user,
                "nodeName": machine,
                "restartPolicy": "Never",
                "terminationGracePeriodSeconds": 1,
            },
        }
        self.kubectl("create -f -", json.dumps(pod))
        self.kubectl(f"wait --for=condition=Ready pod/{name} --timeout=5m")

    def start_load(self, machine: str) -> None:
        script = f"echo {shlex.quote((self.folder / 'ca.crt').read_text())} > /tmp/ca.crt\n{LOAD}"
        self.start_helper("load", script, {"APUS_CA_FILE": "/tmp/ca.crt"}, machine)

    def rounds(self) -> list[dict[str, Any]]:
        """Returns the finished rounds of the load. Fails if any of them had a problem."""
        log = self.kubectl("logs load")
        self.assertNotIn("failed with status", log)
        rounds = [json.loads(line) for line in log.splitlines() if line.startswith("{")]
        for report in rounds:
            self.assertEqual((report["verdict"], report["errors"], report["unknown"]), ("ok", 0, 0), report)
        return rounds

    def counters(self, name: str) -> list[int]:
        """Returns the stored counts of one round."""
        script = f"for number in $(seq 0 15); do apus actors show --json counter {name} $number || true; done"
        output = self.kubectl(f"exec apus-0 -c node -- sh -c {shlex.quote(script)}")
        return [json.loads(line)["state"]["count"] for line in output.splitlines()]

    def remember(self, report: dict[str, Any]) -> None:
        counts = self.witnesses[report["name"]] = self.counters(report["name"])
        self.assertEqual(sum(counts), report["totalAcknowledged"], counts)

    def await_round(self) -> None:
        count = len(self.rounds())
        self.wait_for("a round of the load", lambda: len(self.rounds()) > count)

    def stop_load(self) -> None:
        self.kubectl("exec load -- touch /tmp/stop")
        self.kubectl("wait pod/load --for=jsonpath=.status.phase=Succeeded --timeout=5m")
        rounds = self.rounds()
        self.remember(rounds[-1])
        print(f" ({sum(each['acknowledged'] for each in rounds)} verified writes)", end="", file=sys.stderr)
        self.kubectl("delete pod load")

    def verify(self, nodes: int = 3) -> None:
        """Checks the cluster's health, the current load, and the counters of earlier rounds."""
        self.wait_for("a healthy cluster", lambda: "all healthy" in self.apus("cluster show"))
        self.assertIn(f"{nodes}, all up", self.apus("cluster show"))
        self.await_round()
        for name, counts in self.witnesses.items():
            self.assertEqual(self.counters(name), counts)
        for pod in self.pods().values():
            self.assertEqual(pod["status"]["containerStatuses"][0]["restartCount"], 0, pod["status"])

    def install(self) -> None:
        (self.folder / "shop.yaml").write_text(json.dumps(VALUES))
        self.assertNotEqual(
            self.attempt("kubectl get namespace apus").returncode, 0, "the namespace is in use"
        )
        self.addCleanup(self.attempt, "kubectl delete namespace apus --wait=false")
        self.follow("Install")
        self.kubectl("label namespace apus pod-security.kubernetes.io/enforce=restricted")
        self.assertIn('"survivesNodeLoss":true', self.apus("cluster show --json"))

    def upgrade_during_a_drain(self, machines: list[str]) -> None:
        for machine in self.kubectl("get nodes -o jsonpath={.items[*].metadata.name}").split():
            if machine not in machines:
                self.cordon(machine)
        drain, uncordon = self.manual("Drain a machine")
        self.addCleanup(self.attempt, uncordon, MACHINE=machines[0])
        # The selector spares the test's own pods.
        drain = drain.strip() + " --pod-selector app=apus"
        self.shell(drain, MACHINE=machines[0])
        second = self.attempt(f"{drain} --timeout 8s", MACHINE=machines[1])
        self.shell(uncordon, MACHINE=machines[1])
        self.assertIn("disruption budget", second.stderr)

        (upgrade,) = self.manual("Upgrade")
        rollout = self.start("upgrade", f"bash -ec {shlex.quote(upgrade)}", IMAGE="apus-test:2")
        self.wait_for("the stop delay", lambda: "cannot stop yet" in self.kubectl("logs apus-2"))
        self.await_round()
        self.assertIn("3, 2 up", self.kubectl("exec apus-2 -- apus cluster show"))
        self.shell(uncordon, MACHINE=machines[0])
        self.assertEqual(rollout.wait(self.timeout_seconds), 0, (self.folder / "upgrade.log").read_text())
        images = [pod["spec"]["containers"][0]["image"] for pod in self.pods().values()]
        self.assertEqual(images, ["apus-test:2"] * 3)

    def back_up_and_restore(self, machines: list[str]) -> None:
        keys = {"MINIO_ROOT_USER": "test-user", "MINIO_ROOT_PASSWORD": "test-password", "MINIO_UPDATE": "off"}
        server = "mkdir -p /tmp/s3/backups && HOME=/tmp exec minio server --quiet /tmp/s3"
        self.start_helper("s3", server, keys, machines[0])
        self.kubectl("expose pod s3 --port 9000")
        enable, verify = self.manual("Back up")
        self.shell(enable)
        self.verify()
        self.wait_for("an intact backup", lambda: self.attempt(verify).returncode == 0)
        self.stop_load()

        # The new release also shows that the chart runs on a single machine.
        values = json.loads(self.shell("helm -n apus get values apus -o json")) | {"oneMachine": True}
        (self.folder / "shop.yaml").write_text(json.dumps(values))
        for machine in machines[1:]:
            self.cordon(machine)
        self.follow("Restore a backup")
        self.assertEqual({pod["spec"]["nodeName"] for pod in self.pods().values()}, {machines[0]})
        self.assertNotIn("backup restore", self.kubectl("get statefulset apus -o yaml"))
        self.start_load(machines[0])

    def operate(self) -> None:
        machines = [pod["spec"]["nodeName"] for pod in self.pods().values()]
        self.start_load(machines[2])
        self.verify()
        self.remember(self.rounds()[0])

        self.upgrade_during_a_drain(machines)
        self.verify()

        self.follow("Enable TLS")
        self.assertEqual(self.apus("cluster nodes").count("https://"), 3)
        self.verify()

        lost = self.apus("cluster show --json")
        self.follow("Replace a lost volume", POD="apus-0", MEMBER="apus-1")
        self.assertNotEqual(json.loads(self.apus("cluster show --json"))["node"], json.loads(lost)["node"])
        self.verify()

        self.back_up_and_restore(machines)
        self.verify()

        self.follow("Scale up")
        self.verify(nodes=4)
        self.follow("Scale down")
        self.assertNotIn("data-apus-3", self.kubectl("get pvc"))
        self.verify()
        self.stop_load()

        # Nodes must not wait for each other when all of them are deleted.
        self.shell("kubectl delete namespace apus --wait=false")
        self.wait_for("the deletion of all pods", lambda: not self.pods())

    def test_operations_of_the_manual_lose_no_write(self) -> None:
        try:
            self.install()
            self.operate()
        except Exception:
            report = "kubectl -n apus get pods -o wide; kubectl -n apus logs -l app --prefix --tail 25"
            print(self.attempt(report).stdout, file=sys.stderr)
            raise
