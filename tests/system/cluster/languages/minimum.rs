//! The minimum hold stays after a success, and ends with any error, so that the retry of a job finds its lock free.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::{
    commands::{LONG, NO_WAIT, assert_invalid, unique},
    driver::Driver,
    fixture::{Backend, Fixture},
    language::{Language, RUST},
    scheduled::{HOUR_MS, SECOND_MS, hold, request},
};

/// The commands whose hold can have a minimum.
const KINDS: [&str; 5] = ["hold", "hold_slot", "hold_all", "hold_exclusive", "resume"];
const KEEP: &str = "keep_after_failure";
const MARK: &str = "release_on_mark_failed";

/// The last step closes the client.
pub(super) async fn without_a_network(fixture: &Fixture<impl Backend>, language: Language) {
    bad_options_name_their_field(&fixture.driver).await;
    for op in KINDS {
        for options in [&[][..], &[KEEP], &[MARK]] {
            only_a_failure_frees_the_lock(fixture, op, options).await;
            a_cancellation_is_a_failure(fixture, language, op, options).await;
        }
        if language.has_handle(op) {
            a_handle_needs_an_option(fixture, op).await;
            only_a_failure_frees_the_lock(fixture, op, &["handle", KEEP]).await;
            only_a_failure_frees_the_lock(fixture, op, &["handle", MARK]).await;
        }
    }
    a_loss_is_a_failure(fixture, &[]).await;
    a_loss_is_a_failure(fixture, &[KEEP]).await;
    if language.has_handle("hold_all") {
        a_loss_is_a_failure(fixture, &["handle", MARK]).await;
    }
    tokio::join!(
        a_noticed_loss_is_a_failure(fixture),
        the_next_period_finds_the_lock_free(fixture)
    );
    a_job_that_did_not_start_keeps_nothing(fixture).await;
    closing_is_a_failure(fixture).await;
}

/// The fields of a hold with a minimum of an hour, in which each of `options` is true.
fn with_minimum(options: &[&str]) -> Value {
    let mut fields = json!({"at_least_ms": HOUR_MS});
    for option in options {
        fields[option] = true.into();
    }
    fields
}

/// Adds a new ticket to the fields of a `resume`, and returns its resource.
async fn add_ticket(driver: &Driver, fields: &mut Value) -> String {
    let resource = unique("detached");
    fields["ticket"] = driver.new_ticket(&resource).await.into();
    fields["wait_ms"] = Value::Null;
    resource
}

/// A hold with a minimum of an hour, whose work has started.
struct Job {
    id: String,
    resources: Vec<String>,
    keeps_after_failure: bool,
    description: String,
}

impl Job {
    async fn start(driver: &Driver, op: &str, options: &[&str]) -> Self {
        let mut fields = with_minimum(options);
        let (id, resources) = if op == "resume" {
            let resource = add_ticket(driver, &mut fields).await;
            (hold(driver, op, fields).await.0, vec![resource])
        } else {
            hold(driver, op, fields).await
        };
        Self {
            id,
            resources,
            keeps_after_failure: options.contains(&KEEP),
            description: format!("{op} with {options:?}"),
        }
    }

    async fn assert_held(&self, fixture: &Fixture<impl Backend>, expected: bool, end: &str) {
        for resource in &self.resources {
            let is_held = fixture.token_of(resource).await.is_some();
            let job = &self.description;
            assert_eq!(is_held, expected, "{resource} is held after {end}: {job}");
        }
    }

    async fn assert_failed(&self, fixture: &Fixture<impl Backend>, end: &str) {
        self.assert_held(fixture, self.keeps_after_failure, end)
            .await;
    }
}

async fn bad_options_name_their_field(driver: &Driver) {
    for (fields, field) in [
        (json!({"at_least_ms": 99}), "at_least"),
        (json!({"at_least_ms": 24 * HOUR_MS + 1}), "at_least"),
        (json!({KEEP: true}), KEEP),
        (json!({MARK: true}), MARK),
        (json!({MARK: true, "handle": true}), MARK),
        (with_minimum(&[KEEP, MARK]), MARK),
        (with_minimum(&[KEEP, MARK, "handle"]), MARK),
    ] {
        let (id, _) = request(driver, "hold", fields);
        driver.expect_invalid(&id, field).await;
    }
}

async fn only_a_failure_frees_the_lock(
    fixture @ Fixture { driver, .. }: &Fixture<impl Backend>,
    op: &str,
    options: &[&str],
) {
    let job = Job::start(driver, op, options).await;
    driver.release_held(&job.id).await;
    let late = unique("late");
    driver.request_as(&late, &job.resources[0], LONG, NO_WAIT);
    driver.expect(&late, "not_acquired").await;
    job.assert_held(fixture, true, "a success").await;

    let job = Job::start(driver, op, options).await;
    driver.send_with("release", &job.id, json!({"failed": true}));
    assert_eq!(driver.expect(&job.id, "released").await["lost"], false);
    job.assert_failed(fixture, "a failure").await;
}

