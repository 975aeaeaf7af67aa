//! Django and PostgreSQL from Debian's packages go through good and bad releases. Exit codes, `swarmer status` and
//! alerts must agree with what visitors get.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::alert_receivers::{Kind, Receiver};
use harness::needs::Need;
use harness::phases::Phases;
use harness::place::Place;
use harness::{process, speed, wait};
use serde_json::Value;

use super::visitor::{HOST, Visitor, all_get, browse_during, no_request_fails};
use crate::docker::proxy::entry;
use crate::docker::up::{Project, is_possible, push, start, until};

const NEEDS: &[Need] = &[
    Need::File("/usr/lib/postgresql/15/bin/postgres"),
    Need::File("/usr/lib/python3/dist-packages/django"),
    Need::File("/usr/lib/python3/dist-packages/gunicorn"),
    Need::File("/usr/lib/python3/dist-packages/psycopg2"),
];
const FILES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/soak/up/django/.");
/// `add PATH...` copies this machine's files into the image, with the libraries that they need.
const ADD: &str = r#"
add() {
    tar -ch --exclude='locale/*/*' --exclude=contrib --exclude='config-3*' --exclude=test "$@" | tar -x -C $root
    find -L "$@" -type f \( -name '*.so' -o -path '*/bin/*' \) | xargs ldd 2>/dev/null | grep -o '/[^ ]* (' |
        tr -d ' (' | sort -u | xargs cp -L --parents -t $root
}
cp /etc/ld.so.cache $root/etc
grep -E '^(root|nobody):' /etc/passwd >$root/etc/passwd
"#;
const DJANGO: &str = "
cd /usr/lib/python3/dist-packages
add /usr/bin/python3 /usr/lib/$(readlink /usr/bin/python3) /usr/share/zoneinfo \
    $(realpath asgiref django gunicorn pkg_resources psycopg2 pytz sqlparse)
";
const POSTGRES: &str = r#"
bin=/usr/lib/postgresql/15/bin
add $bin/postgres $bin/initdb $bin/pg_isready /usr/lib/postgresql/15/lib/plpgsql.so \
    /usr/lib/postgresql/15/lib/dict_snowball.so /usr/share/postgresql/15 /usr/share/zoneinfo/UTC
ln -s $bin/postgres $bin/initdb $bin/pg_isready $root/bin/
install -d -o 65534 -m 700 $root/data
cat >$root/start <<'END'
if [ ! -e /data/PG_VERSION ]; then
    echo "$POSTGRES_PASSWORD" >/tmp/password
    initdb -D /data -U postgres --pwfile /tmp/password -A scram-sha-256 --no-locale -E UTF8
    echo 'host all all all scram-sha-256' >>/data/pg_hba.conf
fi
exec postgres -D /data -k '' -h '*' -c jit=off
END
"#;
const POSTGRES_OPTIONS: &str =
    r#"-c 'CMD ["sh", "-e", "/start"]' -c 'USER nobody' -c 'STOPSIGNAL SIGINT'"#;
const ORDERS: &str = "orders [1, 2, 3, 4, 5]";
/// Longer than a problem must last before it is alerted.
const ALERT_DELAY: Duration = Duration::from_secs(40);

struct Site<'c> {
    project: Project<'c>,
    visitors: Vec<Visitor>,
    webhook: Receiver,
}

