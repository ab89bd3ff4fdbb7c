//! The manual in the packages is complete, and has no dead link.

use std::process::Command;

use crate::documents::broken_links;
use crate::tree::{Tree, assert_none};

#[test]
fn the_installed_manual_is_complete_and_has_no_dead_link() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/deploy/install-manual");
    let output = Command::new(script).arg(directory.path()).output();
    let output = output.expect("the script starts");
    assert!(output.status.success(), "{output:?}");

    let installed = Tree::read_from(directory.path());
    assert_none(&broken_links(&installed));
    let repository = Tree::read();
    for suffix in [".md", ".png", ".svg"] {
        for file in repository.files_in(&["docs/"], suffix) {
            assert!(installed.has(&file.path), "{} is missing", file.path);
        }
    }
    assert!(installed.has("examples/guarded_write.rs"));
    assert!(installed.has("clients/go/example_test.go"));
    assert!(installed.has("tests/server/examples.rs"));
    for file in repository.files_in(&["examples/http/", "deploy/proxies/"], "") {
        assert_eq!(installed.text(&file.path), file.text, "{}", file.path);
    }

    // Links to installed files stay, and others say where their file is.
    let index = installed.text("docs/README.md");
    assert!(index.contains("](../clients/go/README.md)"), "{index}");
    let plain = "Contributing (`CONTRIBUTING.md` in the repository)";
    assert!(index.contains(plain), "{index}");
}
