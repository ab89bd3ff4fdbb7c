//! Follows docs/capacity.md and docs/reference/moving-a-prefix.md.

use std::time::{Duration, SystemTime};

use fencepost_testing::{
    databases,
    running::Running,
    scratch,
    waiting::{TIMEOUT, eventually},
};
use tempfile::TempDir;

use crate::{
    Run, finish,
    installed_cluster::{InstalledCluster, block},
    secured_node::secured_node,
};

const PAGE: &str = include_str!("../../../docs/capacity.md");
const MOVING: &str = include_str!("../../../docs/reference/moving-a-prefix.md");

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

/// The operator's machine, with the directories of two clusters and a guarded table.
struct Site {
    old: InstalledCluster,
    new: InstalledCluster,
    database: String,
    _home: TempDir,
}

impl Site {
    /// Includes step 1.
    async fn new() -> Self {
        let home = scratch::in_memory();
        let site = Self {
            old: InstalledCluster::start(home.path(), "prod").await,
            new: InstalledCluster::start(home.path(), "billing").await,
            database: databases::postgres().fresh("capacity").await,
            _home: home,
        };
        site.new.let_application_hold("['billing/']").await;
        site.output(GUARDED_TABLE).await;
        site
    }

    fn command(&self, script: &str) -> tokio::process::Command {
        let mut command = self.old.command(&format!("{FUNCTIONS}{script}"));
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
        let script = format!(
            ". {cluster}/app.env; fencepost acquire {resource} --take-over --ttl 1h --quiet"
        );
        self.output(&script).await
    }

    async fn assert_stale(&self, resource: &str, token: &str) {
        let late = self.run(&format!("write {resource} {token} -1")).await;
        late.assert_reports("stale fencing token");
    }

    /// Puts a cluster's tokens ahead of the clock, which could otherwise do the work of step 4.
    async fn advance_tokens(&self, cluster: &str, hours: u64) {
        let ahead = SystemTime::UNIX_EPOCH.elapsed().unwrap() + Duration::from_secs(hours * 3600);
        let ahead = ahead.as_micros();
        self.output(&format!(
            ". {cluster}/ops.env; fencepost raise-floor {ahead}"
        ))
        .await;
    }

    /// Step 3, with `--now`, so that the paused holders still trust their leases.
    async fn revoke_all(&self, cluster: &str) {
        let revoke = block(MOVING, "revoke.sh").replace("prod/", &format!("{cluster}/"));
        let revoke = revoke.replace("--yes", "--yes --now");
        let left = "fencepost list billing/ --output json | jq '.grants | length'";
        eventually("no lock of the prefix is left", TIMEOUT, async || {
            self.output(&revoke).await;
            (self.output(&format!(". {cluster}/ops.env; {left}")).await == "0").then_some(())
        })
        .await;
    }

