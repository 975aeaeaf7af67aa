#!/usr/bin/env python3
"""record.py MINUTES PROGRAM --exact TEST ...: runs one test for nextest, and records its result.

The result and the test's log go into the directory that SWARMER_RESULTS names. A test that exceeds the time limit has
failed. A test that is interrupted gets no result, which is why this script keeps the time limit instead of nextest.
"""

import os
import signal
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

import results
from cpu import CpuTime
from results import Outcome, Result

INTERRUPTIONS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
SAMPLE_SECONDS = 3
# Not every build of Python has `os.pidfd_open`, so the end of a process is polled.
POLL_SECONDS = 0.1
# The time from SIGTERM to SIGKILL, in which a command can clean up.
GRACE_SECONDS = 30
# This prefix ends a command when its parent dies.
WITH_PARENT = ("setpriv", "--pdeathsig", "TERM", "--")


def raise_on_interruptions() -> None:
    for number in INTERRUPTIONS:
        # nohup ignores SIGHUP on purpose.
        if signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, signal.default_int_handler)


def wait(process: subprocess.Popen[bytes], deadline: float, cpu: CpuTime) -> bool:
    """Returns whether the process has ended in time. The last sample is taken before the process is reaped."""
    sampled = time.monotonic()
    while (now := time.monotonic()) < deadline:
        has_ended = os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT) is not None
        if has_ended or now - sampled >= SAMPLE_SECONDS:
            cpu.sample()
            sampled = now
        if has_ended:
            return True
        time.sleep(POLL_SECONDS)
    cpu.sample()
    return False


def run(directory: Path, test: str, command: Sequence[str], minutes: float, environment: Mapping[str, str]) -> Outcome:
    directory.mkdir(parents=True, exist_ok=True)
    # Whatever skips a check appends the reason to this file.
    skips = results.path_of(directory, test, ".skipped").absolute()
    skips.unlink(missing_ok=True)
    start = time.monotonic()
    with results.path_of(directory, test, ".log").open("wb") as log:
        process = subprocess.Popen(
            [*WITH_PARENT, *command],
            env={**environment, "SWARMER_SKIPPED": str(skips)},
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            # Linux shares the CPU equally between sessions (autogroups). Without that, a busy test would starve
            # another test's restic, which runs with `nice`.
            start_new_session=True,
        )
        cpu = CpuTime(process.pid)
        try:
            is_in_time = wait(process, start + 60 * minutes, cpu)
        finally:
            os.killpg(process.pid, signal.SIGTERM)
            wait(process, time.monotonic() + GRACE_SECONDS, cpu)
            os.killpg(process.pid, signal.SIGKILL)
        code = process.wait()
        if not is_in_time:
            log.write(f"\n{test} was stopped, because it took more than {minutes:g} minutes.\n".encode())
        elif -code in INTERRUPTIONS:
            raise KeyboardInterrupt
    outcome = Outcome.PASSED if is_in_time and code == 0 else Outcome.FAILED
    if outcome == Outcome.PASSED and skips.exists():
        outcome = Outcome.SKIPPED
    results.save(directory, test, Result(outcome, time.monotonic() - start, cpu.by_kind()))
    return outcome


def target_of(program: Path) -> Path:
    """Cargo's target directory, in which the directory of the program's profile is."""
    return next(parent for parent in program.parents if parent.name in ("debug", "release")).parent


def main() -> int:
    minutes, *command = sys.argv[1:]
    test = command[command.index("--exact") + 1]
    directory = Path(os.environ.get("SWARMER_RESULTS") or target_of(Path(command[0])) / "results/integration")
    raise_on_interruptions()
    try:
        code = int(run(directory, test, command, float(minutes), os.environ) != Outcome.PASSED)
    except KeyboardInterrupt:
        code = 130
    sys.stderr.buffer.write(results.path_of(directory, test, ".log").read_bytes())
    return code


if __name__ == "__main__":
    sys.exit(main())
