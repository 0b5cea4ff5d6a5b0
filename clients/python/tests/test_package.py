"""Installs the package into fresh environments, and runs the manual's examples there."""

import re
import shutil
import subprocess
import sys
import venv
from pathlib import Path

import pytest
from servers import TOKEN

PACKAGE = Path(__file__).parents[1]
PAGE = PACKAGE.parents[1] / "docs/clients/python.md"


def run(*command, cwd):
    result = subprocess.run(command, cwd=cwd, capture_output=True, text=True, timeout=600)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def wheel(folder):
    run(sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", folder, cwd=PACKAGE)
    return next(folder.glob("*.whl"))


def git_url(folder):
    """Uses a repository with a copy of the package, so that uncommitted changes are tested too."""
    shutil.copytree(PACKAGE, folder / "clients/python")
    settings = ["-c", "user.name=Test", "-c", "user.email=test@example.org", "-c", "commit.gpgsign=false"]
    for arguments in (["init"], ["add", "."], ["commit", "-m", "Add the client"]):
        run("git", *settings, *arguments, cwd=folder)
    return f"git+{folder.as_uri()}#subdirectory=clients/python"


@pytest.mark.parametrize("source", [wheel, git_url])
def test_the_installed_package_runs_the_manual(source, tmp_path, node, monkeypatch):
    venv.create(tmp_path / "environment")
    python = tmp_path / "environment/bin/python"
    pip = [sys.executable, "-m", "pip", "--python", python]
    run(*pip, "install", "--no-compile", source(tmp_path / "source"), cwd=tmp_path)
    assert list(tmp_path.glob("environment/lib/*/site-packages/apus/py.typed"))
    assert list(tmp_path.glob("environment/lib/*/site-packages/apus_client-*.dist-info"))

    manual: str = PAGE.read_text()
    blocks = re.findall(r"(?<!<!-- excerpt -->\n)```python\n(.*?)```", manual, re.DOTALL)
    script = "\n".join(blocks)
    script = re.sub(r'"([a-z]-1)"', rf'"\1-{source.__name__}"', script)
    assert "7420" not in script
    monkeypatch.setenv("APUS_NODE", node.url)
    monkeypatch.setenv("APUS_ACCESS_TOKEN", TOKEN)
    output = run(python, "-I", "-c", script, cwd=tmp_path)
    expected = re.findall(r"print\(.*\)  # (.*)", script)
    assert expected and output.splitlines() == expected