    /// Takes two locks, whose holders are then paused. Only the first has written.
    async fn pause_holders(&self, cluster: &str) -> [(&'static str, String); 2] {
        let first = self.acquire(cluster, "billing/1").await;
        self.output(&format!("write billing/1 {first} 10")).await;
        let second = self.acquire(cluster, "billing/2").await;
        [("billing/1", first), ("billing/2", second)]
    }

    async fn assert_takes_over(&self, cluster: &str, paused: [(&str, String); 2], balance: u32) {
        for (resource, paused) in paused {
            let token = self.acquire(cluster, resource).await;
            self.output(&format!("write {resource} {token} {balance}"))
                .await;
            self.assert_stale(resource, &paused).await;
        }
        let balances = self.output("sql -c 'SELECT balance FROM accounts'").await;
        assert_eq!(balances, format!("{balance}\n{balance}"));
    }

    async fn assert_refuses_the_prefix(&self, cluster: &str) {
        let acquire = format!(". {cluster}/app.env; fencepost acquire billing/3");
        self.run(&acquire).await.assert_reports("may not");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_moved_prefix_keeps_its_marks_and_refuses_the_holders_of_the_old_cluster() {
    let site = Site::new().await;
    site.advance_tokens("prod", 1).await;
    let staying = site.acquire("prod", "search/1").await;
    let paused = site.pause_holders("prod").await;
    let marks = site.output("marks").await;
    assert_eq!(marks, format!("billing/1|prod|{}", paused[0].1));
    let wait =
        ". prod/app.env; exec fencepost acquire billing/1 --holder waiter --ttl 1h --wait 1h";
    let _waiter = Running::start(site.command(wait).as_std_mut());
    eventually("the waiter is in the queue", TIMEOUT, async || {
        let list = ". prod/ops.env; fencepost list --contended";
        site.output(list).await.contains("billing/1").then_some(())
    })
    .await;

    site.old.let_application_hold("['search/']").await;
    site.assert_refuses_the_prefix("prod").await;
    site.revoke_all("prod").await;

    let too_early = site.acquire("billing", "billing/1").await;
    site.assert_stale("billing/1", &too_early).await;
    site.output(block(MOVING, "continue-tokens.sh")).await;
    assert_eq!(site.output("marks").await, marks);

    site.assert_takes_over("billing", paused, 20).await;
    let renewal = format!(". prod/app.env; fencepost renew search/1 {staying}");
    site.output(&renewal).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_prefix_that_has_moved_back_refuses_the_holders_of_the_new_cluster() {
    let site = Site::new().await;
    site.acquire("prod", "search/1").await;
    site.old.let_application_hold("['search/']").await;
    site.output(block(MOVING, "continue-tokens.sh")).await;
    site.advance_tokens("billing", 1).await;
    let paused = site.pause_holders("billing").await;

    site.new.let_application_hold("[]").await;
    site.assert_refuses_the_prefix("billing").await;
    site.revoke_all("billing").await;
    site.output(block(MOVING, "move-back.sh")).await;
    site.old.let_application_hold("['*']").await;
    site.assert_takes_over("prod", paused, 30).await;
}

/// Starts a cluster whose application has only the right that the page names.
async fn cluster_to_measure(home: &TempDir) -> InstalledCluster {
    let cluster = InstalledCluster::start(home.path(), "prod").await;
    cluster.let_application_hold("['bench/']").await;
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_commands_of_the_page_measure_a_cluster() {
    let home = scratch::in_memory();
    let cluster = cluster_to_measure(&home).await;
    // Without optimization, the default number of connections and leases takes a minute on a busy machine.
    let shorten = r#"fencepost() {
        case $2 in keep-alive) set -- "$@" --streams 4 ;; handover) set -- "$@" --clients 8 ;; esac
        command fencepost "$@" --warm-up 0s --duration 2s --output json
    }"#;
    let script = format!("{shorten}\n{}", block(PAGE, "measure.sh"));
    let reports = cluster.output(&script).await;
    assert_eq!(reports.lines().count(), 3, "{reports}");
    for line in reports.lines() {
        let report: serde_json::Value = serde_json::from_str(line).unwrap();
        assert!(report["per_second"].as_f64() > Some(0.0), "{report}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_scenario_of_bench_needs_only_the_right_that_the_page_names() {
    let home = scratch::in_memory();
    let cluster = cluster_to_measure(&home).await;
    let calls = "--concurrency 2 --duration 1s --warm-up 0s";
    let scenarios = [
        ("acquire-release", calls),
        ("acquire", calls),
        ("renew", calls),
        ("inspect", calls),
        ("handover", "--clients 4 --duration 1s --warm-up 0s"),
        ("slots", "--slots 2 --waiters 2 --duration 1s"),
        (
            "keep-alive",
            "--streams 1 --per-message 5 --duration 1s --warm-up 0s",
        ),
        (
            "hold",
            "--prefix bench/x --leases 10 --streams 2 --duration 2s --beside 1s --concurrency 1",
        ),
        (
            "expire",
            "--prefix bench/x --leases 10 --streams 1 --ttl 1s --renewers 1 --acquirers 1",
        ),
        (
            "churn",
            "--prefix bench/x --cycles 4 --watches 2 --waits 2 --rounds 1 --streams 1 --metrics node-1.example.org:7300",
        ),
    ];
    let list = "fencepost bench --help | sed -n '/^Scenarios:/,/^$/p' | grep -oP '^  \\K[a-z-]+' | grep -vx help";
    let listed = cluster.output(list).await;
    assert_eq!(listed, scenarios.map(|(name, _)| name).join("\n"));
    for (name, options) in scenarios {
        // The next scenario must not meet the leases that this one leaves.
        let bench = format!("fencepost bench {name} {options} --output json");
        let revoke = "fencepost revoke --prefix bench/ --yes --now >&2";
        let script = format!(". prod/app.env; {bench}; . prod/ops.env; {revoke}");
        let report: serde_json::Value = cluster.output(&script).await.parse().unwrap();
        assert_eq!(report["operation"], name);
        assert_eq!(report["failed"].as_u64().unwrap_or(0), 0, "{report}");
    }
    let (of_another_ca, _) = secured_node().await;
    let address = of_another_ca.layout.http_address(1);
    let foreign = format!(". prod/app.env; fencepost bench --metrics {address}");
    let refused = cluster.run(&foreign).await;
    refused.assert_reports("invalid peer certificate");
    for node in 1..=3 {
        let log = std::fs::read_to_string(cluster.machine(node).join("log")).unwrap();
        assert!(!log.contains("refused a call"), "{log}");
    }
}
