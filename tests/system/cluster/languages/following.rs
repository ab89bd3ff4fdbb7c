//! A client follows the holder of a resource.

use serde_json::json;

use super::{
    commands::{token, unique},
    driver::Driver,
    fixture::{Backend, Fixture},
    language::Language,
};

pub(super) async fn holders(language: Language) {
    let (mut fixture, proxy) = Fixture::with_proxy(language).await;
    each_change_is_reported(&fixture).await;

    let resource = follow(&fixture.driver).await;
    proxy.forget_connections();
    let first = fixture.occupy(&resource).await;
    assert_eq!(next_token(&fixture.driver, &resource).await, Some(first));

    // The change happens while the client cannot see it.
    proxy.cut();
    fixture.cluster.kill_all();
    fixture.cluster.start_all();
    fixture.revoke(&resource).await;
    let second = fixture.occupy(&resource).await;
    proxy.heal();
    while let seen = next_token(&fixture.driver, &resource).await
        && seen != Some(second)
    {
        assert_eq!(seen, None, "it went back in time");
    }
}

pub(super) async fn each_change_is_reported(
    fixture @ Fixture { driver, .. }: &Fixture<impl Backend>,
) {
    let resource = follow(driver).await;
    fixture.occupy(&format!("{resource}/other")).await;
    for _ in 0..2 {
        let issued = fixture.occupy(&resource).await;
        let event = driver.expect(&resource, "holder").await;
        assert_eq!(token(&event), issued);
        assert_eq!(
            event["holder"],
            fixture.wait_for_grant(&resource).await.holder
        );

        let late = unique("late");
        driver.send_with("follow", &late, json!({"resource": resource}));
        assert_eq!(next_token(driver, &late).await, Some(issued));
        driver.send("cancel", &late);
        driver.expect(&late, "cancelled").await;

        fixture.vacate(&resource).await;
        assert_eq!(next_token(driver, &resource).await, None);
    }
    driver.send_with("follow", "invalid", json!({"resource": ""}));
    driver.expect_invalid("invalid", "resource").await;
}

/// Follows a new resource. Its name is the id.
async fn follow(driver: &Driver) -> String {
    let resource = unique("followed");
    driver.send_with("follow", &resource, json!({"resource": resource}));
    assert_eq!(next_token(driver, &resource).await, None);
    resource
}

async fn next_token(driver: &Driver, id: &str) -> Option<u64> {
    let event = driver.expect(id, "holder").await;
    assert_eq!(
        event["token"].is_null(),
        event["holder"].is_null(),
        "{event}"
    );
    (!event["token"].is_null()).then(|| token(&event))
}
