//! Runs the last release's short examples, and those blocks of the Rust client's README that no example contains.
//!
//! `.ci/released-programs` compiles this file, with each block in the place of the comment that names it.

#[path = "server/examples.rs"]
mod examples;

use std::time::Duration;

use fencepost::{Client, ResumeError, grant::Ttl, sequencer::Sequencer};
use fencepost_guards::{Rules, sql::GuardTable};
use sqlx::{Connection as _, Executor as _, Sqlite, SqliteConnection};

// README: block 5

#[tokio::test]
async fn a_task_and_its_duplicate_work_once() -> TaskResult {
    let nodes = nodes::Nodes::start(1).await;
    let client = nodes.client(0);
    let mut database = SqliteConnection::connect("sqlite::memory:").await?;
    let schema = "CREATE TABLE done_jobs (id TEXT PRIMARY KEY); CREATE TABLE datasets AS SELECT 7 AS id, 0 AS version";
    database.execute(schema).await?;
    let rules = Rules::issued_by("dev".parse()?);
    let marks = GuardTable::<Sqlite>::create(&mut database, "fencing_marks", rules).await?;

    // README: block 4
    for mut ticket in [ticket.clone(), ticket] {
        let work = async |fence: &Sequencer| {
            // README: block 6
            Ok(())
        };
        run_task(&client, &mut ticket, false, work).await?;
    }
    let query = sqlx::query_scalar("SELECT version FROM datasets");
    let version: i64 = query.fetch_one(&mut database).await?;
    assert_eq!(version, 1);
    Ok(())
}

/// What the short examples use of `tests/server/nodes.rs`. The node is a process here, so the server is not built again.
mod nodes {
    use std::io::{BufRead as _, BufReader};
    use std::process::{Child, Command, Stdio};

    use fencepost::{Client, Options};

    pub struct Nodes {
        process: Child,
        pub client: String,
    }

    impl Nodes {
        pub async fn start(count: usize) -> Self {
            let mut process = Command::new(std::env::var("FENCEPOST_BINARY").unwrap())
                .args(["dev", "--ephemeral", &format!("--nodes={count}")])
                .stdout(Stdio::piped())
                .spawn()
                .unwrap();
            let lines = BufReader::new(process.stdout.as_mut().unwrap()).lines();
            let banner: Vec<_> = lines
                .map(Result::unwrap)
                .take_while(|line| !line.contains("nodes are ready"))
                .collect();
            let mut words = banner.iter().flat_map(|line| line.split_whitespace());
            words.find(|word| *word == "clients");
            let client = words.next().expect("the node has not started").to_owned();
            Self { process, client }
        }

        pub fn client(&self, _index: usize) -> Client {
            Client::connect([&self.client], Options::default()).unwrap()
        }

        pub fn node(&self, _index: usize) -> &Self {
            self
        }

        pub fn addresses(&self) -> &Self {
            self
        }

        pub async fn stop(&mut self, _index: usize) {
            self.terminate();
        }

        /// Unlike `Child::kill`, this lets the node delete its directory.
        fn terminate(&mut self) {
            if self.process.try_wait().unwrap().is_none() {
                let id = self.process.id().to_string();
                Command::new("kill").arg(id).status().unwrap();
                self.process.wait().unwrap();
            }
        }
    }

    impl Drop for Nodes {
        fn drop(&mut self) {
            self.terminate();
        }
    }
}
