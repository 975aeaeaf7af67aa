"""Measures the CPU time of a test."""

import os
from collections import defaultdict
from contextlib import suppress

TICKS = os.sysconf("SC_CLK_TCK")
# The beginnings of process names. The kind "other" also gets the processes that ended between two samples.
KINDS = {
    "swarmer": ("swarmer",),
    "engines": ("dockerd", "containerd"),
    "kernels": ("linux.uml",),
    "tests": ("integration",),
}


class CpuTime:
    """Samples a tree of processes. `getrusage` would miss every process that is killed with its PID namespace."""

    def __init__(self, root: int) -> None:
        self.root = root
        self.total = 0.0
        self.last_sum = 0.0
        self.processes: dict[tuple[int, str], float] = {}

    def sample(self) -> None:
        children = defaultdict(list)
        stats = {}
        for pid in map(int, filter(str.isdigit, os.listdir("/proc"))):
            with suppress(OSError, IndexError), open(f"/proc/{pid}/stat", "rb", buffering=0) as file:
                name, _, rest = file.read(512).partition(b"(")[2].rpartition(b")")
                fields = rest.split()
                children[int(fields[1])].append(pid)
                stats[pid] = (name, fields[11:15])
        waiting = [self.root] if self.root in stats else []
        new_sum = 0.0
        while waiting:
            pid = waiting.pop()
            waiting += children[pid]
            name, ticks = stats[pid]
            # The last two figures are those of the children that have ended.
            times = [int(count) / TICKS for count in ticks]
            self.processes[pid, os.fsdecode(name)] = sum(times[:2])
            new_sum += sum(times)
        self.total += max(0, new_sum - self.last_sum)
        self.last_sum = new_sum

    def by_kind(self) -> dict[str, float]:
        known = {
            kind: sum(seconds for (_, name), seconds in self.processes.items() if name.startswith(prefixes))
            for kind, prefixes in KINDS.items()
        }
        return known | {"other": max(0, self.total - sum(known.values()))}
