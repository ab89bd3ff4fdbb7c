//! Follows docs/upgrading.md. `tests/deploy/machines` also runs the commands that need a package and systemd.

use std::fs;

use fencepost_testing::{
    scratch,
    waiting::{TIMEOUT, eventually},
};

use crate::{
    Run,
    fake_cluster::assert_says,
    installed_cluster::{InstalledCluster, block},
};

const PAGE: &str = include_str!("../../../docs/upgrading.md");

/// Runs a block for `node`. Its `ssh` runs the check of a node, and only prints a command of systemd.
async fn run_with_ssh(cluster: &InstalledCluster, node: usize, script: &str) -> Run {
    let (machine, options) = (cluster.machine(node), cluster.options(node));
    let ssh = format!(
        r#"ssh() {{ case $2 in
            runuser) (cd '{}' && fencepost serve {options} --check) ;;
            *) echo "${{*:2}}" ;;
        esac }}"#,
        machine.display()
    );
    cluster.run(&format!("{ssh}\n{script}")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_documented_restart_works_after_a_replacement() {
    let home = scratch::in_memory();
    let mut cluster = InstalledCluster::start(home.path(), "prod").await;
    cluster.kill_node(2);
    fs::remove_dir_all(cluster.machine(2).join("data")).unwrap();
    cluster.start_node(2);
    let replace = "fencepost cluster replace-node node-2.example.org --dir prod";
    assert_says(&cluster.run(replace).await, 0, "Node 4 has replaced");

    let restart = run_with_ssh(&cluster, 2, block(PAGE, "restart.sh")).await;
    assert_says(&restart, 0, "It is safe to stop node 4.");
    assert_says(&restart, 0, "systemctl restart");
    cluster.kill_node(2);
    assert_eq!(cluster.run(block(PAGE, "verify.sh")).await.code, Some(3));
    cluster.start_node(2);
    cluster.wait_until_ready().await;
    cluster.output(block(PAGE, "verify.sh")).await;
    let finalized = cluster.run(block(PAGE, "finalize.sh")).await;
    assert_says(&finalized, 0, "already finalized");

    fs::write(cluster.machine(2).join("node/access.toml"), "[app").unwrap();
    let refused = run_with_ssh(&cluster, 2, block(PAGE, "restart.sh")).await;
    assert_eq!((refused.code, refused.stdout.as_str()), (Some(10), ""));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lock_outlasts_the_growth_to_five_nodes_and_the_way_back() {
    let home = scratch::in_memory();
    let mut cluster = InstalledCluster::start(home.path(), "prod").await;
    let acquire = ". prod/app.env; fencepost acquire report --ttl 1h --quiet";
    let token = cluster.output(acquire).await;
    let voters = "fencepost cluster status --dir prod --output json | jq '[.nodes[] | select(.voter)] | length'";

    cluster.output(block(PAGE, "grow-bundle.sh")).await;
    for node in [4, 5] {
        cluster.install(node).await;
        cluster.start_node(node);
        let id = eventually("the node names its id", TIMEOUT, async || {
            let log = fs::read_to_string(cluster.machine(node).join("log")).unwrap();
            let (_, arguments) = log.split_once("cluster add-node ")?;
            Some(arguments.split_once(' ')?.0.to_owned())
        })
        .await;
        let add = block(PAGE, "grow-add.sh").replace("6 node-4", &format!("{id} node-{node}"));
        cluster.output(&add).await;
    }
    cluster.wait_until_ready().await;
    assert_eq!(cluster.output(voters).await, "5");

    for node in [5, 4] {
        let shrink = block(PAGE, "shrink.sh").replace("node-5", &format!("node-{node}"));
        let run = run_with_ssh(&cluster, node, &shrink).await;
        assert_says(&run, 0, "systemctl disable");
        cluster.kill_node(node);
    }
    cluster.wait_until_ready().await;
    assert_eq!(cluster.output(voters).await, "3");
    let renew = format!(". prod/app.env; fencepost renew report {token}");
    cluster.output(&renew).await;
}
