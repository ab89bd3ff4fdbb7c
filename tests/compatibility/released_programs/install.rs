//! `cargo install --git URL` needs no package name as long as only one package of the repository has binaries.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use toml::{Table, Value};

/// Searches as cargo does: also outside the workspace, but not in hidden directories, build output or other repositories.
fn search(directory: &Path) -> BTreeSet<String> {
    let mut names = BTreeSet::from_iter(package_with_binaries(directory));
    for entry in fs::read_dir(directory).unwrap().map(Result::unwrap) {
        let (name, path) = (entry.file_name(), entry.path());
        let is_skipped = name == "target"
            || name == "node_modules"
            || name.to_string_lossy().starts_with('.')
            || path.join("CACHEDIR.TAG").exists()
            || path.join(".git").exists();
        // Data directories of nodes may belong to another user.
        if entry.file_type().unwrap().is_dir() && !is_skipped && path.read_dir().is_ok() {
            names.extend(search(&path));
        }
    }
    names
}

/// The name of the package in `directory`, if it declares binaries or cargo discovers some.
fn package_with_binaries(directory: &Path) -> Option<String> {
    let text = fs::read_to_string(directory.join("Cargo.toml")).ok()?;
    let manifest: Table = toml::from_str(&text).unwrap();
    let package = manifest.get("package")?;
    let discovered = package.get("autobins") != Some(&Value::Boolean(false))
        && (directory.join("src/main.rs").exists() || directory.join("src/bin").exists());
    let name = package["name"].as_str().unwrap();
    (discovered || manifest.contains_key("bin")).then(|| name.to_owned())
}

#[test]
fn only_one_package_has_binaries() {
    let names = search(Path::new(env!("CARGO_MANIFEST_DIR")));
    assert_eq!(
        Vec::from_iter(names),
        ["fencepost-cli"],
        "declare other programs as examples, as benches/peers does"
    );
}
