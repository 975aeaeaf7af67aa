//! Writes rows to whichever PostgreSQL answers, and keeps track of the acknowledged ones.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context, Result, ensure};
use harness::Cluster;
use harness::process::{Process, run};

use crate::docker::volumes::until;

/// Writes 20 rows a second to the host `$1`. Like an application with migrations, it creates its table in an empty
/// database. A row's ID begins with the system identifier, which `initdb` chooses for each new data directory.
const WRITER: &str = r"
while :; do
    echo 'create table if not exists rows (id text primary key);
        insert into rows select concat(system_identifier, chr(47), gen_random_uuid()) from pg_control_system()
        returning id \watch 0.05' |
        stdbuf -oL psql -h $1 -U postgres -qAt -v ON_ERROR_STOP=1 >> $0
    sleep 0.2
done
";
/// Prints the rows of the data directory `$0`, from a temporary duplicate.
const READER: &str = r#"
duplicate=$(mktemp -d); trap 'rm -rf $duplicate' EXIT
cp -a $0/. $duplicate; cd $duplicate; rm -f postmaster.pid
echo 'select id from rows' |
    setpriv --reuid=postgres --regid=65534 --clear-groups /usr/lib/postgresql/15/bin/postgres --single -F -D . postgres |
    sed -n 's/.*id = "\([^"]*\)".*/\1/p'
"#;

pub(super) struct Rows<'c> {
    cluster: &'c Cluster,
    /// The system identifier of the first data directory.
    original: String,
    /// The rows of other data directories that [`Self::check`] has already returned.
    strays: BTreeSet<String>,
    _writers: Vec<Process>,
}

impl<'c> Rows<'c> {
    /// Starts one writer for each node, so that a task on a wrong node receives rows too.
    pub(super) fn start(cluster: &'c Cluster) -> Result<Self> {
        let writers = cluster.nodes().iter().map(|node| {
            let mut shell = cluster.net().command("sh");
            shell.args(["-c", WRITER]).env("PGCONNECT_TIMEOUT", "2");
            shell.arg(cluster.folder().join("acknowledged"));
            shell.arg(node.address().to_string());
            Process::spawn("writer", shell, &cluster.folder().join("writers.log"))
        });
        let mut rows = Self {
            cluster,
            original: String::new(),
            strays: BTreeSet::new(),
            _writers: writers.collect::<Result<_>>()?,
        };
        let first = until(cluster, "a row is acknowledged", || {
            rows.acknowledged().pop_first().context("there is none")
        })?;
        rows.original = first.split('/').take(1).collect();
        Ok(rows)
    }

    fn acknowledged(&self) -> BTreeSet<String> {
        let text = fs::read_to_string(self.cluster.folder().join("acknowledged"));
        let text = text.unwrap_or_default();
        let complete = text
            .split_inclusive('\n')
            .filter_map(|line| line.strip_suffix('\n'));
        complete
            .filter(|line| line.contains('/'))
            .map(str::to_owned)
            .collect()
    }

    /// Whether another data directory has acknowledged a row since the last [`Self::check`].
    pub(super) fn has_new_strays(&self) -> bool {
        let is_new = |row: &String| !row.starts_with(&self.original) && !self.strays.contains(row);
        self.acknowledged().iter().any(is_new)
    }

    pub(super) fn in_database(&self) -> Result<BTreeSet<String>> {
        let nodes = self.cluster.nodes().iter();
        let hosts: Vec<String> = nodes.map(|node| node.address().to_string()).collect();
        let rows = until(self.cluster, "the database answers", || {
            let mut psql = self.cluster.net().command("psql");
            psql.args(["-h", &hosts.join(","), "-U", "postgres"]);
            run(psql.args(["-Atc", "select id from rows"]))
        })?;
        Ok(rows.lines().map(str::to_owned).collect())
    }

    pub(super) fn in_directory(&self, node: &str, directory: &str) -> Result<BTreeSet<String>> {
        let mut shell = self.cluster.node(node).command("sh");
        let rows = run(shell.args(["-ec", READER, directory]))?;
        Ok(rows.lines().map(str::to_owned).collect())
    }

    /// Waits for new rows. Fails if the database runs on a new data directory, or on a stale one, which lacks rows
    /// of the original. Returns the rows that other directories have acknowledged since the last call.
    pub(super) fn check(&mut self) -> Result<BTreeSet<String>> {
        let before = self.acknowledged().len();
        let acknowledged = until(self.cluster, "rows are written", || {
            let now = self.acknowledged();
            ensure!(now.len() > before + 5);
            Ok(now)
        })?;
        let present = self.in_database()?;
        let is_original = |row: &String| row.starts_with(&self.original);
        ensure!(
            present.iter().all(is_original),
            "the database runs on a new data directory"
        );
        let missing = acknowledged.difference(&present).cloned();
        let (lost, strays): (BTreeSet<_>, BTreeSet<_>) = missing.partition(is_original);
        ensure!(
            lost.is_empty(),
            "the database runs on a stale data directory, which lacks {} rows",
            lost.len()
        );
        let new = strays.difference(&self.strays).cloned().collect();
        self.strays = strays;
        Ok(new)
    }
}
