//! The build script: passes on the level of optimization, and adds the commit to `fencepost --version` in release builds.
//!
//! Other builds do not look for the commit, so that a commit does not compile the binary and its tests again.

mod commit;

use std::{env, path::Path};

fn main() {
    // If a script names no file, Cargo runs it again after any change in the package.
    let mut inputs = vec!["src/cli/build.rs".into()];
    let commit = match env::var("PROFILE").as_deref() {
        // Cargo runs the script in the root of the package.
        Ok("release") => commit::find(Path::new("."), &mut inputs),
        _ => None,
    };
    for input in inputs {
        println!("cargo::rerun-if-changed={}", input.display());
    }
    let suffix = commit.map(|commit| format!(" ({commit})"));
    println!(
        "cargo::rustc-env=VERSION_SUFFIX={}",
        suffix.unwrap_or_default()
    );
    let level = env::var("OPT_LEVEL").expect("Cargo sets it for build scripts");
    println!("cargo::rustc-env=OPT_LEVEL={level}");
}
