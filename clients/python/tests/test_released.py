import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
from servers import Process, free_address, wait_until

ROOT: Path = Path(__file__).resolve().parents[3]
RELEASED: Path = ROOT / "Tests/Released"
VERSIONS: list[str] = [row["version"] for row in json.loads((RELEASED / "releases.json").read_text())]

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the released nodes are built only on Linux")


def serve(version: str, data: Path, *options: str) -> Process:
    return Process("StoredData", data, "--data", data, *options, BASELINE_RELEASE=version)


def unpack(version: str, folder: Path) -> None:
    folder.mkdir()
    subprocess.run(["tar", "-xzf", RELEASED / version / "data.tar.gz", "-C", folder], check=True)


def run_client(version: str, *arguments: str | Path) -> None:
    result = subprocess.run(
        [sys.executable, "-B", RELEASED / version / "client.py", *arguments],
        env=os.environ | {"PYTHONPATH": str(ROOT / "clients/python/src")},
        capture_output=True,
        text=True,
        timeout=300,
        check=False,
    )
    assert result.returncode == 0, result.stderr
    assert result.stdout.startswith("ok: ")


@pytest.mark.parametrize("version", [name for name in VERSIONS if (RELEASED / name / "client.py").exists()])
def test_a_released_program_runs_unchanged(folder: Path, version: str) -> None:
    with serve(version, folder / f"released-{version}") as node:
        node.wait_until_listening()
        run_client(version, node.url)


def test_an_export_has_everything_that_the_release_exported(folder: Path) -> None:
    data: Path = folder / "released-export"
    unpack("0.9.0", data)
    kinds: list[str] = [f"--kind={kind}" for kind in ("payment", "leg", "courier", "gate", "notebook")]
    command: Path = Path(os.environ["APUS_PROGRAMS"], "apus")
    backup: Path = data / "base-backups/on-demand"
    subprocess.run([command, "actors", "export", *kinds, "--from", backup, data / "new"], check=True)
    run_client("0.9.0", data / "export", data / "new")


def test_an_adopted_directory_expires_the_backups_that_it_inherited(folder: Path) -> None:
    archive: Path = folder / "released-adopted-member"
    unpack("0.10.0", archive)
    backups: Path = archive / "base-backups/on-demand"
    with serve("0.10.0", archive / "adopted-member", "--mesh", free_address()) as node:
        node.wait_until_listening()
        wait_until(lambda: node.http.get("/readyz").is_success)
        run_client("0.10.0", node.url, Path(os.environ["APUS_PROGRAMS"], "apus"), backups)
