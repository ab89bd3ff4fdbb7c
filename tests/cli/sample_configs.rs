//! The sample configurations in `deploy/` are valid.

use crate::fencepost;

#[tokio::test]
async fn the_samples_lack_only_tls() {
    for (name, last) in [
        ("three-nodes", "3=node-3.example.org:7200"),
        ("five-nodes", "5=node-5.example.org:7200"),
    ] {
        let path = format!("{}/deploy/{name}.toml", env!("CARGO_MANIFEST_DIR"));
        let run = fencepost(&["serve", "--config", &path, "--check"]).await;
        assert_eq!(run.code, Some(10), "{name}: {}", run.stdout);
        run.assert_reports("Without TLS");

        let run = fencepost(&["serve", "--config", &path, "--check", "--insecure"]).await;
        assert_eq!(run.code, Some(0), "{name}: {}", run.stderr);
        assert!(run.stdout.contains(last), "{name}: {}", run.stdout);
    }
}
