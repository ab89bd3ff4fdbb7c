//! A node follows an audit log that is renamed or deleted.

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use crate::nodes::{Nodes, acquire, expect_granted};

async fn start() -> (Nodes, PathBuf) {
    let mut nodes = Nodes::prepare(1);
    let path = nodes.dir.path().join("logs/audit.jsonl");
    fs::create_dir(path.parent().unwrap()).unwrap();
    nodes.set(0, "audit-log", path.to_str().unwrap());
    nodes.run_all().await;
    (nodes, path)
}

async fn grant(nodes: &Nodes, resource: &str) {
    expect_granted(&mut nodes.issuer(0), acquire(resource, "me", 600_000)).await;
}

/// The resources that the lines of a file grant.
fn granted(path: &Path) -> Vec<String> {
    let text = fs::read_to_string(path).unwrap();
    let resource = |line: &str| {
        let line: serde_json::Value = serde_json::from_str(line).unwrap();
        Some(line["events"][0]["resource"].as_str()?.to_owned())
    };
    text.lines().filter_map(resource).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_line_after_a_rename_is_in_a_new_file() {
    let (nodes, path) = start().await;
    let rotated = |number: &str| path.with_extension(number);
    grant(&nodes, "a").await;
    fs::rename(&path, rotated("1")).unwrap();
    grant(&nodes, "b").await;
    assert_eq!(
        fs::metadata(&path).unwrap().permissions().mode() & 0o777,
        0o600
    );
    // Some tools create the new file themselves.
    fs::write(rotated("new"), "").unwrap();
    fs::hard_link(&path, rotated("2")).unwrap();
    fs::rename(rotated("new"), &path).unwrap();
    grant(&nodes, "c").await;
    let files = [rotated("1"), rotated("2"), path.clone()];
    assert_eq!(files.map(|file| granted(&file)), [["a"], ["b"], ["c"]]);

    fs::remove_file(&path).unwrap();
    grant(&nodes, "d").await;
    assert_eq!(granted(&path), ["d"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn lines_go_to_the_old_file_until_a_new_one_can_be_created() {
    let (nodes, path) = start().await;
    let (directory, moved) = (path.parent().unwrap(), nodes.dir.path().join("moved"));
    fs::rename(directory, &moved).unwrap();
    grant(&nodes, "a").await;
    fs::create_dir(directory).unwrap();
    grant(&nodes, "b").await;
    assert_eq!(granted(&moved.join("audit.jsonl")), ["a"]);
    assert_eq!(granted(&path), ["b"]);
}
