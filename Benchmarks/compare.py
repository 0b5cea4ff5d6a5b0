#!/usr/bin/env python3
"""Measures the working tree alternately with another commit. See docs/internals/profiling.md."""
import argparse
import hashlib
import json
import math
import os
import re
import shutil
import statistics
import subprocess
import sys
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
TOLERANCE = 1.02
# These only watch nodes in other processes, so the tree's code can measure the nodes of both sides alike.
WATCHING = ("catchup",)
# The sections whose costs docs/internals/profiling.md describes.
DEFAULT_SECTIONS: tuple[str, ...] = ("parallel", "cluster", "writes", "http", "timers", "connections")
SETTINGS: dict[str, str] = {"BENCH_TIMERS": "400000"} | {
    name: value for name, value in os.environ.items() if name.startswith("BENCH_")
}
# The unit and scale of a result relative to a baseline from the same run.
BASELINES: dict[str, tuple[str, int]] = {"raw SQLite commit p50": ("commits", 1), "nginx": ("% nginx", 100)}


def run(*command, cwd=HERE.parent, **options):
    done = subprocess.run(command, cwd=cwd, capture_output=True, **options)
    if done.returncode != 0:
        said = (done.stdout + done.stderr).decode(errors="replace")
        sys.exit(f"{' '.join(map(str, command))} failed:\n{said[-4000:]}")
    return done.stdout


def check_out(name):
    """The folder of a commit's benchmarks."""
    commit = run("git", "rev-parse", "--verify", "--short=12", name + "^{commit}").decode().strip()
    tree = HERE / ".build-compare" / commit
    if not tree.exists():
        draft = tree.with_suffix(".new")
        draft.mkdir(parents=True, exist_ok=True)
        run("tar", "-x", cwd=draft, input=run("git", "archive", commit))
        draft.rename(tree)
    return tree / "Benchmarks"


def sections(benchmarks: Path) -> list[str]:
    source = next(benchmarks.glob("Sources/*/Sections.swift"), None)
    if source is None:
        sys.exit("that commit has no benchmarks")
    return re.findall(r'\("([\w-]+)", ', source.read_text().partition("= [")[2].partition("]")[0])


def package_of(benchmarks: Path) -> Path:
    """Returns the package that builds the benchmarks. Up to release 0.3.0, they were a separate package."""
    return benchmarks if (benchmarks / "Package.swift").exists() else benchmarks.parent


def build(benchmarks: Path) -> Path:
    package = package_of(benchmarks)
    print(f"building {package} …", file=sys.stderr)
    run(HERE.parent / "Scripts/build-release", "bench", cwd=package)
    return package / ".build-dist/release"


def measure(program: Path, tree_program: Path, section: str, folder: Path) -> dict[str, float]:
    environment = os.environ | SETTINGS | {"BENCH_NODE_PROGRAM": str(program)}
    run(tree_program if section in WATCHING else program, section, cwd=folder, env=environment)
    return comparable_rows(json.loads((folder / "results/bench.json").read_text()))


def comparable_rows(results: list[dict[str, Any]]) -> dict[str, float]:
    """Returns times and rates by heading, name and unit. An indented row belongs to the heading above it.

    >>> list(comparable_rows([
    ...     {"name": "queries", "unit": "/s", "value": 30, "baseline": 120, "baselineName": "nginx"},
    ...     {"name": "actions", "unit": "/s", "value": 12, "limit": 120, "limitName": "nginx"},
    ...     {"name": "  CPU a step, all threads", "unit": "us", "value": 9},
    ...     {"name": "  CPU a step, journal", "unit": "us", "value": 2},
    ... ]).values())
    [30, 25.0, 12, 10.0, 9]
    """
    rows, heading = {}, ""
    for result in results:
        name, unit = result["name"], result["unit"]
        heading = heading if name.startswith(" ") else name
        # Commits divide processor time among threads differently, so only the total is comparable.
        if name.lstrip().startswith("CPU a step") and not name.endswith("all threads"):
            continue
        if unit in ("us", "ms", "s") or unit.endswith("/s"):
            value = rows[f"{heading}\t{name}\t{unit}"] = max(result["value"], 1e-9)
            # Up to release 0.4.0, the member for the baseline was named "limit".
            member: str = "limit" if "limit" in result else "baseline"
            if result.get(member + "Name") in BASELINES:
                unit, scale = BASELINES[result[member + "Name"]]
                rows[f"{heading}\t{name}\t{unit}"] = scale * value / result[member]
    return rows


