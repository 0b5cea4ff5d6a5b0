"""Runs the chart's containers as local processes, and puts the nginx configuration in front of them."""

import re
import shlex
import signal
import subprocess
from typing import Any

import yaml
from sandbox import CHART, DEPLOY, Sandbox, free_port

TOKEN: str = "0123456789abcdef" * 4


class ContainerTests(Sandbox):
    def setUp(self) -> None:
        super().setUp()
        self.port, self.mesh_port, self.proxy_port = free_port(), free_port(), free_port()
        self.shell("openssl rand -hex 32 > key")
        self.environment["PATH"] += f":{DEPLOY}"

    def render(self, release: str, values: str) -> None:
        self.release = release
        values += ",tls.secret=t,initOptions={--partitions,8}"
        text = self.shell(f"helm template apus '{CHART}' --set '{values}'")
        self.containers: dict[str, Any] = {}
        for document in yaml.safe_load_all(text):
            pod = document.get("spec", {}).get("template", {}).get("spec", {})
            for container in pod.get("containers", []) + pod.get("initContainers", []):
                self.containers[container["name"]] = container

    def localize(self, text: str, ordinal: int = 0) -> str:
        """Replaces the names, ports and paths of Kubernetes. Pod N has the address 127.0.0.(N + 1)."""
        text = text.replace("$(POD_NAME)", f"apus-{ordinal}").replace(".$(POD_NAMESPACE).svc", "")
        text = re.sub(r"apus-(\d)\.apus-nodes", lambda match: f"127.0.0.{int(match[1]) + 1}", text)
        text = text.replace("//apus:", "//127.0.0.1:").replace("0.0.0.0", f"127.0.0.{ordinal + 1}")
        text = text.replace(":7420", f":{self.port}").replace(":7430", f":{self.mesh_port}")
        text = text.replace("/var/lib/apus/", f"{self.folder}/{self.release}-{ordinal}-")
        return re.sub("/etc/apus/(tls|backup)", str(self.folder), text)

    def command(self, name: str) -> str:
        container = self.containers[name]
        return self.localize(shlex.join(container.get("command", []) + container["args"]))

    def variables(self, name: str, ordinal: int = 0) -> dict[str, str]:
        entries = self.containers[name]["env"]
        found = {entry["name"]: self.localize(entry.get("value", TOKEN), ordinal) for entry in entries}
        return found | {"POD_NAME": f"apus-{ordinal}"}

    def start_node(self, ordinal: int) -> subprocess.Popen[bytes]:
        if "prepare" in self.containers:
            self.shell(self.command("prepare"), **self.variables("prepare", ordinal))
        return self.start(f"node-{ordinal}", self.command("node"), **self.variables("node", ordinal))

    def start_cluster(self) -> list[subprocess.Popen[bytes]]:
        nodes = [self.start_node(ordinal) for ordinal in range(3)]
        self.assertFalse(self.guard_is_ready())
        self.shell(self.command("init"), **self.variables("init"))
        self.wait_for("a ready guard", self.guard_is_ready)
        self.wait_for("three voters", lambda: self.apus("cluster nodes").count("voter") >= 2)
        return nodes

    def apus(self, arguments: str) -> str:
        return self.attempt(f"apus {arguments}", **self.variables("node")).stdout

    def guard_is_ready(self) -> bool:
        probe = shlex.join(self.containers["check"]["readinessProbe"]["exec"]["command"])
        return self.attempt(probe, **self.variables("check")).returncode == 0

    def request(self, port: int, path: str = "actors/counter/a/actions/increment -d 1") -> str:
        options = f"-s -m 60 --cacert ca.crt -H 'Authorization: Bearer {TOKEN}'"
        return self.attempt(f"curl {options} https://127.0.0.1:{port}/{path}").stdout.strip()

    def start_nginx(self) -> None:
        site = (DEPLOY / "nginx/apus.conf").read_text().replace("10.0.0.3", "127.0.0.4")
        site = site.replace("10.0.0.", "127.0.0.").replace(":7443", ":7420")
        site = self.localize(site).replace("listen 443", f"listen 127.0.0.1:{self.proxy_port}")
        (self.folder / "nginx.conf").write_text(
            f"daemon off; master_process off; pid nginx.pid; events {{}} http {{ access_log off; {site} }}"
        )
        self.start("nginx", "nginx -e stderr -p . -c nginx.conf")
        self.wait_for("nginx", lambda: "403" in self.request(self.proxy_port, "audit"))

    def test_nginx_avoids_frozen_and_unjoined_nodes_of_a_tls_cluster(self) -> None:
        self.render("proxied", "replicas=3")
        # The third server in nginx's list never joins.
        self.start_node(3)
        nodes = self.start_cluster()
        self.start_nginx()
        for count in range(1, 19):
            if count == 10:
                nodes[1].send_signal(signal.SIGSTOP)
                self.wait_for("an unready guard", lambda: not self.guard_is_ready())
            self.assertEqual(self.request(self.proxy_port), f'{{"output":{count}}}')

    def test_new_release_restores_the_continuous_backup(self) -> None:
        backups = self.folder / "backups"
        self.render("lost", f"backup.to={backups},backup.keySecret=k")
        nodes = self.start_cluster()
        self.assertEqual(self.request(self.port), '{"output":1}')
        self.wait_for("the base backups", lambda: "is intact" in self.apus(f"backup verify {backups}"))
        for node in nodes:
            node.terminate()
            node.wait()
        self.render("restored", f"restore.options={{{backups}}},backup.to={backups},backup.keySecret=k")
        self.start_cluster()
        self.assertEqual(self.request(self.port), '{"output":2}')
        # Kubernetes runs the init container again when the pod restarts.
        self.shell(self.command("prepare"), **self.variables("prepare"))
