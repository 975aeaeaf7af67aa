"""The results of tests. Each test has a JSON file and a log in a directory, so that an interruption loses no result."""

import json
import os
from dataclasses import asdict, dataclass
from enum import StrEnum
from pathlib import Path


class Outcome(StrEnum):
    PASSED = "passed"
    FAILED = "failed"
    SKIPPED = "skipped"
    NOT_RUN = "not run"


@dataclass(frozen=True)
class Result:
    outcome: Outcome
    seconds: float
    # CPU seconds by the kind of program.
    cpu: dict[str, float]


def path_of(directory: Path, test: str, suffix: str) -> Path:
    # GitHub's artifacts cannot have a colon in a file name.
    return directory / (test.replace("::", ".") + suffix)


def save(directory: Path, test: str, result: Result) -> None:
    unfinished = path_of(directory, test, ".new")
    with unfinished.open("w") as file:
        json.dump(asdict(result), file)
        file.flush()
        os.fsync(file)
    unfinished.replace(path_of(directory, test, ".json"))


def load(directory: Path, test: str) -> Result:
    path = path_of(directory, test, ".json")
    try:
        fields = json.loads(path.read_bytes())
        return Result(Outcome(fields["outcome"]), float(fields["seconds"]), dict(fields["cpu"]))
    except FileNotFoundError:
        return Result(Outcome.NOT_RUN, 0, {})
    except (ValueError, KeyError, TypeError) as error:
        raise SystemExit(f"The result {path} is damaged ({error}). Delete it to run its test again.") from error
