"""Runs the chart on a real API server and controller manager. The test takes the place of the kubelet."""

import json
import shlex
from typing import Any

from sandbox import CHART, DEPLOY, Sandbox, free_port

NODES: list[str] = ["apus-0", "apus-1", "apus-2"]


class KubernetesTests(Sandbox):
    def start_kubernetes(self) -> None:
        etcd, peers, port = f"http://127.0.0.1:{free_port()}", f"http://127.0.0.1:{free_port()}", free_port()
        self.start(
            "etcd",
            f"etcd --listen-client-urls {etcd} --advertise-client-urls {etcd} --listen-peer-urls {peers}",
        )
        (self.folder / "tokens").write_text(
            "admin,admin,1,system:masters\nguard,system:serviceaccount:default:apus-guard,2\n"
        )
        self.start(
            "apiserver",
            f"kube-apiserver --etcd-servers {etcd} --bind-address 127.0.0.1 --secure-port {port} "
            "--advertise-address 127.0.0.1 --endpoint-reconciler-type none --authorization-mode RBAC "
            "--tls-cert-file tls.crt --tls-private-key-file tls.key --token-auth-file tokens "
            "--service-account-issuer test --service-account-key-file tls.key "
            "--service-account-signing-key-file tls.key --feature-gates PodTopologyLabelsAdmission=true",
        )
        for user in ("admin", "guard"):
            self.shell(
                f"kubectl config set-cluster c --server https://127.0.0.1:{port} "
                f"--certificate-authority ca.crt && kubectl config set-credentials u --token {user} && "
                "kubectl config set-context c --cluster c --user u && kubectl config use-context c",
                KUBECONFIG=user,
            )
        self.environment["KUBECONFIG"] = "admin"
        self.wait_for("the API server", lambda: self.attempt("kubectl get --raw /readyz").stdout == "ok")
        self.start(
            "controllers",
            "kube-controller-manager --kubeconfig admin --secure-port 0 --leader-elect=false "
            "--controllers statefulset,deployment,replicaset,disruption,job,serviceaccount",
        )
        self.shell("kubectl label namespace default pod-security.kubernetes.io/enforce=restricted")

    def pods(self, app: str = "apus") -> dict[str, Any]:
        items = json.loads(self.shell(f"kubectl get pods -l app={app} -o json"))["items"]
        return {pod["metadata"]["name"]: pod for pod in items}

    def images(self) -> list[str]:
        self.wait_for("three pods", lambda: len(self.pods()) == 3)
        return [pod["spec"]["containers"][0]["image"] for pod in self.pods().values()]

    def report(self, pod: str, ready: bool, allowed: int) -> None:
        """Sets the status of a running pod, and waits until the budget allows that many evictions."""
        state = {"running": {"startedAt": "2026-01-01T00:00:00Z"}}
        status = {
            "phase": "Running",
            "conditions": [{"type": "Ready", "status": str(ready)}],
            "containerStatuses": [{"name": "node", "state": state}] if pod in NODES else [],
        }
        self.shell(f"kubectl patch pod {pod} --subresource status -p '{json.dumps({'status': status})}'")
        self.shell(
            f"kubectl wait pdb/apus --timeout 200s --for jsonpath=.status.disruptionsAllowed={allowed}"
        )

    def roll(self) -> list[str]:
        """Runs two rounds of the guard's loop with the guard's permissions, and returns the pods' images."""
        generation = self.shell("kubectl get sts/apus -o jsonpath={.metadata.generation}")
        self.shell(f"kubectl wait sts/apus --for jsonpath=.status.observedGeneration={generation}")
        command = next(iter(self.pods("apus-guard").values()))["spec"]["containers"][1]["command"]
        command[2] = command[2].replace("while true", "for _ in 1 2").replace("sleep 5", "true")
        self.shell(shlex.join(command), KUBECONFIG="guard", POD_NAMESPACE="default")
        return self.images()

    def assert_drain_is_blocked(self, pod: str) -> None:
        eviction = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}})
        route = f"/api/v1/namespaces/default/pods/{pod}/eviction"
        self.assertIn(
            "disruption budget", self.attempt(f"kubectl create --raw {route} -f -", eviction).stderr
        )

    def test_manifest_is_generated_from_the_chart(self) -> None:
        manifest = (DEPLOY / "kubernetes/apus.yaml").read_text()
        self.assertEqual(self.shell(f"'{DEPLOY}/kubernetes/generate'"), manifest)

    def test_no_rollout_undo_or_drain_stops_a_second_node(self) -> None:
        self.start_kubernetes()
        self.shell(f"kubectl apply --validate=strict -f '{DEPLOY}/kubernetes/apus.yaml'")
        old, new = "apus:local", "apus:new"
        self.assertEqual(self.images(), [old] * 3)
        self.wait_for("the guard", lambda: self.pods("apus-guard"))
        (guard,) = self.pods("apus-guard")
        self.report(guard, False, allowed=0)
        for pod in NODES:
            self.report(pod, True, allowed=0)

        self.shell(f"kubectl set image sts/apus node={new}")
        self.assertEqual(self.roll(), [old] * 3, "the nodes are ready, but a replica is out of sync")
        self.assert_drain_is_blocked("apus-2")

        self.report(guard, True, allowed=1)
        self.report("apus-0", False, allowed=0)
        self.report("apus-1", False, allowed=0)
        self.assertEqual(self.roll(), [old] * 3, "two nodes are catching up")
        self.report("apus-1", True, allowed=0)
        self.assertEqual(self.roll(), [new, old, old], "only the node that is down is replaced")
        self.assert_drain_is_blocked("apus-2")

        self.report("apus-0", True, allowed=1)
        self.assertEqual(self.roll(), [new, new, old])
        self.assert_drain_is_blocked("apus-2")

        self.shell("kubectl rollout undo sts/apus")
        self.assertEqual(self.roll(), [new, old, old], "an undo first replaces the pod that never started")
        self.report("apus-1", True, allowed=1)
        self.assertEqual(self.roll(), [old] * 3)

    def test_chart_with_all_options_installs_upgrades_and_finds_its_zone(self) -> None:
        self.start_kubernetes()
        values = "zones=true,tls.secret=t,backup.to=s3://b/p,backup.keySecret=k,restore.options={s3://b/p}"
        self.shell(f"helm install shop '{CHART}' --set '{values},replicas=5,env.APUS_SHARDS=2'")
        self.shell(f"helm upgrade shop '{CHART}' --reuse-values --set image=apus:new")
        self.wait_for("the pods", lambda: len(self.pods("shop")) == 5 and self.pods("shop-init"))
        zone = "topology.kubernetes.io/zone"
        machine = {"kind": "Node", "metadata": {"name": "m", "labels": {zone: "east"}}}
        self.shell("kubectl create --raw /api/v1/nodes -f -", json.dumps(machine))
        binding = json.dumps({"metadata": {"name": "shop-0"}, "target": {"kind": "Node", "name": "m"}})
        self.shell("kubectl create --raw /api/v1/namespaces/default/pods/shop-0/binding -f -", binding)
        self.assertEqual(self.pods("shop")["shop-0"]["metadata"]["labels"][zone], "east")
