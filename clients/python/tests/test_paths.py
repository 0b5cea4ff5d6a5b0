"""Generated keys and names pass through an nginx that decodes and normalizes paths."""

import json
import os
import random
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest
from servers import TOKEN, Node, Process, free_address, wait_until
from test_worker import begin, working

import apus

PIECES: list[str] = [
    *",/\\%?#;+~. \n\0:@&=aé🛒",
    "..",
    "/../",
    "//",
    "%2F",
    "%2C",
    "~2F",
    "escaped",
    "actions",
]
KEYS: list[list[str]] = [
    ["Doe, Jane"],
    ["acme", "x/../globex,7"],
    [""],
    ["."],
    [".."],
    ["~"],
    ["", ""],
    ["~", "escaped"],
    ["/" * 128] * 8,
]


def generated_keys(seed: str, count: int) -> list[list[str]]:
    generator = random.Random(seed)

    def part() -> str:
        return "".join(generator.choices(PIECES, k=generator.randrange(5)))

    return KEYS + [[part() for _ in range(generator.randint(1, 3))] for _ in range(count)]


@pytest.fixture(scope="module")
def proxies(folder: Path, services: Process) -> Iterator[dict[str, str]]:
    """Proxies for one node."""
    with Node("example-node", folder / "proxied", services) as node:
        node.wait_until_listening()
        # Rewriting makes nginx decode the path even without a prefix.
        decoding = f"location / {{ rewrite ^(/apus)?(?s)(/.*) $2 break; proxy_pass {node.url}; }}"
        locations = {
            "prefix": f"location /apus/ {{ proxy_pass {node.url}/; }}",
            "capture": f"location ~ ^/apus(/.*) {{ proxy_pass {node.url}$1$is_args$args; }}",
            "rewrite": decoding,
        }
        addresses: set[str] = set()
        while len(addresses) < len(locations):
            addresses.add(free_address())
        listeners = dict(zip(locations, addresses, strict=True))
        servers = "".join(f"server {{ listen {listeners[name]}; {locations[name]} }}" for name in locations)
        temporary = "".join(f"{name}_temp_path .;" for name in "client_body proxy fastcgi uwsgi scgi".split())
        (folder / "paths.conf").write_text(
            f"""daemon off; master_process off; pid paths.pid; error_log stderr; events {{}}
            http {{ access_log off; proxy_http_version 1.1; {temporary} {servers} }}"""
        )
        command = ["nginx", "-p", folder, "-c", "paths.conf", "-e", "stderr"]
        with subprocess.Popen(command, env={"PATH": os.environ["PATH"] + ":/usr/sbin"}) as nginx:
            try:
                wait_until(lambda: (folder / "paths.pid").exists() or nginx.poll() is not None)
                assert nginx.poll() is None
                yield listeners
            finally:
                nginx.kill()


def connect(url: str) -> apus.Client:
    return apus.Client(url, token=TOKEN, timeout=120)


def command(url: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    program = Path(os.environ["APUS_PROGRAMS"], "apus")
    variables = os.environ | {"APUS_NODE": url, "APUS_ACCESS_TOKEN": TOKEN}
    return subprocess.run([program, *arguments], env=variables, capture_output=True, text=True)


@pytest.mark.parametrize("proxy", ["prefix", "capture", "rewrite"])
def test_keys_survive_a_proxy(proxies: dict[str, str], proxy: str) -> None:
    with connect(f"{proxies[proxy]}/apus") as client:
        for key in generated_keys(proxy, 60):
            assert list(client.actor("counter", key).create().key) == key


def test_a_name_cannot_select_another_actor(proxies: dict[str, str]) -> None:
    with connect(f"{proxies['prefix']}/apus") as client:
        other = client.actor("counter", "other")
        other.create()
        own = client.actor("counter", "own")
        with pytest.raises(apus.NotFoundError):
            own.call("../../other/actions/increment", 1)
        for blob in ("../../other", ".."):
            with suppress(apus.InvalidRequestError, apus.NotFoundError):
                other.blobs.delete(blob)
        assert other.describe().state == {"count": 0}


def test_a_job_reports_to_its_actor(proxies: dict[str, str]) -> None:
    url = f"{proxies['prefix']}/apus"
    with connect(url) as client, working(url, "proxied", lambda job, input: len(job.key)):
        assert begin(client, "proxied", key="x/../globex,7").result(timeout=120) == 1


def test_the_command_reaches_the_right_actor(proxies: dict[str, str]) -> None:
    with connect(proxies["rewrite"]) as client:
        for key in generated_keys("command", 8):
            # A program's argument cannot contain a null character.
            parts = [part.replace("\0", "") for part in key]
            client.actor("counter", parts).create()
            shown = command(proxies["rewrite"], "actors", "show", "--json", "counter", *parts)
            assert shown.returncode == 0, shown.stderr
            assert json.loads(shown.stdout)["key"] == parts


def test_the_command_reaches_the_right_limit(proxies: dict[str, str]) -> None:
    changed = command(proxies["rewrite"], "limits", "set", "a/../b//c", "--concurrency", "1", "--json")
    assert json.loads(changed.stdout)["key"] == "a/../b//c"
