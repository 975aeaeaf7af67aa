#!/usr/bin/env python3
"""slowest.py DIRECTORY [COUNT]: prints the recorded tests that took the most CPU time, and the total of all tests.

The errors of the failed tests follow, because they are hard to find among the agents' logs.
"""

import re
import sys
from itertools import takewhile
from pathlib import Path

import results
from cpu import KINDS
from results import Outcome, Result

COLUMNS = [*KINDS, "other"]
ERROR_LINES = 6
# CI keeps only the end of the output, so a long error must not displace the others.
ERROR_WIDTH = 200


def print_row(name: str, found: list[Result]) -> None:
    cpu = [sum(result.cpu.get(kind, 0) for result in found) for kind in COLUMNS]
    figures = [sum(result.seconds for result in found), sum(cpu), *cpu]
    print(*(f"{figure:8.0f}" for figure in figures), "", name)


def error_in(log: str) -> list[str]:
    """The first paragraph of a test's last error or panic, or else the end of its log."""
    lines = log.rstrip().splitlines()
    starts = [number for number, line in enumerate(lines) if re.match("Error: |thread .* panicked", line)]
    error = list(takewhile(str.strip, lines[starts[-1] :]))[:ERROR_LINES] if starts else lines[-ERROR_LINES:]
    return [shorten(line) for line in error]


def shorten(line: str) -> str:
    half = ERROR_WIDTH // 2
    return line if len(line) <= ERROR_WIDTH else f"{line[:half]} ... {line[-half:]}"


def main(directory: str, count: str = "15") -> None:
    tests = [path.stem.replace(".", "::") for path in Path(directory).glob("*.json")]
    found = {test: results.load(Path(directory), test) for test in tests}
    print(*(f"{title:>8}" for title in ["duration", "CPU time", *COLUMNS]), " (seconds)")
    for test in sorted(tests, key=lambda test: -sum(found[test].cpu.values()))[: int(count)]:
        print_row(test, [found[test]])
    print_row(f"all {len(tests)} tests, whose logs are in {directory}", list(found.values()))
    for test in sorted(tests):
        if found[test].outcome == Outcome.FAILED:
            log = results.path_of(Path(directory), test, ".log").read_text(errors="replace")
            print(f"{test} failed after {found[test].seconds:.0f} s:", *error_in(log), sep="\n    ")


if __name__ == "__main__":
    main(*sys.argv[1:])
