//! A lock moves from one hold to another: detach, resume, and the renewal and release of a ticket.

use std::time::{Duration, Instant};

use fencepost_testing::json_api::JsonConnection;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    commands::{KEEP, LONG, NO_WAIT, token, unique},
    fixture::{Backend, Fixture},
    language::Language,
    owners,
    trials::meets_deadline,
};

pub(super) async fn tickets(language: Language) {
    let fixture = &Fixture::with_large_tokens(language.with_argument("--events")).await;
    without_a_network(fixture).await;
    owners::an_exact_name_has_no_owner(fixture).await;
    a_renewal_keeps_the_token_and_the_ttl(fixture).await;
    renewals_move_to_the_receiver(fixture).await;
    a_lease_of_the_json_api_is_a_ticket(fixture).await;
    a_listener_hears_a_release_and_a_refusal(fixture).await;
}

pub(super) async fn without_a_network(fixture: &Fixture<impl Backend>) {
    a_lock_moves_twice(fixture).await;
    one_of_all_duplicates_enters(fixture).await;
    a_refusal_names_how_the_ticket_has_ended(fixture).await;
    a_used_ticket_releases_nothing(fixture).await;
    a_waiter_keeps_its_position(fixture).await;
    damaged_tickets_have_no_effect(fixture).await;
    a_ticket_survives_reformatting(fixture).await;
    a_slot_moves(fixture).await;
    a_refused_detach_changes_nothing(fixture).await;
    tokio::join!(
        a_renewed_ticket_lasts_another_keep(fixture),
        owners::without_a_network(fixture)
    );
}

async fn a_lock_moves_twice<B: Backend>(fixture @ Fixture { driver, .. }: &Fixture<B>) {
    let resource = "moved";
    let (mut id, mut held) = (resource.to_owned(), driver.hold(resource, LONG).await);
    for _ in 0..2 {
        let ticket = driver.detach(&id, KEEP).await;
        let (holder, sent, issuer) = (&held["holder"], token(&held), B::ISSUER);
        let expected = format!(
            r#"{{"resource":"{resource}","holder":{holder},"token":"{sent}","issuer":"{issuer}"}}"#
        );
        assert_eq!(ticket, expected);
        assert!(!driver.check(&id).await, "the sender passes its check");
        driver.end_detached(&id).await;
        assert_eq!(fixture.token_of(resource).await, Some(sent));

        id = driver.request_resume(&ticket, LONG);
        let resumed = driver.expect(&id, "held").await;
        assert!(token(&resumed) > sent, "{resumed}");
        assert_eq!(resumed["resource"], resource);
        assert_eq!(&resumed["holder"], holder);
        assert_eq!(fixture.token_of(resource).await, Some(token(&resumed)));
        held = resumed;
    }
    driver.release_held(&id).await;
    assert_eq!(fixture.token_of(resource).await, None);
}

/// All of them have the same holder name, so the cleanup of one could release the lock of another.
async fn one_of_all_duplicates_enters(fixture @ Fixture { driver, .. }: &Fixture<impl Backend>) {
    let ticket = driver.new_ticket("duplicated").await;
    let ids = [(); 4].map(|()| driver.request_resume(&ticket, LONG));
    let mut entered = Vec::new();
    for id in &ids {
        let event = driver.next(id).await;
        match event["event"].as_str() {
            Some("held") => entered.push((id, token(&event))),
            _ => assert_eq!(event["reason"], "used", "{event}"),
        }
    }
    let [(id, granted)] = entered[..] else {
        panic!("these have entered: {entered:?}");
    };
    assert_eq!(driver.refusal(&ticket).await, "used");
    assert_eq!(fixture.token_of("duplicated").await, Some(granted));
    driver.release_held(id).await;
    assert_eq!(driver.refusal(&ticket).await, "used");
    assert_eq!(fixture.token_of("duplicated").await, None);
}

