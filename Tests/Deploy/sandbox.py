"""Processes, certificates and the manual's commands for the deployment tests."""

import contextlib
import os
import random
import re
import socket
import subprocess
import tempfile
import time
import unittest
from collections.abc import Callable
from pathlib import Path

ROOT: Path = Path(__file__).resolve().parents[2]
DEPLOY: Path = ROOT / "deploy"
CHART: Path = DEPLOY / "kubernetes/chart"


def free_port() -> int:
    """Returns a port below the ephemeral range, so that no outgoing connection takes it."""
    while True:
        port = random.randrange(12_000, 32_000)
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)):
            return port


def commands(page: str, heading: str) -> list[str]:
    """Returns the shell blocks in a section of the manual."""
    section = re.split(r"^#+ (.*)\n", (ROOT / page).read_text(), flags=re.MULTILINE)
    return re.findall(r"^```sh\n(.*?)^```", section[section.index(heading) + 1], re.MULTILINE | re.DOTALL)


class Sandbox(unittest.TestCase):
    """A test with a scratch folder, and processes that end with it."""

    timeout_seconds: int = 900

    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(self.folder)}

    def create_certificate(self, names: list[str]) -> None:
        self.shell(
            "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=test -keyout tls.key -out tls.crt "
            f"-addext subjectAltName='{','.join(names)}' && cp tls.crt ca.crt"
        )

    def attempt(self, command: str, text: str = "", **environment: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            ["bash", "-ec", command],
            input=text,
            cwd=self.folder,
            env=self.environment | environment,
            capture_output=True,
            text=True,
            timeout=self.timeout_seconds,
        )

    def shell(self, command: str, text: str = "", **environment: str) -> str:
        result = self.attempt(command, text, **environment)
        self.assertEqual(result.returncode, 0, f"{command}\n{result.stdout}{result.stderr}")
        return result.stdout

    def start(self, name: str, command: str, **environment: str) -> subprocess.Popen[bytes]:
        with (self.folder / f"{name}.log").open("ab") as log:
            process = subprocess.Popen(
                ["sh", "-c", f"exec {command}"],
                cwd=self.folder,
                env=self.environment | environment,
                stdout=log,
                stderr=log,
            )
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def wait_for(self, what: str, condition: Callable[[], object]) -> None:
        deadline = time.monotonic() + 300
        while not condition():
            if time.monotonic() > deadline:
                self.fail(f"timed out waiting for {what}\n{self.attempt('tail -n 8 *.log').stdout}")
            time.sleep(1)
