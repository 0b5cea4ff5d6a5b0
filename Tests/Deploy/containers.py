"""Runs the images with Docker. Scripts/test-containers builds them first."""

import json
import os
import shutil
import unittest
from pathlib import Path

from sandbox import ROOT, Sandbox, commands

PROGRAMS: str = os.environ.get("PROGRAMS", "")
MEGABYTES_MAX: int = 350


class ContainerTests(Sandbox):
    # The template's image compiles Apus again.
    timeout_seconds = 5400

    def setUp(self) -> None:
        super().setUp()
        # Another project name keeps the volumes of your own `make cluster-up` out of the test.
        self.environment = os.environ | {"APUS_PROJECT": "apus-test", "OUT": str(self.folder)}
        self.compose = (
            "docker-compose" if self.attempt("docker compose version").returncode else "docker compose"
        )

    def assert_is_small(self, image: str) -> None:
        size = int(self.shell(f"docker image inspect -f '{{{{.Size}}}}' {image}"))
        self.assertLessEqual(size, MEGABYTES_MAX * 1_000_000)

    def assert_locates_traps(self, container: str, address: str) -> None:
        increment = f"curl -s {address}/actors/counter/overflow/actions/increment -d {2**63 - 1}"
        self.shell(f"{increment}; {increment}")
        self.assertRegex(
            self.shell(f"docker logs {container} 2>&1"), r"arithmetic overflow.*Counter\.swift:\d+"
        )

    def await_node(self, container: str) -> None:
        self.wait_for(
            "the node", lambda: self.attempt(f"docker exec {container} apus status").returncode == 0
        )

    @unittest.skipIf(PROGRAMS, "only a release build has the real size and debug information")
    def test_image_is_small_and_locates_traps(self) -> None:
        self.assert_is_small("apus:local")
        container = self.shell("docker run -d -e APUS_ANONYMOUS=1 -p 127.0.0.1::7420 apus:local").strip()
        self.addCleanup(self.attempt, f"docker rm -fv {container}")
        self.await_node(container)
        self.assert_locates_traps(container, self.shell(f"docker port {container} 7420").strip())

    def test_readme_kills_the_owner_and_the_order_is_fulfilled(self) -> None:
        (lines,) = commands("README.md", "A three-node cluster")
        self.addCleanup(self.attempt, f"make -C '{ROOT}' cluster-down VOLUMES=delete")
        # Records, independently of `apus cluster owner`, which node ran the order and which one was killed.
        observer = """
            docker() {
                if [ "$1" = kill ]; then
                    until command docker exec "$2" apus busiest --json | tee "$OUT/busiest" | grep o-1; do
                        ((++attempts < 20)) && sleep 1 || return
                    done
                    command docker exec "$2" apus cluster show --json > "$OUT/killed"
                fi
                command docker "$@"
            }
        """
        output = self.shell(f"cd '{ROOT}'\n{observer}\n{lines}")
        self.assertIn('"status":"fulfilled"', output)
        (order,) = json.loads((self.folder / "busiest").read_text())["actors"]
        self.assertEqual(order["node"], json.loads((self.folder / "killed").read_text())["node"])

    def test_template_keeps_its_state_when_its_container_is_replaced(self) -> None:
        project = self.folder / "apus-test-shop"
        # Prebuilt programs need no checkout of Apus, so the project can name any URL.
        self.shell(f"'{ROOT}/Scripts/new-project' {project} {'https://example.org/apus' if PROGRAMS else ''}")
        if PROGRAMS:
            shutil.copy(Path(PROGRAMS, "TemplateApp"), project / "app")
            dockerfile = (project / "Dockerfile").read_text()
            (project / "Dockerfile").write_text(
                "FROM apus:local AS build\nUSER root\nCOPY app /out/\n"
                "RUN cp /usr/local/bin/apus /usr/local/bin/cluster-init /out/"
                " && find /usr/local/bin -name '*.so' -exec cp -t /out {} +\n"
                + dockerfile[dockerfile.index("FROM debian") :]
            )
        compose = f"cd {project} && {self.compose}"
        self.addCleanup(self.attempt, f"{compose} down -v --rmi local")
        start = "up -d --build"
        if not PROGRAMS and self.attempt("docker buildx version").returncode:
            # Without Buildx, Compose cannot supply the checkout. An image of the checkout replaces it.
            images = f"apus:checkout {project.name}-node {project.name}_node"
            self.addCleanup(self.attempt, f"docker rmi {images}")
            self.shell(
                f"export DOCKER_BUILDKIT=1; docker build -t apus:checkout -f - '{ROOT}'"
                f" && sed -i 's/--from=apus /--from=apus:checkout /' {project}/Dockerfile"
                f" && docker build -t {project.name}-node -t {project.name}_node {project}",
                "FROM scratch\nCOPY . /\n",
            )
            start = "up -d --no-build"
        for count in (5, 10):
            self.shell(f"{compose} down && {self.compose} {start}")
            container = self.shell(f"{compose} ps -q node").strip()
            self.await_node(container)
            reply = self.shell("curl -s localhost:7420/actors/counter/a/actions/increment -d 5")
            self.assertEqual(json.loads(reply), {"output": count})
        self.assertIn("usage: cluster-init", self.attempt(f"docker exec {container} cluster-init").stderr)
        if not PROGRAMS:
            self.assert_is_small(self.shell(f"docker inspect -f '{{{{.Image}}}}' {container}").strip())
            self.assert_locates_traps(container, "localhost:7420")

    def test_chaos_run_loses_no_write(self) -> None:
        self.environment |= {"CHAOS_IN": "containers", "CHAOS_DIR": str(self.folder / "chaos")}
        self.addCleanup(self.attempt, f"'{ROOT}/deploy/chaos/cluster' down")
        self.shell(f"'{ROOT}/deploy/chaos/cluster' up")
        self.shell(f"'{ROOT}/deploy/chaos/mix' --seconds 45 --seed 1 --faults 'kill partition restart'")
        self.assertIn('"act":"inject"', (self.folder / "chaos/history.jsonl").read_text())
