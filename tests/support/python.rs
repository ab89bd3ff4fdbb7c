//! Python for tests. A virtual environment is created once for each version of its requirements.

use std::{
    fs::File,
    path::{Path, PathBuf},
    process::Command,
    sync::OnceLock,
};

use crate::scratch;

/// The program behind `python3`, which may be a slow wrapper script.
pub fn system() -> &'static Path {
    static PYTHON: OnceLock<PathBuf> = OnceLock::new();
    PYTHON.get_or_init(|| {
        let script = "import sys; print(sys.executable)";
        run(Command::new("python3").args(["-c", script]))
            .trim_end()
            .into()
    })
}

/// Returns the Python of the virtual environment `name` with the packages of `requirements`, a requirements file of pip.
///
/// Tests may need the same environment at the same time. A lock makes them wait until the first one has created it.
pub fn python(name: &str, requirements: &Path) -> PathBuf {
    let wanted = std::fs::read(requirements).unwrap();
    let directory = scratch::cache_dir().join(name);
    let lock = File::create(directory.with_extension("lock")).unwrap();
    lock.lock().unwrap();
    let (python, complete) = (directory.join("bin/python"), directory.join("complete"));
    if std::fs::read(&complete).is_ok_and(|installed| installed == wanted) {
        return python;
    }
    let mut create = Command::new(system());
    create.args(["-m", "venv", "--clear"]).arg(&directory);
    let mut install = Command::new(&python);
    install
        .args(["-m", "pip", "install", "--quiet", "-r"])
        .arg(requirements);
    run(&mut create);
    run(&mut install);
    std::fs::write(complete, wanted).unwrap();
    python
}

fn run(command: &mut Command) -> String {
    let advice = "install Python 3 with venv and pip (Debian: python3-venv)";
    let output = command
        .output()
        .unwrap_or_else(|error| panic!("{command:?}: {error}; {advice}"));
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}: {stderr}\n{advice}");
    String::from_utf8(output.stdout).unwrap()
}
