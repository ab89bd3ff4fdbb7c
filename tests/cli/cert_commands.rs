//! Runs `fencepost cert`.

use std::path::Path;

use crate::{Run, binary, finish};

/// Runs `fencepost cert` in `directory`.
pub(crate) async fn cert(directory: &Path, args: &[&str]) -> Run {
    let mut command = binary();
    // The variables of callers do not matter.
    for variable in ["FENCEPOST_CA", "FENCEPOST_CERT", "FENCEPOST_KEY"] {
        command.env(variable, "/nowhere");
    }
    finish(command.current_dir(directory).arg("cert").args(args)).await
}

pub(crate) async fn create(directory: &Path, args: &[&str]) {
    let run = cert(directory, args).await;
    assert_eq!(run.code, Some(0), "{args:?}: {}", run.stderr);
}

/// Checks what `show` prints.
pub(crate) async fn expect(directory: &Path, args: &[&str], code: i32, parts: &[&str]) {
    let run = cert(directory, &[&["show"], args].concat()).await;
    assert_eq!(
        run.code,
        Some(code),
        "{args:?}: {}{}",
        run.stdout,
        run.stderr
    );
    for part in parts {
        assert!(
            run.stdout.contains(part),
            "{args:?}, {part}: {}",
            run.stdout
        );
    }
}
