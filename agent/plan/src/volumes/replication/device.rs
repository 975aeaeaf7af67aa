//! The state of a node's DRBD device, as `/proc/drbd` of version 8.4 shows it.

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Connection {
    /// The device neither makes nor accepts a connection.
    #[default]
    Off,
    Waiting,
    Resyncing,
    Connected,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Disk {
    /// The device is not set up, or its disk has failed.
    #[default]
    Missing,
    /// The peer is not connected, or the state is just changing.
    Unknown,
    /// The replica is blank, or in the middle of a resync.
    Inconsistent,
    Outdated,
    Consistent,
    UpToDate,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Device {
    pub is_primary: bool,
    pub connection: Connection,
    pub disk: Disk,
    pub peer_disk: Disk,
    /// The kernel holds all reads and writes, because the primary has lost its peer.
    pub is_frozen: bool,
    /// DRBD is comparing the checksums of the two replicas.
    pub is_verifying: bool,
    /// The progress of a running resync, in steps of 5 percent.
    pub resync: Option<u8>,
    pub is_mounted: bool,
    /// A random number that changes when the replica is attached and when a resync into it begins (F3).
    pub attachment: u64,
}

impl Disk {
    fn parse(word: &str) -> Self {
        match word {
            "Diskless" | "Failed" => Self::Missing,
            "Inconsistent" => Self::Inconsistent,
            "Outdated" => Self::Outdated,
            "Consistent" => Self::Consistent,
            "UpToDate" => Self::UpToDate,
            _ => Self::Unknown,
        }
    }

    pub fn is_consistent(self) -> bool {
        matches!(self, Self::Outdated | Self::Consistent | Self::UpToDate)
    }
}

impl Connection {
    fn parse(word: &str) -> Self {
        match word {
            "StandAlone" | "Unconfigured" => Self::Off,
            "Connected" | "VerifyS" | "VerifyT" => Self::Connected,
            _ if word.contains("Sync") || word.contains("BitMap") => Self::Resyncing,
            _ => Self::Waiting,
        }
    }
}

impl Device {
    /// Returns each device in the text of `/proc/drbd` with its minor number. The kernel does not list the last two
    /// fields.
    pub fn parse_all(text: &str) -> Vec<(u32, Self)> {
        let mut all: Vec<(u32, Self)> = Vec::new();
        for line in text.lines() {
            let header = line.split_once(": cs:");
            if let Some((Ok(minor), state)) =
                header.map(|(minor, state)| (minor.trim().parse(), state))
            {
                all.push((minor, Self::parse(state)));
            } else if let (Some((_, rest)), Some((_, device))) =
                (line.split_once("sync'ed:"), all.last_mut())
            {
                let percent = rest.split('.').next().unwrap_or_default().trim();
                device.resync = percent.parse().ok().map(|percent: u8| percent / 5 * 5);
            }
        }
        all
    }

    /// Whether the text is from DRBD 9, which imitates version 8.4 and names its own version as `core`.
    pub fn is_from_version_9(text: &str) -> bool {
        text.contains("core:")
    }

    /// One of the device's counters. `oos` is out of sync, and `dr` was read from the disk, both in kibibytes.
    pub fn counter(text: &str, minor: u32, name: &str) -> Option<u64> {
        let header = format!("{minor}: cs:");
        let counters = text
            .lines()
            .skip_while(|line| !line.trim_start().starts_with(&header))
            .nth(1)?;
        let mut words = counters.split_whitespace();
        words.find_map(|word| word.strip_prefix(name)?.strip_prefix(':')?.parse().ok())
    }

    fn parse(state: &str) -> Self {
        let words = || state.split_whitespace();
        let field = |name| words().find_map(|word| word.strip_prefix(name)?.split_once('/'));
        let (disk, peer_disk) = field("ds:").unwrap_or(("Diskless", ""));
        Self {
            is_primary: field("ro:").is_some_and(|(own, _)| own == "Primary"),
            connection: Connection::parse(words().next().unwrap_or_default()),
            is_verifying: state.starts_with("Verify"),
            disk: Disk::parse(disk),
            peer_disk: Disk::parse(peer_disk),
            is_frozen: words().last().is_some_and(|flags| flags.starts_with('s')),
            ..Self::default()
        }
    }

    pub fn has_peer(&self) -> bool {
        matches!(
            self.connection,
            Connection::Resyncing | Connection::Connected
        )
    }

    /// Whether a write is acknowledged only when the peer has it.
    pub fn has_current_peer(&self) -> bool {
        self.connection == Connection::Connected && self.peer_disk == Disk::UpToDate
    }
}
