//! The directory of `cluster init` remembers its cluster. `tests/deploy/machines` installs its bundles.

use std::{fs, path::Path};

use fencepost_testing::waiting::wait_until;
use fencepost_testing::{binary::fencepost, nodes::Cluster, process::Process, scratch};

use crate::secured_node::expect;
use crate::{Run, binary, fake_cluster::assert_says, finish};

const STATUS: &str = "cluster status --dir . --strict";
const FORM: &str = "fencepost cluster form --dir .";
const FORM_WITHOUT_DIR: &str = ". ./ops.env; fencepost cluster form";
const AS_APP: &str = ". ./app.env; fencepost hold report -- echo held";

async fn run(directory: &Path, command: &str) -> Run {
    finish(binary().current_dir(directory).args(command.split(' '))).await
}

/// Makes `directory` that of a cluster of one node.
async fn init(directory: &Path, ports: &Cluster) {
    let (client, peer) = (ports.layout.client_address(1), ports.layout.peer_address(1));
    let init = format!("cluster init --issuer prod --dir . {}", peer.ip());
    assert_says(&run(directory, &init).await, 0, "cluster form --dir .");
    let settings = format!("issuer = 'prod'\nlisten = '{client}'\npeer_listen = '{peer}'\n");
    fs::write(directory.join("settings.toml"), settings).unwrap();
    assert_says(
        &run(directory, "cluster bundle").await,
        0,
        "until `fencepost cluster form",
    );
}

/// Starts the node with the files of the directory, and this directory for its data.
fn start_node(directory: &Path, ports: &Cluster, data: &str) -> Process {
    start_member(directory, ports, data, 1, &[1])
}