async fn a_cancellation_is_a_failure(
    fixture @ Fixture { driver, .. }: &Fixture<impl Backend>,
    language: Language,
    op: &str,
    options: &[&str],
) {
    let job = Job::start(driver, op, options).await;
    driver.send("cancel", &job.id);
    driver.expect(&job.id, "cancelled").await;
    // A dropped future in Rust cannot wait for its release.
    let is_late = language.name == RUST.name && !job.keeps_after_failure;
    for resource in job.resources.iter().filter(|_| is_late) {
        fixture.wait_until_free(resource).await;
    }
    job.assert_failed(fixture, "a cancellation").await;
}

async fn a_handle_needs_an_option<B: Backend>(
    fixture @ Fixture { driver, .. }: &Fixture<B>,
    op: &str,
) {
    let mut fields = with_minimum(&["handle"]);
    if op == "resume" {
        add_ticket(driver, &mut fields).await;
    }
    let (id, resources) = request(driver, op, fields.clone());
    let error = driver.expect_error(&id, "invalid").await;
    assert_invalid(&error, "at_least");
    let letters = |text: &str| text.to_lowercase().replace('_', "");
    let message = letters(error["message"].as_str().unwrap());
    for option in [KEEP, MARK] {
        assert!(message.contains(&letters(option)), "no {option}: {error}");
    }
    if let Some(unused) = fields["ticket"].as_str() {
        let (id, _) = driver.resume(unused).await;
        driver.release_held(&id).await;
    } else {
        assert_eq!(fixture.token_of(&resources[0]).await, None, "{op}");
        let events = B::audit(fixture, &resources[0]).unwrap_or_default();
        assert!(events.is_empty(), "{op} has made a call");
    }
}

/// No renewal is due, so real nodes reveal the loss only in their response to the last renewal. By then, that call has
/// kept the other resource.
async fn a_loss_is_a_failure(
    fixture @ Fixture { driver, .. }: &Fixture<impl Backend>,
    options: &[&str],
) {
    for lost in 0..2 {
        let mut job = Job::start(driver, "hold_all", options).await;
        fixture.revoke(&job.resources.remove(lost)).await;
        assert_eq!(driver.release(&job.id).await["lost"], true);
        job.assert_failed(fixture, "a loss").await;
    }
}

/// A renewal reveals the loss after a third of the minimum.
async fn a_noticed_loss_is_a_failure(fixture @ Fixture { driver, .. }: &Fixture<impl Backend>) {
    let fields = json!({"ttl_ms": 6 * SECOND_MS, "at_least_ms": 6 * SECOND_MS});
    let (id, resources) = hold(driver, "hold_all", fields).await;
    fixture.revoke(&resources[0]).await;
    driver.release_lost(&id).await;
    assert_eq!(fixture.token_of(&resources[1]).await, None);
}

/// The TTL is much longer than the minimum.
async fn the_next_period_finds_the_lock_free(
    fixture @ Fixture { driver, .. }: &Fixture<impl Backend>,
) {
    let started = Instant::now();
    let (id, _) = hold(driver, "hold", json!({"at_least_ms": SECOND_MS})).await;
    driver.release_held(&id).await;
    fixture.wait_until_free(&id).await;
    assert!(started.elapsed() >= Duration::from_millis(SECOND_MS));
}

async fn a_job_that_did_not_start_keeps_nothing(
    fixture @ Fixture { driver, .. }: &Fixture<impl Backend>,
) {
    let resources @ [first, second] = &["unstarted/a", "unstarted/b"];
    fixture.occupy(second).await;
    let fields = json!({"resources": resources, "at_least_ms": HOUR_MS});
    let (id, _) = request(driver, "hold_all", fields);
    driver.expect(&id, "not_acquired").await;
    fixture.wait_until_free(first).await;
}

async fn closing_is_a_failure(fixture @ Fixture { driver, .. }: &Fixture<impl Backend>) {
    let mut jobs = Vec::new();
    for op in KINDS {
        jobs.push(Job::start(driver, op, &[]).await);
        jobs.push(Job::start(driver, op, &[KEEP]).await);
    }
    jobs.push(Job::start(driver, "hold", &["handle", MARK]).await);
    driver.send("close", "close");
    driver.expect("close", "closed").await;
    for job in &jobs {
        driver.wait_for_notice_of_loss(&job.id).await;
        let lost = &driver.notifications(&job.id, "lost")[0];
        assert_eq!(lost["reason"], "closed", "{lost}");
        job.assert_failed(fixture, "closing").await;
    }
}
