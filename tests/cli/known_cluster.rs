//! The directory of `cluster init` remembers its cluster. `tests/deploy/machines` installs its bundles.

use std::{fs, path::Path};

use fencepost_testing::waiting::{TIMEOUT, eventually};
use fencepost_testing::{binary::fencepost, nodes::Cluster, process::Process, scratch};

use crate::secured_node::expect;
use crate::{Run, binary, fake_cluster::assert_says, finish};

const STATUS: &str = "cluster status --dir . --strict";
const AS_APP: &str = ". ./app.env; fencepost hold report -- echo held";

async fn run(directory: &Path, command: &str) -> Run {
    finish(binary().current_dir(directory).args(command.split(' '))).await
}

/// Starts a new cluster of one node with the files of the directory. Returns its first status.
async fn form(directory: &Path, ports: &Cluster, data: &str) -> (Process, Run) {
    let (peer, http) = (ports.layout.peer_address(1), ports.layout.http_address(1));
    let host = peer.ip();
    let command = format!(
        "serve --config settings.toml --data-dir {data} --peers 1={peer} --http-listen {http} --tls-ca ca.pem \
         --tls-cert {host}.pem --tls-key {host}-key.pem --access-file access.toml"
    );
    let mut serve = fencepost(&Vec::from_iter(command.split(' ')));
    let node = Process::spawn(serve.env("FENCEPOST_JOIN", "false").current_dir(directory));
    let status = eventually("a cluster forms", TIMEOUT, async || {
        let status = run(directory, "cluster status --dir .").await;
        (status.code == Some(0)).then_some(status)
    });
    (node, status.await)
}

async fn a_directory_ignores_a_variable_for_another_cluster(directory: &Path) {
    let start = format!("export FENCEPOST_CLUSTER_ID={}", "1".repeat(32));
    let cases = [
        ("fencepost cluster status --dir .", 0, "led by node"),
        (
            "fencepost cluster status --dir . --cluster-id $FENCEPOST_CLUSTER_ID",
            2,
            "may answer",
        ),
        (
            "fencepost --cluster-id $FENCEPOST_CLUSTER_ID cluster status --dir .",
            2,
            "may answer",
        ),
    ];
    expect(directory, &start, &cases).await;
}

#[tokio::test]
async fn a_directory_marks_its_later_bundles_and_notices_another_cluster() {
    let (directory, ports) = (scratch::in_memory(), Cluster::new(1).await);
    let path = directory.path();
    let (client, peer) = (ports.layout.client_address(1), ports.layout.peer_address(1));
    let init = format!("cluster init --issuer prod --dir . {}", peer.ip());
    assert_says(&run(path, &init).await, 0, "second cluster");
    let settings = format!("issuer = 'prod'\nlisten = '{client}'\npeer_listen = '{peer}'\n");
    fs::write(path.join("settings.toml"), settings).unwrap();
    let updated_bundle_is_marked = async || {
        let update = run(path, "cluster bundle").await;
        assert_says(&update, 0, "new  ");
        let bundle = fs::read_to_string(path.join(format!("{}.tar", peer.ip())));
        let is_marked = bundle.unwrap().contains("fencepost-formed");
        assert_eq!(update.stdout.contains("form no second cluster"), is_marked);
        is_marked
    };
    assert!(!updated_bundle_is_marked().await);

    let (first, status) = form(path, &ports, "first").await;
    assert_says(&status, 0, "the bundles would form a second cluster");
    assert!(updated_bundle_is_marked().await);
    // As an editor on Windows saves it.
    let id = fs::read_to_string(path.join("cluster-id")).unwrap();
    fs::write(
        path.join("cluster-id"),
        format!("\u{feff}{}\r\n", id.trim()),
    )
    .unwrap();
    let status = run(path, STATUS).await;
    // A busy machine adds its own warnings.
    let warning = status.stderr.lines().find(|it| !it.contains("CPU time"));
    assert_eq!((status.code, warning), (Some(0), None));
    assert_says(&run(path, "cluster bundle").await, 0, id.trim());
    expect(path, "", &[(AS_APP, 0, "held")]).await;
    a_directory_ignores_a_variable_for_another_cluster(path).await;

    drop(first);
    let (_second, status) = form(path, &ports, "second").await;
    assert_says(&run(path, STATUS).await, 3, id.trim());
    let (_, accept) = status.stderr.split_once("run: ").unwrap();
    let steps = [
        (AS_APP, 125, "Pinned applications"),
        (". ./app.env; . ./ops.env; fencepost whoami", 0, "ops"),
        (
            ". ./app.env; fencepost cluster status --dir .",
            2,
            "may answer",
        ),
        (accept, 0, ""),
        (&format!("fencepost {STATUS}"), 3, "app.env pins cluster"),
        (
            "fencepost cluster status --dir .",
            0,
            "app.env pins cluster",
        ),
        ("fencepost cluster bundle", 0, "app.env pins"),
        (AS_APP, 0, "held"),
    ];
    expect(path, "", &steps).await;
    assert_eq!(run(path, STATUS).await.code, Some(0));
    a_file_that_cannot_be_compared_is_a_warning(path).await;
}

/// The node reads the directory's own access file, so this damages a copy.
async fn a_file_that_cannot_be_compared_is_a_warning(directory: &Path) {
    let start = "mkdir -p copy; cp *.toml *.pem app.env cluster-id copy; cd copy";
    let broken_access = format!("echo '[app' >>access.toml; fencepost {STATUS}");
    let broken_variables = format!("printf '\\377' >>app.env; fencepost {STATUS}");
    let cases = [
        (&*broken_access, 0, "this directory: ./access.toml: "),
        (&broken_variables, 0, "app.env cannot be read"),
    ];
    expect(directory, start, &cases).await;
}

#[tokio::test]
async fn a_damaged_id_does_not_remove_the_pin() {
    let directory = scratch::in_memory();
    let id = "1".repeat(32);
    let record = format!("echo {id} > cluster-id; fencepost cluster bundle; cp a.test.pem before");
    let steps = [
        ("fencepost cluster init --issuer prod --dir . a.test", 0, ""),
        (&record, 0, ""),
        (
            "echo 1 > cluster-id; fencepost cluster bundle --renew",
            2,
            "32 hexadecimal digits",
        ),
        (". ./app.env; printenv FENCEPOST_CLUSTER_ID", 0, &id),
        ("cmp a.test.pem before", 0, ""),
    ];
    expect(directory.path(), "", &steps).await;
}