async fn a_refusal_names_how_the_ticket_has_ended(
    fixture @ Fixture { driver, .. }: &Fixture<impl Backend>,
) {
    let is_refused_as = async |reason, resource: &str, ticket: &str| {
        assert_eq!(driver.refusal(ticket).await, reason);
        assert_eq!(driver.renew_ticket(ticket).await.unwrap_err(), reason);
        assert_eq!(driver.release_ticket(ticket).await, reason == "released");
        assert_eq!(fixture.token_of(resource).await, None);
    };
    let ticket = driver.new_ticket("given up").await;
    assert!(driver.release_ticket(&ticket).await);
    is_refused_as("released", "given up", &ticket).await;

    let ticket = driver.new_ticket("taken").await;
    fixture.revoke("taken").await;
    is_refused_as("revoked", "taken", &ticket).await;
    let never_issued = with_field(&ticket, "token", i64::MAX.to_string());
    is_refused_as("unknown", "taken", &never_issued).await;

    meets_deadline("a detach for 100 ms", async || {
        let resource = unique("expiring");
        driver.hold(&resource, LONG).await;
        let ticket = driver
            .try_detach(&resource, Duration::from_millis(100))
            .await?;
        fixture.wait_until_free(&resource).await;
        is_refused_as("expired", &resource, &ticket).await;
        Ok(())
    })
    .await;
}

async fn a_used_ticket_releases_nothing(fixture @ Fixture { driver, .. }: &Fixture<impl Backend>) {
    let ticket = driver.new_ticket("used").await;
    let (id, held) = driver.resume(&ticket).await;
    assert_eq!(driver.renew_ticket(&ticket).await.unwrap_err(), "used");
    assert!(!driver.release_ticket(&ticket).await);
    assert_eq!(fixture.token_of("used").await, Some(token(&held)));
    driver.release_held(&id).await;
}

async fn a_waiter_keeps_its_position(fixture @ Fixture { driver, .. }: &Fixture<impl Backend>) {
    meets_deadline("a waiter behind a ticket", async || {
        let (resource, sender) = (unique("awaited"), unique("sender"));
        driver.request_as(&sender, &resource, LONG, NO_WAIT);
        driver.expect(&sender, "held").await;
        driver.request(&resource, LONG, LONG);
        fixture.wait_for_waiters(&resource, 1).await;
        let ticket = driver.detach(&sender, KEEP).await;
        driver.end_detached(&sender).await;
        let (receiver, held) = driver.resume(&ticket).await;
        fixture.wait_for_waiters(&resource, 1).await;
        assert_eq!(fixture.token_of(&resource).await, Some(token(&held)));
        driver.release_held(&receiver).await;
        fixture.expect_claimed(&resource).await;
        fixture.kept_position(&resource)
    })
    .await;
}

fn with_field(ticket: &str, name: &str, value: impl Into<Value>) -> String {
    let mut fields: Value = ticket.parse().unwrap();
    fields[name] = value.into();
    fields.to_string()
}

/// Where it can, a damaged ticket still names the live grant.
async fn damaged_tickets_have_no_effect(fixture @ Fixture { driver, .. }: &Fixture<impl Backend>) {
    let ticket = &driver.new_ticket("damaged").await;
    let live = fixture.wait_for_token("damaged").await;
    let mut damaged = vec![
        String::new(),
        "null".to_owned(),
        format!("[{ticket}]"),
        ticket[..ticket.len() - 1].to_owned(),
        ticket.repeat(2),
        with_field(ticket, "padding", "x".repeat(4_096)),
        with_field(ticket, "resource", " damaged"),
        with_field(ticket, "holder", ""),
        with_field(ticket, "issuer", "another"),
        with_field(ticket, "token", live),
    ];
    let tokens = [
        "0".to_owned(),
        (1_u64 << 63).to_string(),
        format!("+{live}"),
        format!("{live}\n"),
        format!("{live}.0"),
    ];
    damaged.extend(tokens.map(|text| with_field(ticket, "token", text)));
    let fields = ["resource", "holder", "token", "issuer"];
    damaged.extend(fields.map(|name| ticket.replace(name, "renamed")));
    for text in &damaged {
        let id = driver.request_resume(text, LONG);
        driver.expect_invalid(&id, "ticket").await;
        let id = driver.request_ticket_renewal(text);
        driver.expect_invalid(&id, "ticket").await;
        let id = driver.request_ticket_release(text);
        driver.expect_invalid(&id, "ticket").await;
    }
    assert_eq!(fixture.token_of("damaged").await, Some(live));
}