fn start_member(
    directory: &Path,
    ports: &Cluster,
    data: &str,
    node: u64,
    peers: &[u64],
) -> Process {
    let layout = &ports.layout;
    let (client, peer) = (layout.client_address(node), layout.peer_address(node));
    let (http, peers) = (
        layout.http_address(node),
        layout.peer_list(peers.iter().copied()),
    );
    let host = peer.ip();
    let mut command = format!(
        "serve --config settings.toml --data-dir {data} --peers {peers} --http-listen {http} --tls-ca ca.pem \
         --tls-cert {host}.pem --tls-key {host}-key.pem --access-file access.toml"
    );
    // The settings are those of node 1.
    if node != 1 {
        command += &format!(" --node-id {node} --listen {client} --peer-listen {peer}");
    }
    let mut serve = fencepost(&Vec::from_iter(command.split(' ')));
    Process::spawn(serve.current_dir(directory))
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
async fn a_directory_forms_one_cluster_and_notices_another() {
    let (directory, ports) = (scratch::in_memory(), Cluster::new(1).await);
    let path = directory.path();
    init(path, &ports).await;
    let first = start_node(path, &ports, "first");
    let steps = [
        ("cp *.tar bundle.before", 0, ""),
        (FORM, 0, "Formed cluster"),
        (
            ". ./app.env; test $FENCEPOST_CLUSTER_ID = $(cat cluster-id)",
            0,
            "",
        ),
        (AS_APP, 0, "held"),
        (FORM, 0, "has formed already"),
        ("fencepost cluster bundle; cmp *.tar bundle.before", 0, ""),
    ];
    expect(path, "", &steps).await;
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
    let _second = start_node(path, &ports, "second");
    // "Lost disks"
    let steps = [
        (FORM, 3, "names an earlier cluster"),
        (FORM_WITHOUT_DIR, 0, "Formed cluster"),
        (FORM, 3, "but this directory to cluster"),
        (". ./app.env; printenv FENCEPOST_CLUSTER_ID", 0, id.trim()),
    ];
    expect(path, "", &steps).await;
    let status = run(path, STATUS).await;
    assert_says(&status, 3, id.trim());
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

#[tokio::test]
async fn a_repeat_completes_an_interrupted_forming_in_each_copy() {
    let (directory, ports) = (scratch::in_memory(), Cluster::new(1).await);
    let path = directory.path();
    init(path, &ports).await;
    let _node = start_node(path, &ports, "data");
    let in_copy =
        format!("cd copy; {FORM}; . ./app.env; test $FENCEPOST_CLUSTER_ID = $(cat ../cluster-id)");
    let steps = [
        (
            "mkdir copy; cp *.toml *.pem *.env pin-cluster-id copy",
            0,
            "",
        ),
        // The cluster forms, and the directory does not learn of it, as after a lost reply.
        (FORM_WITHOUT_DIR, 0, "Formed cluster"),
        ("rm app.env; mkdir app.env", 0, ""),
        (FORM, 1, "Repeat the command"),
        ("test -s cluster-id; rmdir app.env", 0, ""),
        (FORM, 0, "app.env pins cluster"),
        (AS_APP, 0, "held"),
        (&in_copy, 0, "has formed already"),
    ];
    expect(path, "", &steps).await;
}

#[tokio::test]
async fn a_cluster_without_a_leader_is_recorded_at_once_and_not_formed_again() {
    let (directory, ports) = (scratch::in_memory(), Cluster::new(3).await);
    let path = directory.path();
    init(path, &ports).await;
    let start = |data, node| start_member(path, &ports, &format!("{data}{node}"), node, &[1, 2, 3]);
    let nodes = [1, 2, 3].map(|node| start("first", node));
    expect(path, "", &[(FORM_WITHOUT_DIR, 0, "Formed cluster")]).await;
    drop(nodes);

    let alone = start("first", 1);
    let replace_machines = async {
        wait_until("the id is recorded", || path.join("cluster-id").exists()).await;
        drop(alone);
        [1, 2, 3].map(|node| start("second", node))
    };
    let form = run(path, "cluster form --dir . --timeout 1s");
    let (refused, _blank_nodes) = tokio::join!(form, replace_machines);
    assert_says(&refused, 3, "have lost their cluster");
}

/// The directory may be a copy from before that cluster was formed.
#[tokio::test]
async fn a_directory_without_an_id_forms_no_cluster_while_the_variable_names_one() {
    let (directory, ports) = (scratch::in_memory(), Cluster::new(1).await);
    let path = directory.path();
    init(path, &ports).await;
    let _node = start_node(path, &ports, "data");
    let pinned = format!("FENCEPOST_CLUSTER_ID={} {FORM}", "1".repeat(32));
    let steps = [(&*pinned, 3, "unset it"), (FORM, 0, "Formed cluster")];
    expect(path, "", &steps).await;
}

#[tokio::test]
async fn a_repeat_waits_for_nodes_that_are_down_and_does_not_blame_their_disks() {
    let (directory, ports) = (scratch::in_memory(), Cluster::new(1).await);
    let path = directory.path();
    init(path, &ports).await;
    fs::write(path.join("cluster-id"), "1".repeat(32)).unwrap();
    let repeat = format!("{FORM} --wait 1s --timeout 300ms");
    expect(path, "", &[(&repeat, 4, "no working cluster after")]).await;
}

/// The installer of 0.2.0 would form a cluster from a bundle without the mark.
#[tokio::test]
async fn a_bundle_without_the_mark_is_written_again_once_there_is_a_cluster() {
    let directory = scratch::in_memory();
    let remove_mark = "mkdir files; files=$(tar -tf a.test.tar); tar -C files -xf a.test.tar; tar -C files -cf a.test.tar $files";
    let record = format!("echo {} > cluster-id", "1".repeat(32));
    let steps = [
        ("fencepost cluster init --issuer prod --dir . a.test", 0, ""),
        (remove_mark, 0, ""),
        ("fencepost cluster bundle", 0, "unchanged"),
        (&record, 0, ""),
        (
            "fencepost cluster bundle; tar -tvf a.test.tar",
            0,
            "fencepost-formed",
        ),
    ];
    expect(directory.path(), "", &steps).await;
}

#[tokio::test]
async fn forming_pins_nothing_if_the_directory_has_opted_out() {
    let (directory, ports) = (scratch::in_memory(), Cluster::new(1).await);
    let path = directory.path();
    init(path, &ports).await;
    let _node = start_node(path, &ports, "data");
    let steps = [
        ("rm pin-cluster-id", 0, ""),
        (FORM, 0, "app.env accepts any cluster"),
        ("test -s cluster-id; grep -c CLUSTER_ID app.env", 1, "0"),
    ];
    expect(path, "", &steps).await;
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
