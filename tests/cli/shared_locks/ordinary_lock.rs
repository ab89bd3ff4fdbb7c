//! A plain `hold` or `acquire` and a shared lock of the same name do not run together.

use super::expect_with_node;

const REFUSAL: &str = "is in use as a shared lock";

#[tokio::test]
async fn a_plain_request_fails_and_does_not_count_as_busy() {
    expect_with_node(&[
        ("take shared/3 ann; fencepost hold $R -- true", 125, REFUSAL),
        (
            "take exclusive ann; fencepost hold $R --wait 10m --conflict-exit-code 0 -- true",
            125,
            REFUSAL,
        ),
        (
            "take shared/3 ann; fencepost hold a-$R b-$R $R --wait 10m -- true",
            125,
            REFUSAL,
        ),
        (
            "take shared/3 ann; fencepost acquire $R -o json",
            2,
            r#""outcome":"failed""#,
        ),
    ])
    .await;
}

#[tokio::test]
async fn a_shared_request_is_unavailable_and_does_not_count_as_busy() {
    let scripts = ["--shared", "--exclusive", "--shared --wait 1s"].map(|side| {
        format!(
            "fencepost acquire $R --ttl 10m; fencepost hold $R {side} --timeout 3s --conflict-exit-code 0 -- true"
        )
    });
    let refusal = "is in use as a plain lock";
    expect_with_node(&scripts.each_ref().map(|it| (it.as_str(), 122, refusal))).await;
}

#[tokio::test]
async fn a_shared_job_starts_after_the_plain_one() {
    let script = "fencepost hold $R -- sh -c 'sleep 2; touch $R.done' & has 'is held'
        fencepost hold $R --shared --wait 1m -- ls $R.done";
    expect_with_node(&[(script, 0, ".done")]).await;
}

#[tokio::test]
async fn a_job_holds_the_old_and_the_new_name_during_a_conversion() {
    let script = "fencepost hold $R-rw --shared -- fencepost hold $R -- echo converted";
    expect_with_node(&[(script, 0, "converted")]).await;
}
