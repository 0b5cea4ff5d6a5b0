"""Extracts symbol graphs from the modules of an existing debug build."""

import json
from itertools import pairwise
from pathlib import Path


def extraction_commands(build: Path) -> dict[str, list[str]]:
    """Returns the command that extracts each module's symbol graph. The caller adds `-output-dir`."""
    commands: dict[str, list[str]] = {}
    for description in json.loads((build / "description.json").read_text())["swiftCommands"].values():
        module: str = description["moduleName"]
        command = ["swift", "symbolgraph-extract", "-module-name", module]
        command += ["-I", str(build / "Modules"), "-skip-synthesized-members", "-skip-inherited-docs"]
        for flag, value in pairwise(description["otherArguments"]):
            if flag in ("-Xcc", "-target", "-sdk", "-module-cache-path"):
                command += [flag, value]
        commands[module] = command
    return commands
