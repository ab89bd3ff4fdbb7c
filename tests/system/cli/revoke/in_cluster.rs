//! Revoking many grants at real nodes.

use std::{fs, process::Command};

use fencepost_proto::v1::{AcquireRequest, acquire_response::Outcome};
use fencepost_testing::{
    nodes::Cluster,
    running::{PATIENCE, Running},
    waiting::eventually,
};
use futures_util::{StreamExt, stream};

use super::{assert_contains, tally};
use crate::{Run, finish, shell};

/// A command with the endpoints and the certificate of the operator.
fn command(cluster: &Cluster, script: &str) -> Command {
    let mut command = cluster.as_client(shell(cluster, script).into_std());
    command
        .current_dir(cluster.layout.dir())
        .env("FENCEPOST_TIMEOUT", "50s");
    command
}

async fn run(cluster: &Cluster, script: &str) -> Run {
    finish(&mut command(cluster, script).into()).await
}

async fn succeed(cluster: &Cluster, script: &str) -> Run {
    let run = run(cluster, script).await;
    assert_eq!(run.code, Some(0), "{script}: {}", run.stderr);
    run
}

/// Returns `RESOURCE HOLDER` for each live grant.
async fn held(cluster: &Cluster) -> Vec<String> {
    let listed = succeed(cluster, "fencepost list -o json").await.json();
    let grants = listed["grants"].as_array().unwrap().iter();
    let text = |grant: &serde_json::Value, name: &str| grant[name].as_str().unwrap().to_owned();
    let line = |grant| format!("{} {}", text(grant, "resource"), text(grant, "holder"));
    grants.map(line).collect()
}

