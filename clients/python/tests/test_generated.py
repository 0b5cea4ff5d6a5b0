"""Tests the documents that a node generates with the tools that read them."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from servers import TOKEN, Node

PACKAGE = Path(__file__).parents[1]
PROGRAMS = PACKAGE / "tests/generated"


def run(*command, cwd, **environment):
    result = subprocess.run(
        command, cwd=cwd, env=os.environ | environment, capture_output=True, text=True, timeout=900
    )
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


@pytest.fixture(scope="module")
def library(folder, services):
    with Node("steered-shop", folder / "library", services, RELEASE="library") as node:
        node.wait_until_listening()
        yield node


@pytest.fixture(scope="module")
def tools():
    """The interpreter of the environment that has the OpenAPI tools."""
    root = PACKAGE.parents[1]
    return run(root / "Scripts/python-env", PACKAGE / "openapi-requirements.txt", cwd=root).strip()


def write_types(node, option, path):
    command = Path(os.environ["APUS_PROGRAMS"], "apus")
    # The command accepts the list that a cluster's workers use.
    nodes = f"{node.url},http://127.0.0.1:1"
    path.write_text(run(command, "types", option, cwd=path.parent, APUS_NODE=nodes, APUS_ACCESS_TOKEN=TOKEN))


def check_types(*modules):
    cache = Path(sys.prefix, "mypy-cache")
    run(sys.executable, "-m", "mypy", "--strict", "--cache-dir", cache, "src", *modules, cwd=PACKAGE)


def search_path(folder):
    return os.pathsep.join([str(folder), str(PACKAGE / "src")])


def test_python_types_pass_the_checkers_and_drive_the_actors(library, tmp_path):
    module, program = tmp_path / "actors.py", PROGRAMS / "use_types.py"
    write_types(library, "--python", module)
    for settings in (["--isolated"], ["--config", PACKAGE / "pyproject.toml"]):
        run(sys.executable, "-m", "ruff", "check", "--no-cache", *settings, module, cwd=tmp_path)
    run(sys.executable, "-m", "ruff", "format", "--no-cache", "--check", module, cwd=tmp_path)
    check_types(module, program)
    run(sys.executable, "-B", program, library.url, TOKEN, cwd=tmp_path, PYTHONPATH=search_path(tmp_path))


def test_the_manual_of_remote_steps_passes_mypy_and_runs(folder, services, tmp_path):
    page = (PACKAGE.parents[1] / "docs/workflows/remote-steps.md").read_text()
    (tmp_path / "manual.py").write_text("\n".join(re.findall(r"```python\n(.*?)```", page, re.DOTALL)))
    with Node("steered-shop", folder / "studio", services, RELEASE="studio") as node:
        node.wait_until_listening()
        write_types(node, "--python", tmp_path / "actors.py")
        check_types(tmp_path / "actors.py", tmp_path / "manual.py")
        worker = node.post("/access", {"may": ["work"], "tasks": ["transcode"]})["token"]
        back_end = node.post("/access", {"may": ["call", "cancel"]})["token"]
        environment = {
            "APUS_NODE": node.url,
            "APUS_ACCESS_TOKEN": worker,
            "PYTHONPATH": search_path(tmp_path),
        }
        output = run(sys.executable, "-B", PROGRAMS / "use_manual.py", back_end, cwd=tmp_path, **environment)
    assert output.split() == ["25%", "50%", "75%", "100%"]


def test_the_openapi_document_is_valid_and_describes_the_responses(library, tools, tmp_path):
    write_types(library, "--json", tmp_path / "openapi.json")
    examples = os.environ.get("APUS_OPENAPI_EXAMPLES", "2")
    run(tools, "-B", PROGRAMS / "check_document.py", library.url, TOKEN, examples, cwd=tmp_path)


def test_a_generated_client_drives_a_workflow(library, tools, tmp_path):
    write_types(library, "--json", tmp_path / "openapi.json")
    (tmp_path / "settings.yaml").write_text("post_hooks: []")
    options = ["--path", "openapi.json", "--config", "settings.yaml", "--meta", "none", "--fail-on-warning"]
    run(tools, "-m", "openapi_python_client", "generate", *options, cwd=tmp_path)
    modules = os.pathsep.join([str(tmp_path), str(PACKAGE / "tests")])
    run(tools, "-B", PROGRAMS / "use_client.py", library.url, TOKEN, cwd=tmp_path, PYTHONPATH=modules)
