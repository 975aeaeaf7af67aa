//! This host's PostgreSQL as a pinned service, and an app that writes to it.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use harness::Cluster;
use harness::needs::Need;
use harness::process::{Process, run};

use super::{server, until, words};

pub(crate) const NEEDS: &[Need] = &[
    Need::File("/usr/lib/postgresql/15/bin/postgres"),
    Need::Program("psql"),
];

const SERVICE: &str = "service create -d --no-resolve-image --name db --stop-grace-period 60s --stop-signal SIGINT \
     --network host --constraint node.labels.volume.data==here \
     --mount type=bind,source=/usr,target=/usr,readonly \
     --mount type=bind,source=/usr/lib,target=/lib,readonly \
     --mount type=bind,source=/usr/lib64,target=/lib64,readonly \
     --mount type=bind,source=/etc/passwd,target=/etc/passwd,readonly \
     --mount type=volume,source=data,target=/data busybox:test sh -c";
/// Starts PostgreSQL, after `initdb` if the directory is empty. It runs as PID 1, so it ignores the lock file of an
/// earlier container.
pub(crate) const DATABASE: &str = "
set -e
export PATH=/usr/lib/postgresql/15/bin:/usr/bin:/bin LC_ALL=C
as='/usr/bin/setpriv --reuid=postgres --regid=65534 --clear-groups'
if [ ! -e /data/PG_VERSION ]; then
    chown postgres /data
    $as initdb -D /data -A trust --no-locale -E UTF8
    echo 'host all all all trust' >> /data/pg_hba.conf
fi
exec $as postgres -D /data -k '' -h '*' -c shared_buffers=64MB -c max_wal_size=128MB
";
/// Writes 50 rows a second to whichever host answers, and logs the time of each acknowledged row.
const APP: &str = r"
while :; do
    echo 'insert into rows default values returning at \watch 0.02' |
        stdbuf -oL psql -h $(cat $0/hosts) -U postgres -qAt >> $0/acknowledged
    sleep 0.1
done
";
/// Starts the restored backup in the directory `$0` without a network, checks it, and counts its rows.
const CHECK: &str = "
chmod 755 $0; cd $0/data; rm postmaster.pid
echo \"select (select count(*) from rows), (select count(*) from pgbench_accounts), \
    (select count(*) from verify_heapam('rows')), bt_index_check('rows_pkey', true), bt_index_check('pgbench_accounts_pkey')\" |
    setpriv --reuid=postgres --regid=65534 --clear-groups /usr/lib/postgresql/15/bin/postgres --single -F -c exit_on_error=on -D . postgres |
    sed -n 's/.*count = \"\\([0-9]*\\)\".*/\\1/p'
";

pub(crate) struct Postgres<'c> {
    cluster: &'c Cluster,
    /// The number of rows that pgbench has created.
    accounts: usize,
}

impl<'c> Postgres<'c> {
    /// Starts a database of 15 MB times `scale`.
    pub(crate) fn start(cluster: &'c Cluster, scale: usize) -> Result<Self> {
        let create = [words(SERVICE), vec![DATABASE]].concat();
        cluster.engine(server(cluster)?.name()).docker(&create)?;
        let this = Self {
            cluster,
            accounts: scale * 100_000,
        };
        this.sql("create extension amcheck; create table rows (id serial primary key, at numeric default extract(epoch from now()))")?;
        let fill = format!("-i -q -s {scale} -h {} -U postgres postgres", this.hosts()?);
        run(cluster.net().command("pgbench").args(words(&fill)))?;
        this.sql("checkpoint")?;
        Ok(this)
    }

    /// Returns the addresses of the running nodes, and writes them to the app's host list.
    fn hosts(&self) -> Result<String> {
        let running = self.cluster.nodes().iter().filter(|node| node.is_running());
        let hosts = running
            .map(|node| node.address().to_string())
            .collect::<Vec<_>>()
            .join(",");
        fs::write(self.cluster.folder().join("hosts"), &hosts)?;
        Ok(hosts)
    }

    /// Runs a statement, and repeats it until the database answers.
    pub(crate) fn sql(&self, text: &str) -> Result<String> {
        until(self.cluster, "the database answers", || {
            let mut psql = self.cluster.net().command("psql");
            run(psql.args(["-h", &self.hosts()?, "-U", "postgres", "-Atc", text]))
        })
    }

    /// Starts the app. `shell` is a command on the machine where the app is to run.
    pub(crate) fn app(&self, mut shell: std::process::Command) -> Result<Process> {
        shell
            .args(["-c", APP])
            .arg(self.cluster.folder())
            .env("PGCONNECT_TIMEOUT", "2");
        let app = Process::spawn("app", shell, &self.cluster.folder().join("app.log"))?;
        self.has_all().map(|_| app)
    }

    /// When each write was made, in Unix seconds.
    pub(crate) fn acknowledged(&self) -> Vec<f64> {
        let text = fs::read_to_string(self.cluster.folder().join("acknowledged"));
        text.unwrap_or_default()
            .lines()
            .filter_map(|line| line.parse().ok())
            .collect()
    }

    pub(crate) fn rows(&self) -> Result<usize> {
        Ok(self.sql("select count(*) from rows")?.trim().parse()?)
    }

    /// Waits until the app writes; fails if a row is missing. Returns how many were acknowledged.
    pub(crate) fn has_all(&self) -> Result<usize> {
        self.hosts()?;
        let before = self.acknowledged().len();
        let promised = until(self.cluster, "the app writes", || {
            let now = self.acknowledged().len();
            ensure!(now > before + 50);
            Ok(now)
        })?;
        // The rows are selected by their time, because the app keeps writing.
        let older = format!(
            "select count(*) from rows where at <= {}",
            self.acknowledged()[promised - 1] + 0.001
        );
        let there: usize = self.sql(&older)?.trim().parse()?;
        ensure!(there >= promised, "{} rows are lost", promised - there);
        Ok(promised)
    }

    /// Fails unless the restored backup in `folder` starts, is undamaged, and has at least `rows` of the app's rows.
    pub(crate) fn check_copy(&self, folder: &Path, rows: usize) -> Result<()> {
        let counts = run(self
            .cluster
            .net()
            .command("sh")
            .args(["-ec", CHECK])
            .arg(folder))?;
        let counts: Vec<usize> = counts.lines().map(str::parse).collect::<Result<_, _>>()?;
        let is_whole = matches!(counts[..], [found, accounts, 0] if found >= rows && accounts == self.accounts);
        ensure!(is_whole, "{counts:?}, with {rows} rows acknowledged");
        Ok(())
    }
}