/// Starts `acquire --wait` with these arguments, and waits until `resource` has `queue` waiters.
async fn enqueue(cluster: &Cluster, resource: &str, args: &str, queue: u32) -> Running {
    let script = format!("exec fencepost acquire {resource} --ttl 1h --wait 1h {args}");
    let waiter = Running::start(&mut command(cluster, &script));
    eventually("the request waits", PATIENCE, async || {
        let response = cluster.client(1).inspect(resource).await.ok()?;
        (response.queue == queue).then_some(())
    })
    .await;
    waiter
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_prefix_selects_grants_on_several_pages() {
    let mut cluster = Cluster::new(1).await;
    cluster.start_and_wait().await;
    let client = cluster.client(1).with_deadline(PATIENCE);
    let acquire = async |resource: String| {
        let request = AcquireRequest {
            holder: resource.clone(),
            resource,
            ttl_ms: 3_600_000,
            ..AcquireRequest::default()
        };
        let outcome = client.acquire(request).await.unwrap().outcome;
        assert!(matches!(outcome, Some(Outcome::Granted(_))), "{outcome:?}");
    };
    let names = (0..1_200).map(|n| format!("jobs/{n:04}"));
    let names = names.chain(["jobs", "jobs2"].map(str::to_owned));
    stream::iter(names).for_each_concurrent(64, acquire).await;

    let script = "exec fencepost revoke --prefix jobs/ --yes --reason leaked";
    let mut waiting = Running::start(&mut command(&cluster, script));
    waiting.wait_for("The revocation of 1200 grants is pending.");
    // The wait must find the last pending grants on a later page.
    succeed(&cluster, "fencepost revoke --prefix jobs/00 --yes --now").await;
    waiting.wait_for("Waiting for 1100 of 1200");

    let script = "fencepost revoke --prefix jobs/ --yes --now";
    let run = succeed(&cluster, script).await;
    assert_contains(&run.stderr, &["Found 1100 grants for --prefix jobs/"]);
    assert_eq!(run.stdout, "Revoked 1100 of 1100 grants.\n");
    assert_eq!(waiting.end().code(), Some(0));
    assert_contains(&waiting.printed(), &["Revoked 1200 of 1200 grants."]);
    assert_eq!(held(&cluster).await, ["jobs jobs", "jobs2 jobs2"]);
    let history = succeed(&cluster, "fencepost history jobs/1199").await;
    assert_contains(&history.stdout, &["reason: leaked"]);
    let again = succeed(&cluster, &format!("{script} -o json")).await;
    assert_eq!(again.json()["outcome"], "no_match");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_caller_loses_only_its_own_grants() {
    const BILLING: &str = "--cert billing.pem --key billing-key.pem";
    let mut cluster = Cluster::new(1).await;
    cluster.use_tls();
    let file = cluster.layout.dir().join("access.toml");
    let callers = "billing = { certificates = ['billing.test'], hold = ['*'] }\n\
                   billing-2 = { certificates = ['other.test'], hold = ['*'] }\n";
    fs::write(&file, fs::read_to_string(&file).unwrap() + callers).unwrap();
    cluster.start_and_wait().await;
    let script = format!(
        "for name in billing other; do fencepost cert client $name.test --out $name; done
         for name in a/1 a/2 b/1; do fencepost acquire $name --ttl 1h {BILLING}; done
         fencepost acquire a/3 --take-over --ttl 1h --cert other.pem --key other-key.pem
         fencepost acquire a/4 --take-over --ttl 1h --holder billing/me"
    );
    succeed(&cluster, &script).await;
    let _own = enqueue(&cluster, "a/3", BILLING, 1).await;
    let _other = enqueue(&cluster, "a/3", "", 2).await;

    let script = format!("fencepost revoke --prefix a/ {BILLING}");
    let denied = run(&cluster, &format!("{script} --yes")).await;
    assert_eq!(denied.code, Some(3), "{}", denied.stderr);
    assert_contains(&denied.stderr, &["`billing` may not revoke locks"]);
    let shown = succeed(&cluster, &format!("{script} --dry-run")).await;
    let parts = ["billing (2), billing-2 (1), ops (1)", "2 waiters for these"];
    assert_contains(&shown.stdout, &parts);
    let typo = succeed(&cluster, "fencepost revoke --caller biling --yes").await;
    assert_contains(&typo.stdout, &["No grant matches", "billing (3)"]);

    let script = "fencepost revoke --caller billing --yes --now";
    let narrow = succeed(&cluster, &format!("{script} --prefix a/ -o json")).await;
    assert_eq!(tally(&narrow.json()), [2, 0, 0, 0]);
    let rest = succeed(&cluster, script).await;
    let parts = ["Revoked 1 of 1 grant.", "1 waiter of this caller"];
    assert_contains(&rest.stdout, &parts);
    let others = ["a/3 billing-2/operator", "a/4 ops/billing/me"];
    assert_eq!(held(&cluster).await, others);
}

/// Starts the command in a terminal, and waits for its question.
fn ask(cluster: &Cluster) -> Running {
    let script =
        "SHELL=/bin/sh exec script -qefc 'exec fencepost revoke --prefix jobs/ --now' /dev/null";
    let mut terminal = Running::start_typed(&mut command(cluster, script));
    terminal.wait_for("Found 4 grants");
    terminal
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_confirmed_grants_end_whatever_happens_before_the_answer() {
    let mut cluster = Cluster::start_three().await;
    let script = "for n in 1 2 3 4; do fencepost acquire jobs/$n --take-over --ttl 1h; done";
    succeed(&cluster, script).await;
    for (keys, code) in [("\n", 3), ("yes?\n", 3), ("\u{4}", 3), ("\u{3}", 130)] {
        let mut terminal = ask(&cluster);
        terminal.type_in(keys);
        assert_eq!(terminal.end().code(), Some(code), "{keys:?}");
    }

    let mut terminal = ask(&cluster);
    let mut waiter = enqueue(&cluster, "jobs/1", "--holder waiter --take-over", 1).await;
    let script =
        "fencepost revoke --now jobs/1 $(fencepost list jobs/1 | awk 'NR == 2 { print $2 }')
                  fencepost acquire jobs/0 --take-over --ttl 1h
                  fencepost acquire jobs/2 --take-over --ttl 1h";
    succeed(&cluster, script).await;
    assert_eq!(waiter.end().code(), Some(0));
    let leader = cluster.wait_for_leader().await;
    cluster.kill(leader);
    terminal.type_in("Y\n");
    assert_eq!(terminal.end().code(), Some(0));
    let parts = [
        "Revoke 4 grants? [y/N]",
        "Revoked 2 of 4 grants.",
        "2 had already ended.",
        "3 grants made after the listing began",
    ];
    assert_contains(&terminal.printed(), &parts);
    let newer = ["jobs/0 operator", "jobs/1 waiter", "jobs/2 operator"];
    assert_eq!(held(&cluster).await, newer);
}
