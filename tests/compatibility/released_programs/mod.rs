//! Rust programs and install commands for earlier releases keep working. `.ci/installs` makes real installations.

mod install;
mod v_0fe82ac;
mod v_1d1e29c;
mod v_eb3ddfb;
mod v_f4fc8f9;

use sha2::{Digest as _, Sha256};

fn sha256(text: &str) -> String {
    let digest = Sha256::digest(text);
    digest.iter().map(|byte| format!("{byte:02x}")).collect()
}
