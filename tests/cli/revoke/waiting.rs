//! `revoke` waits until the grant has ended, and says what remains if it cannot.

use rustix::process::Signal;
use serde_json::json;

use super::{Site, assert_contains, final_json};
use crate::holding::expect_code;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_command_ends_when_the_holder_has_released_the_lock() {
    let site = Site::start().await;
    let token = site.take("jobs", "90m").await;
    let mut revoke = site.begin(&format!("jobs {token}"));
    revoke.wait_for("repeat the command with --now");
    assert_contains(&revoke.printed(), &["ops/ann to stop, for up to 1h "]);

    let renewed = site.run(&format!("renew jobs {token} -H ann")).await;
    assert_eq!(renewed.code, Some(3));
    renewed.assert_reports(&format!("fencepost release jobs {token} --holder "));
    let again = site.run("acquire jobs -H ann --take-over").await;
    assert_eq!(again.code, Some(3));
    again.assert_reports("(revocation pending, by ops)\n  A revoked grant cannot be taken over");
    assert!(!revoke.printed().contains("Revoked"));

    let released = site.run(&format!("release jobs {token} -H ann")).await;
    released.assert_reports("been revoked\n  The grant has ended, so the next holder can begin.");
    let expected = format!("Revoked the grant of jobs with token {token}. It has ended.");
    assert_contains(&expect_code(revoke, 0), &[&expected]);
}

#[tokio::test]
async fn a_dead_holder_keeps_the_lock_until_its_lease_ends() {
    let site = Site::start().await;
    let token = site.take("jobs", "5s").await;
    let run = site.run(&format!("revoke jobs {token}")).await;
    assert_eq!(run.code, Some(0), "{}", run.stderr);
    run.assert_reports("is pending");
    assert!(!run.stderr.contains("--now"), "{}", run.stderr);
    assert_eq!(site.json("inspect jobs").await["free"], true);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_signal_ends_only_the_wait_and_a_repetition_names_the_successor() {
    let site = Site::start().await;
    let token = site.take("jobs", "1h").await;
    let mut first = site.begin(&format!("jobs {token} -o json"));
    first.signal(Signal::INT);
    first.wait_for("The revocation stays");
    assert_eq!(final_json(first, 130)["outcome"], "interrupted");

    let second = site.begin(&format!("jobs {token}"));
    let ended = site.json(&format!("revoke jobs {token} --now")).await;
    let expected = json!({"outcome": "revoked", "resource": "jobs", "token": token, "already": false, "successor": null});
    assert_eq!(ended, expected);
    assert_contains(&expect_code(second, 0), &["was already pending"]);

    let next = site.take("jobs", "1h").await;
    for option in ["", " --now"] {
        let line = format!("revoke jobs {token}{option}");
        let held = format!("was already revoked.\njobs is now held by ops/ann, with token {next}.");
        assert_contains(&site.text(&line).await, &[&held]);
        let object = site.json(&line).await;
        assert_eq!(object["already"], true);
        assert_eq!(object["successor"]["token"], next);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_outage_ends_the_wait_only_after_the_lease() {
    let mut site = Site::start().await;
    let long = site.take("long", "1h").await;
    let short = site.take("short", "10s").await;
    let mut outlasting = site.begin(&format!("long {long} --timeout 3s"));
    let giving_up = site.begin(&format!("short {short} --timeout 3s -o json"));
    site.0.kill_all();
    outlasting.wait_for("does not answer. The revocation stays");
    assert_eq!(final_json(giving_up, 5)["outcome"], "pending");

    site.0.start_and_wait().await;
    site.run(&format!("release long {long} -H ann")).await;
    assert_contains(&expect_code(outlasting, 0), &["It has ended."]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_revocations_begin_together_and_the_wait_ignores_other_grants() {
    let site = Site::start().await;
    let mut tokens = Vec::new();
    for name in ["jobs/0", "jobs/1", "jobs/2", "other"] {
        tokens.push(site.take(name, "90m").await);
    }
    let first = site.begin("--prefix jobs/ --yes -o json");
    let listed = site.text("list").await;
    assert_eq!(listed.matches("revocation pending").count(), 3, "{listed}");
    first.signal(Signal::TERM);
    let object = final_json(first, 143);
    assert_eq!(object["outcome"], "interrupted");
    assert_eq!([&object["revoked"], &object["pending"]], [3, 3]);

    let mut second = site.begin("--caller ops --prefix jobs/ --yes");
    let release = async |n: usize| {
        site.run(&format!("release jobs/{n} {} -H ann", tokens[n]))
            .await
    };
    release(0).await;
    site.take("jobs/0", "1h").await;
    second.wait_for("Waiting for 2 of 3, for up to 1h ");
    release(1).await;
    release(2).await;
    let parts = ["Revoked 3 of 3 grants.\nNot included: 1 grant made after"];
    assert_contains(&expect_code(second, 0), &parts);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_advised_repetitions_leave_the_next_holder_alone() {
    let site = Site::start().await;
    site.take("jobs/dead", "1h").await;
    let live = site.take("jobs/live", "1h").await;
    let mut first = site.begin("--prefix jobs/ --yes");
    first.wait_for("repeat the command with --pending --now");
    site.run(&format!("release jobs/live {live} -H ann")).await;
    let next = site.take("jobs/live", "1h").await;
    first.signal(Signal::INT);
    assert_contains(
        &expect_code(first, 130),
        &["revoke --prefix jobs/ --yes --pending"],
    );

    let forced = site
        .text("revoke --prefix jobs/ --yes --pending --pending --now")
        .await;
    assert_contains(&forced, &["Revoked 1 of 1 grant."]);
    let left = site.json("list").await;
    assert_eq!(left["grants"].as_array().unwrap().len(), 1, "{left}");
    assert_eq!(left["grants"][0]["token"], next);
}

#[tokio::test]
async fn the_name_of_a_semaphore_leads_to_the_command_for_its_slot() {
    let site = Site::start().await;
    let token = site.take("pool/slots/0", "1h").await;
    assert_contains(&site.text("inspect pool").await, &[&token]);
    let refused = site.run(&format!("revoke pool {token}")).await;
    refused.assert_reports(&format!("fencepost revoke pool/slots/0 {token}"));
}
