"""The defaults from environment variables, and the command that runs a worker."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from servers import TOKEN, json_reply
from test_worker import begin

import apus

WORKER = """
import apus
worker = apus.Worker()

@worker.task("from-command", process=True)
def double(job: apus.Job[int], number: int) -> int:
    return 2 * number
"""


def command(argument, folder, **variables):
    variables["PYTHONPATH"] = str(Path(__file__).parents[1] / "src")
    arguments = [sys.executable, "-B", "-m", "apus", argument]
    return subprocess.Popen(
        arguments, cwd=folder, env=os.environ | variables, stderr=subprocess.PIPE, text=True
    )


def test_arguments_override_the_variables_and_a_token_overrides_its_file(fake, monkeypatch, tmp_path):
    def sent(*arguments, **options):
        fake.replies.append(json_reply({"output": 1}))
        with apus.Client(*arguments, **options) as client:
            client.actor("counter", "a").call("get")
        return fake.headers("Authorization")[-1]

    monkeypatch.setenv("APUS_NODE", f"{fake.url}, {fake.url}")
    assert sent() is None
    (tmp_path / "token").write_bytes(b"\xef\xbb\xbffrom-file\r\n")
    monkeypatch.setenv("APUS_ACCESS_TOKEN_FILE", str(tmp_path / "token"))
    monkeypatch.setenv("APUS_ACCESS_TOKEN", "")
    assert sent() == "Bearer from-file"
    monkeypatch.setenv("APUS_ACCESS_TOKEN", "from-variable")
    assert sent() == "Bearer from-variable"
    monkeypatch.setenv("APUS_NODE", "not a URL")
    assert sent(fake.url, token="given") == "Bearer given"
    assert sent(fake.url, token="") is None


@pytest.mark.parametrize("variable", ["APUS_NODE", "APUS_ACCESS_TOKEN_FILE", "APUS_CA_FILE"])
@pytest.mark.parametrize("create", [apus.Client, apus.Worker])
def test_an_invalid_variable_is_named(create, variable, monkeypatch):
    monkeypatch.setenv(variable, "not valid")
    with pytest.raises(ValueError, match=f"{variable}.*not valid"):
        create()


@pytest.mark.parametrize("argument", ["app/jobs.py", "app.jobs"])
def test_the_command_runs_a_worker_with_child_processes(argument, node, client, tmp_path):
    (tmp_path / "app").mkdir()
    (tmp_path / "app/jobs.py").write_text(WORKER)
    with command(argument, tmp_path, APUS_NODE=node.url, APUS_ACCESS_TOKEN=TOKEN) as worker:
        try:
            assert begin(client, "from-command", 21).result(timeout=120) == 42
        finally:
            worker.terminate()
        assert f"connected to {node.url}" in worker.stderr.read()
    assert worker.returncode == 0


def test_the_node_option_of_apus_overrides_an_invalid_variable(node):
    def tasks(*options):
        program = Path(os.environ["APUS_PROGRAMS"], "apus")
        variables = os.environ | {"APUS_NODE": "ftp://not valid", "APUS_ACCESS_TOKEN": TOKEN}
        return subprocess.run([program, "tasks", *options], env=variables, capture_output=True, text=True)

    assert tasks("--node", node.url).returncode == 0
    assert "APUS_NODE is" in tasks().stderr


def test_the_command_explains_why_it_cannot_work(node, tmp_path):
    (tmp_path / "jobs.py").write_text(WORKER)
    (tmp_path / "empty.py").touch()
    reasons = {"jobs.py": "access.unauthenticated", "empty.py": "defines 0", "absent.py": "not found"}
    for argument, reason in reasons.items():
        with command(argument, tmp_path, APUS_NODE=node.url) as worker:
            output = worker.stderr.read()
        assert worker.returncode != 0 and reason in output and "Traceback" not in output
