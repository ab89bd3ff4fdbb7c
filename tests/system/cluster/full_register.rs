//! Follows "A full guard register" in docs/reference/cluster.md.

use std::{
    fs, iter,
    path::Path,
    process::Output,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use fencepost_issuer::{Bounds, Machine};
use fencepost_server::store::{
    DiskStore, InstanceId, NewSnapshot, Options, Store as _, completion,
};
use fencepost_testing::{
    binary,
    markdown::blocks_in,
    nodes::Cluster,
    waiting::{TIMEOUT, eventually},
};

const PAGE: &str = include_str!("../../../docs/reference/cluster.md");
const NODE: u64 = 1;
const STALE: &str = "is stale";

/// Returns a cluster whose register is full with one mark, that of `door`, and a token that this mark refuses.
/// Its tokens are ahead of the clock, so a new cluster would not refuse them by itself.
async fn cluster_with_full_register() -> (Cluster, u64) {
    let mut cluster = Cluster::new(1).await;
    cluster.set_flag("snapshot-entries", "100");
    cluster.start_and_wait().await;
    eventually("the node has a snapshot", 2 * TIMEOUT, async || {
        cluster.wait_for_grant(NODE, "door").await;
        (cluster.status(NODE).await?.snapshot_index > 0).then_some(())
    })
    .await;
    assert_eq!(cluster.terminate(NODE).await, 0);
    limit_register_to_one_mark(&cluster.layout.data_dir(NODE)).await;
    cluster.start_and_wait().await;

    let ahead = SystemTime::now().duration_since(UNIX_EPOCH).unwrap() + Duration::from_secs(3600);
    let ahead = ahead.as_micros().to_string();
    assert_success(&cluster.run_command(&["raise-floor", &ahead]).await);
    let stale = cluster.wait_for_grant(NODE, "door").await;
    let newer = cluster.wait_for_grant(NODE, "door").await;
    assert_success(&admit(&cluster, "door", newer).await);
    (cluster, stale)
}

/// The limit is part of the snapshot. Reaching the real one would take minutes.
async fn limit_register_to_one_mark(directory: &Path) {
    let options = Options::new(NODE, InstanceId::from_bytes([1; 16]));
    let (store, _) = DiskStore::open(directory, &options).unwrap();
    let reader = store.read_snapshot().unwrap().unwrap();
    let manifest = reader.manifest.clone();
    let mut bytes = reader.read_all().unwrap();

    let bounds = Bounds::default();
    let limits = [bounds.marks_max, bounds.grants_bytes_max].map(u64::to_be_bytes);
    let at = bytes.windows(16).position(|found| found == limits.concat());
    bytes[at.unwrap()..][..8].copy_from_slice(&1_u64.to_be_bytes());
    // The last record has a length, a type, and the digest of all earlier bytes.
    let digest_at = bytes.len() - blake3::OUT_LEN;
    let digest = blake3::hash(&bytes[..digest_at - 3]);
    bytes[digest_at..].copy_from_slice(digest.as_bytes());
    let edited = Machine::read_snapshot(&bytes[..]).unwrap();
    assert_eq!(edited.bounds().marks_max, 1);

    let snapshot = NewSnapshot {
        last: manifest.last,
        meta: manifest.meta,
        pieces: Box::new(iter::once(bytes.into())),
    };
    let (done, saved) = completion();
    store.save_snapshot(snapshot, done);
    saved.wait_async().await.unwrap();
}

async fn admit(cluster: &Cluster, resource: &str, token: u64) -> Output {
    let arguments = ["guard", "admit", resource, &token.to_string()];
    cluster.run_command(&arguments).await
}

#[track_caller]
fn assert_success(output: &Output) {
    assert!(output.status.success(), "{output:?}");
}

#[track_caller]
fn assert_refusal(output: &Output, text: &str) {
    let message = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success(), "{output:?}");
    assert!(message.contains(text), "{message}");
}

/// Steps 2 and 3. Returns the last token of the old cluster.
async fn form_new_cluster(cluster: &mut Cluster) -> String {
    let status = cluster.run_command(&["status"]).await.stdout;
    let status = String::from_utf8(status).unwrap();
    let (_, rest) = status.split_once("last token").unwrap();
    let last = rest.split_whitespace().next().unwrap().to_owned();
    assert_eq!(cluster.terminate(NODE).await, 0);
    let directory = cluster.layout.data_dir(NODE);
    fs::rename(&directory, directory.with_extension(&last)).unwrap();
    cluster.start_and_wait().await;
    last
}

/// Step 4.
async fn refuse_old_tokens(cluster: &Cluster, last: &str) -> Output {
    let [script] = blocks_in(PAGE, "sh refuse-old-tokens.sh")
        .try_into()
        .unwrap();
    let mut shell = binary::shell("sh");
    shell.args(["-c", script]).env("LAST", last);
    shell.env("FENCEPOST_ENDPOINTS", cluster.endpoints());
    let ran = tokio::task::spawn_blocking(move || shell.output());
    ran.await.unwrap().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_cluster_has_room_for_marks_and_refuses_all_old_tokens() {
    let (mut cluster, stale) = cluster_with_full_register().await;
    let token = cluster.wait_for_grant(NODE, "window").await;
    let refusal = admit(&cluster, "window", token).await;
    assert_refusal(&refusal, "the guard register has");
    assert_refusal(&refusal, "Waiting does not help");
    eventually("the status warns", TIMEOUT, async || {
        let warnings = cluster.status(NODE).await?.warnings;
        let full = "the marks of the guard register are at 100 %";
        warnings.into_iter().find(|it| it.contains(full))
    })
    .await;
    assert_refusal(&admit(&cluster, "door", stale).await, STALE);
    let newest = cluster.wait_for_grant(NODE, "door").await;
    assert_success(&admit(&cluster, "door", newest).await);

    let last = form_new_cluster(&mut cluster).await;
    assert_refusal(&refuse_old_tokens(&cluster, &last).await, STALE);

    for resource in ["door", "window"] {
        let token = cluster.wait_for_grant(NODE, resource).await;
        assert!(token > newest);
        for old in [stale, newest] {
            assert_refusal(&admit(&cluster, resource, old).await, STALE);
        }
        assert_success(&admit(&cluster, resource, token).await);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_check_of_the_page_notices_a_grant_before_the_floor_was_raised() {
    let (mut cluster, stale) = cluster_with_full_register().await;
    let last = form_new_cluster(&mut cluster).await;
    cluster.wait_for_grant(NODE, "too early").await;
    assert_refusal(&refuse_old_tokens(&cluster, &last).await, "never issued");

    form_new_cluster(&mut cluster).await;
    assert_refusal(&refuse_old_tokens(&cluster, &last).await, STALE);
    cluster.wait_for_grant(NODE, "door").await;
    assert_refusal(&admit(&cluster, "door", stale).await, STALE);
}
