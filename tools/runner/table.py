"""The table with which `make release-check` and `make soak` end."""

from collections import Counter
from pathlib import Path

import results
from parts import Part
from results import Outcome


def print_table(title: str, directory: Path, tests: dict[Part, list[str]]) -> bool:
    """Returns whether every test has passed."""
    print(f"\n{title}\n\n{'part':16} stage", *(f"{outcome:>8}" for outcome in Outcome), " minutes  result")
    total: Counter[Outcome] = Counter()
    problems = []
    for part, names in tests.items():
        own = directory / str(part.variant)
        found = {name: results.load(own, name) for name in names}
        counts = Counter(result.outcome for result in found.values())
        total += counts
        minutes = sum(result.seconds for result in found.values()) / 60
        figures = (f"{counts[outcome]:8}" for outcome in Outcome)
        print(f"{part.name:16} {part.stage:5}", *figures, f"{minutes:8.1f} ", verdict(counts))
        for name, result in found.items():
            if result.outcome in (Outcome.FAILED, Outcome.SKIPPED):
                problems.append(f"{result.outcome}: {name} ({part.name})\n    {results.path_of(own, name, '.log')}")
    print(f"{'total':22}", *(f"{total[outcome]:8}" for outcome in Outcome), " " * 9, verdict(total))
    print("", *problems, sep="\n")
    return set(total) == {Outcome.PASSED}


def verdict(counts: Counter[Outcome]) -> str:
    if counts[Outcome.FAILED]:
        return "FAILED"
    return "passed" if set(counts) == {Outcome.PASSED} else "INCOMPLETE"