async fn a_ticket_survives_reformatting(Fixture { driver, .. }: &Fixture<impl Backend>) {
    let formats: [fn(&str) -> String; 3] = [
        |ticket| format!(" \t{ticket} \r\n"),
        |ticket| format!("\u{feff}{ticket}\r\n"),
        |ticket| with_field(ticket, "added", json!({"later": [1]})).replace(',', ", "),
    ];
    for format in formats {
        let ticket = driver.new_ticket(&unique("reformatted")).await;
        let (id, _) = driver.resume(&format(&ticket)).await;
        let ticket = driver.detach(&id, KEEP).await;
        driver.renew_ticket(&format(&ticket)).await.unwrap();
        assert!(driver.release_ticket(&format(&ticket)).await);
        driver.end_detached(&id).await;
    }
}

async fn a_slot_moves(Fixture { driver, .. }: &Fixture<impl Backend>) {
    let request = || driver.request_slot("moved/pool", 1, LONG, NO_WAIT);
    let sender = request();
    let held = driver.expect(&sender, "held").await;
    let ticket = driver.detach(&sender, KEEP).await;
    driver.end_detached(&sender).await;
    driver.expect(&request(), "not_acquired").await;
    let (receiver, resumed) = driver.resume(&ticket).await;
    assert_eq!(resumed["resource"], held["resource"]);
    driver.release_held(&receiver).await;
    driver.expect(&request(), "held").await;
}

async fn a_refused_detach_changes_nothing(
    fixture @ Fixture { driver, .. }: &Fixture<impl Backend>,
) {
    let refuses = async |id: &str, keep_ms: u128, field| {
        driver.send_with("detach", id, json!({"keep_ms": keep_ms}));
        driver.expect_invalid(id, field).await;
        assert!(driver.check(id).await, "{id} fails its check");
    };
    let group = driver.request_all(&["group/a", "group/b"], LONG, NO_WAIT);
    driver.expect(&group, "held_all").await;
    refuses(&group, KEEP.as_millis(), "lease").await;
    driver.release_held(&group).await;
    assert_eq!(fixture.token_of("group/a").await, None);

    let fields = json!({"resource": "minimum", "ttl_ms": LONG.as_millis(), "wait_ms": 0, "at_least_ms": 600_000});
    driver.send_with("hold", "minimum", fields);
    driver.expect("minimum", "held").await;
    refuses("minimum", KEEP.as_millis(), "lease").await;

    let sent = token(&driver.hold("twice", LONG).await);
    for keep_ms in [99, 86_400_001] {
        refuses("twice", keep_ms, "keep").await;
    }
    driver.detach("twice", KEEP).await;
    driver.try_detach("twice", KEEP).await.unwrap_err();
    driver.end_detached("twice").await;
    assert_eq!(fixture.token_of("twice").await, Some(sent));
}

async fn a_renewed_ticket_lasts_another_keep(
    fixture @ Fixture { driver, .. }: &Fixture<impl Backend>,
) {
    meets_deadline("a renewal within `keep`", async || {
        let (resource, keep) = (unique("extended"), Duration::from_secs(1));
        driver.hold(&resource, LONG).await;
        let ticket = driver.try_detach(&resource, keep).await?;
        sleep(keep / 3).await;
        let renewed = Instant::now();
        let renewal = driver.renew_ticket(&ticket).await;
        renewal.map_err(|reason| reason.to_string())?;
        fixture.wait_until_free(&resource).await;
        assert!(renewed.elapsed() >= keep, "the ticket has expired early");
        Ok(())
    })
    .await;
}

