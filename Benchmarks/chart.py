#!/usr/bin/env python3
"""Draws the performance page's chart from the results that the page records for `make bench-peers`."""
from dataclasses import dataclass
from html import escape
from pathlib import Path

PAGE: Path = Path(__file__).resolve().parents[1] / "docs/reference/performance.md"
LABEL_WIDTH: int = 290
PANEL_WIDTH: int = 300
LONGEST_BAR: int = 230
HEADER_HEIGHT: int = 66
ROW_HEIGHT: int = 28


@dataclass(frozen=True)
class Workload:
    title: str
    steps_per_second: dict[str, int]


def read_workloads(page: str) -> list[Workload]:
    """Returns the two throughput columns of the table that compares the systems."""
    table = page[page.index("| System |"):].split("\n\n")[0]
    header, _, *rows = [line.strip("| ").split(" | ") for line in table.splitlines()]
    workloads: list[Workload] = []
    for column in (1, 2):
        results = {row[0].replace("`", ""): int(row[column].split()[0].replace(",", "")) for row in rows}
        workloads.append(Workload(header[column], results))
    return workloads


def label(text: str, x: int, y: int, weight: str = "normal") -> str:
    return f'<text x="{x}" y="{y}" font-weight="{weight}">{escape(text)}</text>'


def draw_panel(workload: Workload, left: int) -> list[str]:
    """Returns one bar for each system, on a linear scale that starts at zero."""
    highest = max(workload.steps_per_second.values())
    elements = [label(workload.title, left, HEADER_HEIGHT - 12)]
    for row, (system, rate) in enumerate(workload.steps_per_second.items()):
        top = HEADER_HEIGHT + row * ROW_HEIGHT
        width = max(1, round(LONGEST_BAR * rate / highest))
        color = "#1659b3" if system.startswith("Apus") else "#8b949e"
        elements.append(f'<rect x="{left}" y="{top}" width="{width}" height="18" fill="{color}"/>')
        elements.append(label(f"{rate:,}", left + width + 6, top + 14))
    return elements


def draw_chart(workloads: list[Workload]) -> str:
    systems = list(workloads[0].steps_per_second)
    width = LABEL_WIDTH + len(workloads) * PANEL_WIDTH
    height = HEADER_HEIGHT + len(systems) * ROW_HEIGHT
    elements = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}"',
        f'  viewBox="0 0 {width} {height}" font-family="sans-serif" font-size="13">',
        '<rect width="100%" height="100%" fill="white"/>',
        label("Empty steps per second on two cores, without replication", 12, 24, weight="bold"),
    ]
    for row, system in enumerate(systems):
        elements.append(label(system, 12, HEADER_HEIGHT + row * ROW_HEIGHT + 14))
    for index, workload in enumerate(workloads):
        elements += draw_panel(workload, LABEL_WIDTH + index * PANEL_WIDTH)
    return "\n".join(elements) + "\n</svg>\n"


if __name__ == "__main__":
    PAGE.with_suffix(".svg").write_text(draw_chart(read_workloads(PAGE.read_text())))
