//! A file for the tests of `fencepost guard write`.

use std::{fs, path::Path, path::PathBuf, process::Command};

use fencepost_testing::binary;

use crate::{Run, finish};

pub(crate) const MARK: &str = ".report.fencepost-mark";
pub(crate) const LOCK: &str = ".report.fencepost-lock";

/// The file `report` in a directory.
pub(crate) struct GuardedFile(PathBuf);

impl GuardedFile {
    /// Writes the line `old` with token 5.
    pub(crate) async fn create(directory: &Path) -> Self {
        let file = Self(directory.to_owned());
        file.expect(0, 5, "$WRITE report -- echo old").await;
        file
    }

    /// A shell in the directory, with the variables of `hold`. `$WRITE` is the command under test.
    pub(crate) fn shell(&self, token: u64, script: &str) -> Command {
        let mut shell = binary::shell("bash");
        shell.args(["-ec", script]).current_dir(&self.0).envs([
            ("WRITE", "fencepost guard write"),
            ("FENCEPOST_ISSUER", "prod"),
            ("FENCEPOST_RESOURCE", "reports/1"),
            ("FENCEPOST_TOKEN", &token.to_string()),
        ]);
        shell
    }

    pub(crate) async fn run(&self, token: u64, script: &str) -> Run {
        finish(&mut self.shell(token, script).into()).await
    }

    pub(crate) async fn expect(&self, code: i32, token: u64, script: &str) -> Run {
        let run = self.run(token, script).await;
        assert_eq!(run.code, Some(code), "{script}: {}", run.stderr);
        run
    }

    pub(crate) fn content(&self) -> String {
        fs::read_to_string(self.0.join("report")).unwrap()
    }

    pub(crate) fn mark(&self) -> u64 {
        let frame = fs::read_to_string(self.0.join(MARK)).unwrap();
        frame.rsplit([' ', ':']).nth(1).unwrap().parse().unwrap()
    }

    /// The file has this content, and nothing is left beside it but its mark and its lock.
    #[track_caller]
    pub(crate) fn assert_only(&self, content: &str) {
        assert_eq!(self.content(), content);
        let entries = fs::read_dir(&self.0).unwrap();
        let mut names: Vec<_> = entries.map(|entry| entry.unwrap().file_name()).collect();
        names.sort();
        assert_eq!(names, [LOCK, MARK, "report"]);
    }
}
