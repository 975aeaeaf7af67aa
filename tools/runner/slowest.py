#!/usr/bin/env python3
"""slowest.py DIRECTORY [COUNT]: prints the recorded tests that took the most CPU time, and the total of all tests."""

import sys
from pathlib import Path

import results
from cpu import KINDS
from results import Result

COLUMNS = [*KINDS, "other"]


def print_row(name: str, found: list[Result]) -> None:
    cpu = [sum(result.cpu.get(kind, 0) for result in found) for kind in COLUMNS]
    figures = [sum(result.seconds for result in found), sum(cpu), *cpu]
    print(*(f"{figure:8.0f}" for figure in figures), "", name)


def main(directory: str, count: str = "15") -> None:
    tests = [path.stem.replace(".", "::") for path in Path(directory).glob("*.json")]
    found = {test: results.load(Path(directory), test) for test in tests}
    print(*(f"{title:>8}" for title in ["duration", "CPU time", *COLUMNS]), " (seconds)")
    for test in sorted(tests, key=lambda test: -sum(found[test].cpu.values()))[: int(count)]:
        print_row(test, [found[test]])
    print_row(f"all {len(tests)} tests, whose logs are in {directory}", list(found.values()))


if __name__ == "__main__":
    main(*sys.argv[1:])
