//! Python virtual environments for tests. Each is created once for each version of its requirements.

use std::{
    fs::File,
    path::{Path, PathBuf},
    process::{Command, Output},
};

use crate::scratch;

/// Returns the Python of the virtual environment `name` with the packages of `requirements`, a requirements file of pip.
/// Returns `None` with a message if this machine cannot create it. In CI, this is an error.
///
/// Tests may need the same environment at the same time. A lock makes them wait until the first one has created it.
pub fn python(name: &str, requirements: &Path) -> Option<PathBuf> {
    let wanted = std::fs::read(requirements).unwrap();
    let directory = scratch::cache_dir().join(name);
    let lock = File::create(directory.with_extension("lock")).unwrap();
    lock.lock().unwrap();
    let (python, complete) = (directory.join("bin/python"), directory.join("complete"));
    if std::fs::read(&complete).is_ok_and(|installed| installed == wanted) {
        return Some(python);
    }
    let mut create = Command::new("python3");
    create.args(["-m", "venv", "--clear"]).arg(&directory);
    let mut install = Command::new(&python);
    install
        .args(["-m", "pip", "install", "--quiet", "-r"])
        .arg(requirements);
    for mut step in [create, install] {
        if let Err(error) = check_output(step.output()) {
            println!("SKIPPED: no Python environment: {step:?}: {error}");
            assert!(
                std::env::var_os("CI").is_none(),
                "CI must have python3 with venv and pip"
            );
            return None;
        }
    }
    std::fs::write(complete, wanted).unwrap();
    Some(python)
}

fn check_output(result: std::io::Result<Output>) -> Result<(), String> {
    let output = result.map_err(|error| error.to_string())?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    if output.status.success() {
        Ok(())
    } else {
        Err(format!("{}: {stderr}", output.status))
    }
}
