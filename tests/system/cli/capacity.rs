//! Follows docs/capacity.md.

use std::{
    fs,
    os::unix::fs::symlink,
    time::{Duration, SystemTime},
};

use fencepost_testing::{
    databases,
    markdown::blocks_in,
    nodes::Cluster,
    running::Running,
    scratch,
    waiting::{TIMEOUT, eventually},
};
use tempfile::TempDir;

use crate::{Run, finish, shell};

const PAGE: &str = include_str!("../../../docs/capacity.md");

const OPERATOR: &str = "ops = { certificates = ['ops.test'], operate = true }";

/// `write RESOURCE TOKEN BALANCE` runs a fenced transaction, and `marks` prints all marks.
const FUNCTIONS: &str = r#"
sql() { psql -qAtX -v ON_ERROR_STOP=1 "$DB" "$@"; }
write() { sql -c "SELECT fencepost_fence('$1', 'prod', $2); UPDATE accounts SET balance = $3 WHERE 'billing/' || id = '$1'"; }
marks() { sql -c 'SELECT * FROM fencing_marks ORDER BY resource'; }
"#;

const GUARDED_TABLE: &str = "
sql -c 'CREATE TABLE accounts (id int PRIMARY KEY, balance int); INSERT INTO accounts VALUES (1, 0), (2, 0)'
guard='fencepost guard sql --dialect postgres --guard-table fencing_marks'
$guard | sql
$guard --require-fence accounts --resource 'billing/{id}' | sql
";

fn block(name: &str) -> &'static str {
    let [script] = blocks_in(PAGE, &format!("sh {name}")).try_into().unwrap();
    script
}

/// The operator's machine, with the directories of two clusters and a guarded table.
struct Site {
    directory: TempDir,
    database: String,
    old: Cluster,
    _new: Cluster,
}

impl Site {
    async fn new() -> Self {
        let directory = scratch::in_memory();
        let (old, new) = (cluster("['*']").await, cluster("['billing/']").await);
        symlink(old.layout.dir(), directory.path().join("prod")).unwrap();
        symlink(new.layout.dir(), directory.path().join("billing")).unwrap();
        let site = Self {
            directory,
            database: databases::postgres().fresh("capacity").await,
            old,
            _new: new,
        };
        site.output(GUARDED_TABLE).await;
        site
    }

    fn command(&self, script: &str) -> tokio::process::Command {
        let mut command = shell(&self.old, &format!("{FUNCTIONS}{script}"));
        command.current_dir(self.directory.path());
        command.env("DB", &self.database);
        command
    }

    async fn run(&self, script: &str) -> Run {
        finish(&mut self.command(script)).await
    }

    async fn output(&self, script: &str) -> String {
        let run = self.run(script).await;
        assert_eq!(run.code, Some(0), "{script}: {}", run.stderr);
        run.stdout.trim().to_owned()
    }

    /// Returns the token.
    async fn acquire(&self, cluster: &str, resource: &str) -> String {
        let script = format!(". {cluster}/app.env; fencepost acquire {resource} --ttl 1h --quiet");
        self.output(&script).await
    }

    async fn assert_stale(&self, resource: &str, token: &str) {
        let late = self.run(&format!("write {resource} {token} -1")).await;
        late.assert_reports("stale fencing token");
    }
}

/// Starts a cluster of the issuer `prod`, with the two files of variables that `cluster init` would write.
async fn cluster(hold: &str) -> Cluster {
    let mut cluster = Cluster::new(1).await;
    cluster.use_tls();
    cluster.set_flag("issuer", "prod");
    let directory = cluster.layout.dir().to_owned();
    let mut create = shell(&cluster, "fencepost cert client app.test --out app");
    assert_eq!(finish(create.current_dir(&directory)).await.code, Some(0));
    for caller in ["ops", "app"] {
        let (endpoints, path) = (cluster.endpoints(), directory.display());
        let variables = format!(
            "export FENCEPOST_ENDPOINTS={endpoints} FENCEPOST_CA={path}/ca.pem \
             FENCEPOST_CERT={path}/{caller}.pem FENCEPOST_KEY={path}/{caller}-key.pem"
        );
        fs::write(directory.join(format!("{caller}.env")), variables).unwrap();
    }
    let_application_hold(&cluster, hold);
    cluster.start_and_wait().await;
    cluster
}

