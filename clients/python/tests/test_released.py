import os
import subprocess
import sys
from pathlib import Path

import pytest
from servers import Process

ROOT: Path = Path(__file__).resolve().parents[3]


@pytest.mark.skipif(sys.platform != "linux", reason="the released node is built only on Linux")
@pytest.mark.parametrize(
    ("commit", "program"),
    [
        ("ba50a294", "FifthReleasedProgram"),
        ("159cfec6", "SixthReleasedProgram"),
        ("3a5252ae", "SeventhReleasedProgram"),
        ("c232a75f", "EighthReleasedProgram"),
        ("dae720f8", "NinthReleasedProgram"),
    ],
)
def test_a_released_program_runs_unchanged(folder: Path, commit: str, program: str) -> None:
    data = folder / f"released-{commit}"
    with Process(program, data, "--data", data) as node:
        node.wait_until_listening()
        result = subprocess.run(
            [sys.executable, "-B", ROOT / "Tests/Released" / commit / "client.py", node.url],
            env=os.environ | {"PYTHONPATH": str(ROOT / "clients/python/src")},
            capture_output=True,
            text=True,
            timeout=300,
            check=False,
        )
    assert result.returncode == 0, result.stderr
    assert result.stdout.startswith("ok: ")


def test_an_export_has_everything_that_the_release_exported(folder: Path) -> None:
    release: Path = ROOT / "Tests/Released/dae720f8"
    data: Path = folder / "released-export"
    data.mkdir()
    subprocess.run(["tar", "-xzf", release / "data.tar.gz", "-C", data], check=True)
    kinds: list[str] = [f"--kind={kind}" for kind in ("payment", "leg", "courier", "gate", "notebook")]
    command: Path = Path(os.environ["APUS_PROGRAMS"], "apus")
    backup: Path = data / "base-backups/on-demand"
    subprocess.run([command, "actors", "export", *kinds, "--from", backup, data / "new"], check=True)
    subprocess.run(
        [sys.executable, "-B", release / "client.py", data / "export", data / "new"],
        env=os.environ | {"PYTHONPATH": str(ROOT / "clients/python/src")},
        check=True,
    )
