"""Puts the nginx configuration in front of a cluster of local processes that serve only TLS."""

import signal
import subprocess

from sandbox import DEPLOY, Sandbox, free_port

TOKEN: str = "0123456789abcdef" * 4


class NginxTests(Sandbox):
    def setUp(self) -> None:
        super().setUp()
        self.port, self.mesh_port, self.proxy_port = free_port(), free_port(), free_port()
        self.create_certificate(
            [f"IP:127.0.0.{n}" for n in range(1, 5)] + [f"DNS:{n}.example" for n in "abc"]
        )
        self.environment |= {
            "APUS_OPERATOR_TOKEN": TOKEN,
            "APUS_ACCESS_TOKEN": TOKEN,
            "APUS_CA_FILE": "ca.crt",
            "APUS_NODE": f"https://127.0.0.1:{self.port}",
        }

    def start_node(self, number: int) -> subprocess.Popen[bytes]:
        clients, mesh = f"127.0.0.{number}:{self.port}", f"127.0.0.{number}:{self.mesh_port}"
        return self.start(
            f"node-{number}",
            f"example-node serve --data data-{number} --mesh {mesh} --advertise {mesh} --listen none "
            f"--listen-tls {clients} --advertise-clients https://{clients} "
            "--tls-certificate tls.crt --tls-key tls.key",
        )

    def request(self, path: str = "actors/counter/a/actions/increment -d 1") -> str:
        options = f"-s -m 60 --cacert ca.crt -H 'Authorization: Bearer {TOKEN}'"
        return self.attempt(f"curl {options} https://127.0.0.1:{self.proxy_port}/{path}").stdout.strip()

    def start_nginx(self) -> None:
        site = (DEPLOY / "nginx/apus.conf").read_text().replace("10.0.0.3", "127.0.0.4")
        site = site.replace("10.0.0.", "127.0.0.").replace(":7443", f":{self.port}")
        site = site.replace("/etc/apus/tls", str(self.folder))
        site = site.replace("listen 443", f"listen 127.0.0.1:{self.proxy_port}")
        (self.folder / "nginx.conf").write_text(
            f"daemon off; master_process off; pid nginx.pid; events {{}} http {{ access_log off; {site} }}"
        )
        self.start("nginx", "nginx -e stderr -p . -c nginx.conf")
        self.wait_for("nginx", lambda: "403" in self.request("audit"))

    def test_nginx_avoids_frozen_and_unjoined_nodes_of_a_tls_cluster(self) -> None:
        # The third server in nginx's list, node 4, never joins.
        nodes = [self.start_node(number) for number in range(1, 5)]
        members = " ".join(f"https://127.0.0.{number}:{self.port}" for number in range(1, 4))
        self.shell(f"'{DEPLOY}/cluster-init' --partitions 8 {members}")
        self.start_nginx()
        for count in range(1, 19):
            if count == 10:
                nodes[1].send_signal(signal.SIGSTOP)
                self.wait_for("the failover", lambda: "3, 2 up" in self.attempt("apus cluster show").stdout)
            self.assertEqual(self.request(), f'{{"output":{count}}}')
