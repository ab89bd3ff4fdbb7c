//! The libraries accept the variables and files that the commands accept.

use std::{fs, path::Path, process::Command, thread};

/// Puts a line in Latin-1 before the blocks of a PEM file, as an export from PKCS #12 may.
pub(super) fn add_latin1_comment(file: &Path) {
    let blocks = fs::read(file).unwrap();
    fs::write(file, [&b"subject=Z\xfcrich\n"[..], &blocks].concat()).unwrap();
}

/// Gives a driver the CA and the access token of [`start_secured_node`](super::security::start_secured_node): one in a
/// large file, the other in a pipe. Its timeout of 10 s has the long names of units.
pub(super) fn use_unusual_settings(driver: &mut Command, dir: &Path) {
    let read = |name| fs::read_to_string(dir.join(name)).unwrap();
    let (bundle, pipe) = (dir.join("bundle.pem"), dir.join("token.pipe"));
    let comments = format!("{}\n", "#".repeat(63)).repeat(20_000);
    fs::write(&bundle, comments + &read("ca.pem")).unwrap();
    add_latin1_comment(&bundle);
    assert!(
        Command::new("mkfifo")
            .arg(&pipe)
            .status()
            .unwrap()
            .success()
    );
    driver
        .env("FENCEPOST_CA", bundle)
        .env("FENCEPOST_ACCESS_TOKEN_FILE", &pipe)
        .env("FENCEPOST_TIMEOUT", "0days 0hrs 0mins 9seconds 1000millis");
    let token = read("nightly.token");
    thread::spawn(move || fs::write(pipe, token).unwrap());
}