#[test]
#[ignore = "takes minutes: make soak"]
fn exit_codes_status_and_alerts_agree_with_a_django_site_s_visitors() -> Result<()> {
    if !is_possible(NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("a Django site with PostgreSQL");
    let cluster = start(0)?;
    let server = cluster.node("s1");
    let _proxy = entry(server)?;
    for (image, script, options) in [
        ("django:1", DJANGO, ""),
        ("postgres:15", POSTGRES, POSTGRES_OPTIONS),
    ] {
        let image = format!("registry.service.dev.test:5000/{image}");
        push(&cluster, &image, &format!("{ADD}{script}"), options)?;
    }
    let Place::Machine(machine) = server.place() else {
        anyhow::bail!("the server is not in a lab");
    };
    let origin = format!("https://{HOST}");
    let visitor = |name| Visitor::new(cluster.net(), name, server.address(), &origin);
    let site = Site {
        project: Project::new(&cluster, "shop")?,
        visitors: vec![visitor("ann")?, visitor("bob")?, visitor("eve")?],
        webhook: machine.inside(|| Receiver::start(Kind::Webhook))?,
    };
    process::run(site.project.program("cp").args(["-r", FILES, "."]))?;
    let add = format!("alert add ops {}", site.webhook.url());
    site.project.run(&add)?;

    site.good_releases(&phases)?;
    phases.phase("the application gets a wrong database password, and is rolled back");
    site.bad_password()?;
    phases.phase("a migration fails");
    site.failing_migration()?;
    phases.phase("a rollback to release 4");
    no_request_fails(&site.visitors, || {
        site.project.run("stack rollback shop 4 --yes")?;
        wait::sleep("an alert would arrive", ALERT_DELAY);
        Ok(())
    })?;
    site.works(4)?;
    site.project.run("status --check")?;
    ensure!(site.open_alerts().is_empty(), "{:?}", site.open_alerts());
    Ok(())
}

impl Site<'_> {
    fn good_releases(&self, phases: &Phases) -> Result<()> {
        let project = &self.project;
        project.write(".env", "WEB_PASSWORD=made-up")?;
        project.write("app/shop/migrations/__init__.py", "")?;
        for release in 1..=5 {
            phases.phase(&format!("release {release}"));
            if release == 1 {
                self.write_release(1, "create table orders (release int, column1 int)")?;
                project.run(&format!("up --host web={HOST} --ca cluster"))?;
            } else {
                self.write_release(
                    release,
                    &format!("alter table orders add column{release} int"),
                )?;
                no_request_fails(&self.visitors, || project.run("up"))?;
            }
            self.visitors[0].request("POST", "/")?;
            let orders = Vec::from_iter(1..=release);
            let page = format!("release {release}, orders {orders:?}");
            all_get(&self.visitors, &page)?;
            project.run("status --check")?;
        }
        let (took, unchanged) = wait::timed(|| project.prints("up", "nothing has changed"));
        unchanged?;
        speed::limit("an unchanged `up`", took, Duration::from_secs(3))?;
        let alerts = self.webhook.received();
        ensure!(alerts.is_empty(), "{alerts:?}");
        Ok(())
    }

    fn bad_password(&self) -> Result<()> {
        let project = &self.project;
        project.write(".env", "WEB_PASSWORD=mistyped")?;
        browse_during(&self.visitors, || {
            project.fails("up", "500")?;
            let answers = self.visitors[0].request("GET", "/")?;
            ensure!(answers.iter().all(|one| one.status == 500), "{answers:?}");
            self.wait_for_alert("the site's failure is alerted", || {
                let open = self.open_alerts();
                open.iter().any(|subject| subject.contains("shop_web"))
            })?;
            project.fails("status --check", "shop_web")
        })?;
        self.wait_for_alert("the deploy is alerted", || self.failed_deploys() == 1)?;

        project.run("stack rollback shop --yes")?;
        project.write(".env", "WEB_PASSWORD=made-up")?;
        no_request_fails(&self.visitors, || {
            self.wait_for_alert("the alert is resolved", || self.open_alerts().is_empty())
        })?;
        self.works(5)?;
        project.run("status --check").map(drop)
    }

    /// The deploy fails, but the old release keeps serving, so nothing may claim that the site is down.
    fn failing_migration(&self) -> Result<()> {
        self.write_release(6, "delete from orders; alter table missing add column6 int")?;
        no_request_fails(&self.visitors, || {
            self.project.fails("up", r#""missing" does not exist"#)?;
            self.wait_for_alert("the deploy is alerted", || self.failed_deploys() == 2)?;
            wait::sleep("another alert would arrive", ALERT_DELAY);
            Ok(())
        })?;
        self.works(5)?;
        self.project.run("status --check")?;
        ensure!(self.open_alerts().is_empty(), "{:?}", self.open_alerts());
        Ok(())
    }

    fn write_release(&self, release: usize, sql: &str) -> Result<()> {
        let previous = (release > 1).then(|| format!("('shop', 'release{}')", release - 1));
        let migration = format!(
            "from django.db import migrations
class Migration(migrations.Migration):
    dependencies = [{}]
    operations = [migrations.RunSQL('{sql}')]
",
            previous.unwrap_or_default()
        );
        let path = format!("app/shop/migrations/release{release}.py");
        self.project.write(&path, &migration)?;
        self.project.write("app/release", &release.to_string())
    }

    /// Fails unless visitors get this release, with all orders.
    fn works(&self, release: usize) -> Result<()> {
        all_get(&self.visitors, &format!("release {release}, {ORDERS}"))
    }

    fn messages(&self, status: &str) -> Vec<Value> {
        let all = self
            .webhook
            .received()
            .into_iter()
            .map(|message| message.json);
        all.filter(|message| message["status"] == status).collect()
    }

    fn failed_deploys(&self) -> usize {
        self.messages("event").len()
    }

    /// The titles of the alerts that have not been resolved.
    fn open_alerts(&self) -> Vec<String> {
        let mut open = self.messages("firing");
        let resolved = self.messages("resolved");
        open.retain(|message| {
            resolved
                .iter()
                .all(|it| it["incident"] != message["incident"])
        });
        open.iter()
            .map(|message| message["title"].to_string())
            .collect()
    }

    fn wait_for_alert(&self, fact: &str, is_true: impl Fn() -> bool) -> Result<()> {
        until(self.project.cluster, fact, || {
            let received = || format!("the webhook has received {:?}", self.webhook.received());
            is_true().then_some(()).with_context(received)
        })
    }
}