async fn a_renewal_keeps_the_token_and_the_ttl(fixture @ Fixture { driver, .. }: &Fixture) {
    let ticket = driver.new_ticket("renewed").await;
    let before = fixture.wait_for_grant("renewed").await;
    for _ in 0..2 {
        driver.renew_ticket(&ticket).await.unwrap();
    }
    let after = fixture.wait_for_grant("renewed").await;
    assert_eq!((after.token, after.ttl_ms), (before.token, before.ttl_ms));
    assert!(after.renewals >= before.renewals + 2);
    driver.resume(&ticket).await;
}

/// The first renewal of the receiver comes after the times at which the sender would have renewed and released.
async fn renewals_move_to_the_receiver(fixture @ Fixture { driver, .. }: &Fixture) {
    meets_deadline("a detach before the maximum hold", async || {
        let (sent, received) = (unique("sent"), unique("received"));
        let ticket = driver.new_ticket(&received).await;
        let fields = json!({"resource": sent, "ttl_ms": 3_000, "wait_ms": LONG.as_millis(), "at_most_ms": 1_200});
        driver.send_with("hold", &sent, fields);
        driver.expect(&sent, "held").await;
        driver.try_detach(&sent, KEEP).await?;
        let detached = fixture.wait_for_grant(&sent).await;
        assert_eq!(Duration::from_millis(detached.ttl_ms), KEEP);

        let ttl = Duration::from_secs(6);
        let receiver = driver.request_resume(&ticket, ttl);
        driver.expect(&receiver, "held").await;
        let grant = fixture.wait_for_grant(&received).await;
        assert_eq!(Duration::from_millis(grant.ttl_ms), ttl);
        fixture.wait_for_renewal(&received, grant.renewals).await;
        driver.release_held(&receiver).await;
        driver.end_detached(&sent).await;
        let grant = fixture.inspect(&sent).await.grant;
        let grant = grant.expect("the maximum hold ends with the detach");
        match grant.renewals == detached.renewals {
            true => Ok(()),
            false => Err("the sender still renews".into()),
        }
    })
    .await;
}

async fn a_lease_of_the_json_api_is_a_ticket(
    Fixture {
        driver, cluster, ..
    }: &Fixture,
) {
    let call = async |name, body: Value| {
        let node = JsonConnection::open(cluster.layout.client_address(1)).await;
        let response = node.unwrap().call(name, &body).await.unwrap();
        assert_eq!(response.status, 200, "{response:?}");
        response.body
    };
    let first = call(
        "acquire",
        json!({"resource": "json", "ttl_ms": LONG.as_millis()}),
    )
    .await;
    let (id, second) = driver.resume(&first.to_string()).await;
    let ticket = driver.detach(&id, KEEP).await;
    let third = call("resume", ticket.parse().unwrap()).await;
    assert!(token(&first) < token(&second) && token(&second) < token(&third));
    assert!(driver.release_ticket(&third.to_string()).await);
}

async fn a_listener_hears_a_release_and_a_refusal(Fixture { driver, .. }: &Fixture) {
    let ticket = driver.new_ticket("heard").await;
    let (receiver, _) = driver.resume(&ticket).await;
    driver.release_held(&receiver).await;
    driver.refusal(&ticket).await;
    let refusal = driver.hear("not_acquired", "heard").await;
    assert_eq!(refusal["reason"], "other", "{refusal}");
    assert_eq!(refusal["error"], true);
    let kinds = [
        "acquired",
        "released",
        "acquired",
        "released",
        "not_acquired",
    ];
    assert_eq!(driver.kinds("heard"), kinds);
}
