//! Reads the texts in which Linux reports the usage of the machine and of a container's control group.

/// The first number after `name`, in a text such as `/proc/meminfo` or `memory.stat`.
#[must_use]
pub fn field(text: &str, name: &str) -> Option<u64> {
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix([' ', ':']))?;
    line.split_whitespace().next()?.parse().ok()
}

/// The ticks that all cores have been busy, and all their ticks, from `/proc/stat`. A core that waits for a disk is idle.
#[must_use]
pub fn cpu_ticks(stat: &str) -> Option<(u64, u64)> {
    let numbers = stat.lines().next()?.split_whitespace().skip(1);
    // The two fields for guests are included in the first two.
    let ticks: Vec<u64> = numbers
        .take(8)
        .map_while(|word| word.parse().ok())
        .collect();
    let total: u64 = ticks.iter().sum();
    Some((total - ticks.get(3)? - ticks.get(4)?, total))
}

/// The ID of the container whose control group has this name, with either of Docker's cgroup drivers.
#[must_use]
pub fn container_of(group: &str) -> Option<&str> {
    let id = group
        .trim_start_matches("docker-")
        .trim_end_matches(".scope");
    (id.len() == 64 && id.bytes().all(|byte| byte.is_ascii_hexdigit())).then_some(id)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cgroups {
    V1,
    V2,
}

impl Cgroups {
    /// The CPU time that a group has used, in microseconds. `read` gets a hierarchy's directory, and a file's name.
    pub fn cpu(self, read: impl Fn(&str, &str) -> Option<String>) -> Option<u64> {
        match self {
            Self::V1 => Some(
                read("cpuacct", "cpuacct.usage")?
                    .trim()
                    .parse::<u64>()
                    .ok()?
                    / 1000,
            ),
            Self::V2 => field(&read("", "cpu.stat")?, "usage_usec"),
        }
    }

    /// The memory that `docker stats` shows, which leaves out the inactive page cache.
    pub fn memory(self, read: impl Fn(&str, &str) -> Option<String>) -> Option<u64> {
        let (hierarchy, file, cache) = match self {
            Self::V1 => ("memory", "memory.usage_in_bytes", "total_inactive_file"),
            Self::V2 => ("", "memory.current", "inactive_file"),
        };
        let used: u64 = read(hierarchy, file)?.trim().parse().ok()?;
        Some(
            used.checked_sub(field(&read(hierarchy, "memory.stat")?, cache)?)
                .unwrap_or(used),
        )
    }
}
