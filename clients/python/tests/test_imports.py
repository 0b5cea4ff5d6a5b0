"""The names of the package, which load their modules on first use."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

import apus


def modules_after(statement):
    environment = os.environ | {"PYTHONPATH": str(Path(apus.__file__).parents[1])}
    command = [sys.executable, "-B", "-c", f"import sys, apus; {statement}; print(*sys.modules)"]
    return set(subprocess.check_output(command, env=environment, text=True).split())


def test_every_listed_name_exists():
    assert [name for name in apus.__all__ if not hasattr(apus, name)] == []
    assert set(apus.__all__) <= set(dir(apus))
    with pytest.raises(AttributeError, match="Missing"):
        _ = apus.Missing


def test_a_program_loads_only_the_libraries_that_it_uses():
    assert not {"asyncio", "httpx"} & modules_after("apus.ApusError")
    assert not {"multiprocessing", "websockets"} & modules_after("apus.Client")
    assert "websockets" in modules_after("apus.Worker")