def interval(ratios):
    """Where the true median lies with at least 90 % confidence, by the sign test.

    >>> interval([1, 2, 3, 4]), interval([5, 4, 3, 2, 1]), interval(range(1, 21))
    ((0, inf), (1, 5), (6, 15))
    """
    count, rank = len(ratios), 0
    while 20 * sum(math.comb(count, below) for below in range(rank + 1)) <= 2**count:
        rank += 1
    ordered = [0, *sorted(ratios), math.inf]
    return ordered[rank], ordered[-1 - rank]


def judge(values, unit):
    """The median of the time that the tree takes where the base takes 1, its interval, and a verdict.

    >>> judge([(100, 50)] * 5, "steps/s")
    (2.0, 2.0, 2.0, 'SLOWER')
    >>> judge([(100, 102)] * 5, "us")[3], judge([(100, 50)] * 4 + [(100, 103)], "us")[3]
    ('not slower', 'undecided')
    """
    ratios = [base / tree if unit.endswith(("/s", "% nginx")) else tree / base for base, tree in values]
    low, high = interval(ratios)
    verdict = "SLOWER" if low > TOLERANCE else "not slower" if high <= TOLERANCE else "undecided"
    return statistics.median(ratios), low, high, verdict


def report(pairs):
    """Prints a section, and returns its verdicts."""
    verdicts = []
    for row in pairs[0][1] | pairs[0][0]:
        _, name, unit = row.split("\t")
        values = [(base[row], tree[row]) for base, tree in pairs if row in base and row in tree]
        if not values:
            print(f"{name:58} only in the {'base' if row in pairs[0][0] else 'tree'}")
            continue
        base, tree = map(statistics.median, zip(*values))
        ratio, low, high, verdict = judge(values, unit)
        if name.endswith("C with TLS"):
            verdict = "control"
        print(f"{name:58} {base:10.2f} {tree:10.2f} {unit:9} {ratio:5.3f}  {low:4.2f} to {high:4.2f}"
              f" {len(values):5}  {verdict}", flush=True)
        verdicts.append(verdict)
    return verdicts


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--pairs", type=int, default=10, help="pairs of runs, with those kept from before")
    parser.add_argument("--programs", type=Path, help="a folder with a prebuilt bench of the working tree")
    parser.add_argument("--base-programs", type=Path, help="a folder with a prebuilt bench of the base")
    parser.add_argument("base", help="a commit")
    parser.add_argument("sections", nargs="*", help=f"names, or all; default: {' '.join(DEFAULT_SECTIONS)}")
    arguments = parser.parse_args()
    base = check_out(arguments.base)
    common = [name for name in sections(HERE) if name in sections(base)]
    selected = arguments.sections or [name for name in DEFAULT_SECTIONS if name in common]
    if selected == ["all"]:
        selected = common
    for name in set(selected) - set(common):
        parser.error(f"{name} is not a section of both commits; expected any of: {' '.join(common)}")
    if arguments.pairs < 5:
        parser.error("an interval needs at least 5 pairs")
    for prebuilt in filter(None, (arguments.programs, arguments.base_programs)):
        if not (prebuilt / "bench").is_file():
            parser.error(f"{prebuilt} does not contain the program bench")
    program = (arguments.programs or build(HERE)).resolve() / "bench"
    # Both get the same releases of their dependencies.
    if (resolved := package_of(HERE) / "Package.resolved").exists():
        shutil.copy(resolved, package_of(base))
    programs = [(arguments.base_programs or build(base)).resolve() / "bench", program]
    settings = sorted(SETTINGS.items())
    digest = hashlib.sha256(b"".join(map(Path.read_bytes, programs)) + repr(settings).encode())
    folder = HERE / "results" / f"compare-{digest.hexdigest()[:12]}"
    folder.mkdir(parents=True, exist_ok=True)
    print(f"{'':58} {'base':>10} {'tree':>10} {'':9} ratio  90 % interval pairs")
    verdicts = []
    for section in selected:
        file = folder / f"{section}.json"
        pairs = json.loads(file.read_text()) if file.exists() else []
        while len(pairs) < arguments.pairs:
            pair = [None, None]
            for side in (1, 0) if len(pairs) % 2 else (0, 1):
                pair[side] = measure(programs[side], program, section, folder)
            pairs.append(pair)
            file.write_text(json.dumps(pairs))
        verdicts += report(pairs)
    print(", ".join(f"{verdicts.count(word)} {word}" for word in ("not slower", "undecided", "SLOWER")))


if __name__ == "__main__":
    main()
