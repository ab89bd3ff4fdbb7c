//! The sample configurations in `deploy/` are valid.

use crate::fencepost;

#[tokio::test]
async fn the_samples_are_valid() {
    for (name, last) in [
        ("three-nodes", "3=node-3.example.org:7200"),
        ("five-nodes", "5=node-5.example.org:7200"),
    ] {
        let path = format!("{}/deploy/{name}.toml", env!("CARGO_MANIFEST_DIR"));
        let run = fencepost(&["serve", "--config", &path, "--check"]).await;
        assert_eq!(run.code, Some(0), "{name}: {}", run.stderr);
        assert!(run.stdout.contains(last), "{name}: {}", run.stdout);
    }
}

#[tokio::test]
async fn a_sample_without_insecure_is_refused() {
    let path = format!("{}/deploy/three-nodes.toml", env!("CARGO_MANIFEST_DIR"));
    let sample = std::fs::read_to_string(path).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let changed = directory.path().join("node.toml");
    std::fs::write(
        &changed,
        sample.replace("insecure = true", "insecure = false"),
    )
    .unwrap();
    let run = fencepost(&["serve", "--config", changed.to_str().unwrap(), "--check"]).await;
    assert_eq!(run.code, Some(10), "{}", run.stdout);
    run.assert_reports("10.0.0.1");
}