fn let_application_hold(cluster: &Cluster, hold: &str) {
    let access = format!("{OPERATOR}\napp = {{ certificates = ['app.test'], hold = {hold} }}\n");
    fs::write(cluster.layout.dir().join("access.toml"), access).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_moved_prefix_keeps_its_marks_and_refuses_the_holders_of_the_old_cluster() {
    let site = Site::new().await;
    // Otherwise the clock alone would give the new cluster the higher tokens.
    let ahead = SystemTime::UNIX_EPOCH.elapsed().unwrap() + Duration::from_secs(3600);
    let ahead = ahead.as_micros();
    site.output(&format!(". prod/ops.env; fencepost raise-floor {ahead}"))
        .await;
    let staying = site.acquire("prod", "search/1").await;
    // Two holders are paused from here on. The resource of the second one has no mark yet.
    let first = site.acquire("prod", "billing/1").await;
    let second = site.acquire("prod", "billing/2").await;
    site.output(&format!("write billing/1 {first} 10")).await;
    let marks = site.output("marks").await;
    assert_eq!(marks, format!("billing/1|prod|{first}"));
    let wait =
        ". prod/app.env; exec fencepost acquire billing/1 --holder waiter --ttl 1h --wait 1h";
    let _waiter = Running::start(site.command(wait).as_std_mut());
    eventually("the waiter is in the queue", TIMEOUT, async || {
        let list = ". prod/ops.env; fencepost list --contended";
        site.output(list).await.contains("billing/1").then_some(())
    })
    .await;

    let_application_hold(&site.old, "['search/']");
    eventually("the old cluster refuses the prefix", TIMEOUT, async || {
        let run = site
            .run(". prod/app.env; fencepost acquire billing/3")
            .await;
        run.stderr.contains("may not").then_some(())
    })
    .await;
    eventually("no lock of the prefix is left", TIMEOUT, async || {
        site.output(block("revoke.sh")).await;
        let left = "fencepost list billing/ --output json | jq '.grants | length'";
        (site.output(&format!(". prod/ops.env; {left}")).await == "0").then_some(())
    })
    .await;

    let too_early = site.acquire("billing", "billing/1").await;
    site.assert_stale("billing/1", &too_early).await;
    site.output(block("continue-tokens.sh")).await;
    assert_eq!(site.output("marks").await, marks);

    for (resource, paused) in [("billing/1", first), ("billing/2", second)] {
        let token = site.acquire("billing", resource).await;
        site.output(&format!("write {resource} {token} 20")).await;
        site.assert_stale(resource, &paused).await;
    }
    let balances = site.output("sql -c 'SELECT balance FROM accounts'").await;
    assert_eq!(balances, "20\n20");
    let renewal = format!(". prod/app.env; fencepost renew search/1 {staying}");
    site.output(&renewal).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_commands_of_the_page_measure_a_cluster() {
    let cluster = Cluster::start_patient().await;
    let shorten =
        "fencepost() { command fencepost \"$@\" --warm-up 0s --duration 1s --output json; }";
    let script = format!("{shorten}\n{}", block("measure.sh"));
    let run = finish(&mut shell(&cluster, &script)).await;
    assert_eq!(run.code, Some(0), "{}", run.stderr);
    assert_eq!(run.stdout.lines().count(), 3, "{}", run.stdout);
    for line in run.stdout.lines() {
        let report: serde_json::Value = serde_json::from_str(line).unwrap();
        assert!(report["per_second"].as_f64() > Some(0.0), "{report}");
    }
}
