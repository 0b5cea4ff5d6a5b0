import os
import subprocess
import sys
from pathlib import Path

import pytest
from servers import Process

ROOT: Path = Path(__file__).resolve().parents[3]


@pytest.mark.skipif(sys.platform != "linux", reason="the released node is built only on Linux")
def test_a_program_for_release_0_5_runs_unchanged(folder: Path) -> None:
    data = folder / "released"
    with Process("FifthReleasedProgram", data, "--data", data) as node:
        node.wait_until_listening()
        result = subprocess.run(
            [sys.executable, "-B", ROOT / "Tests/Released/ba50a294/client.py", node.url],
            env=os.environ | {"PYTHONPATH": str(ROOT / "clients/python/src")},
            capture_output=True,
            text=True,
            timeout=300,
            check=False,
        )
    assert result.returncode == 0, result.stderr
    assert result.stdout.startswith("ok: ")
