//! The recipe and the test vectors of `docs/guards/objects.md`, beside the Rust guard.

use std::{cell::Cell, env, net::SocketAddr, process::Stdio, time::Duration};

use fencepost_guards::{
    GuardError, Rules, fenced::FencedResource, object::GuardedObjects, sequencer::Sequencer,
};
use object_store::{ObjectStoreExt as _, aws::AmazonS3, path::Path};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines},
    process::{Child, ChildStdout, Command},
    time::{sleep, timeout},
};

use crate::{PASSWORD, USER, connect, open, start_minio};

const ISSUER: &str = "eu:1/bank";

/// Without the settings and the credentials of this machine, boto3 contacts only the test's server.
fn python(address: SocketAddr) -> Command {
    let environment = env::var("FENCEPOST_TEST_BOTO3").expect("`.ci/run s3` installs the recipe");
    let mut python = Command::new(format!("{environment}/bin/python"));
    python
        .args(["-B", "-Xutf8"])
        .env_clear()
        .envs([("HOME", &environment), ("PYTHONPATH", &environment)])
        .env("AWS_EC2_METADATA_DISABLED", "true")
        .env(
            "FENCEPOST_TEST_S3",
            format!("http://{address} {USER} {PASSWORD}"),
        )
        .kill_on_drop(true);
    python
}

async fn with_server(test: impl AsyncFnOnce(SocketAddr)) {
    let directory = tempfile::tempdir().unwrap();
    let run = async {
        let (mut server, address) = start_minio(directory.path()).await;
        // It waits until the bucket is served.
        open(address).await;
        test(address).await;
        server.kill().await.unwrap();
    };
    timeout(Duration::from_secs(300), run).await.unwrap();
}

fn sequencer(issuer: &str, resource: &str, token: u64) -> Sequencer {
    Sequencer {
        issuer: issuer.parse().unwrap(),
        resource: resource.parse().unwrap(),
        token: token.to_string().parse().unwrap(),
    }
}

/// Appends its token to the data in two steps. Each returns whether it was acknowledged.
trait Holder {
    async fn read(&mut self, resource: &str, token: u64) -> bool;
    async fn write(&mut self) -> bool;
}

struct PythonHolder {
    process: Child,
    replies: Lines<BufReader<ChildStdout>>,
}

impl PythonHolder {
    fn start(address: SocketAddr) -> Self {
        let mut python = python(address);
        python.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = python.arg("holder.py").spawn().unwrap();
        let replies = BufReader::new(process.stdout.take().unwrap()).lines();
        Self { process, replies }
    }

    async fn ask(&mut self, line: &str) -> String {
        let input = self.process.stdin.as_mut().unwrap();
        input.write_all(line.as_bytes()).await.unwrap();
        self.replies.next_line().await.unwrap().unwrap()
    }
}

impl Holder for PythonHolder {
    async fn read(&mut self, resource: &str, token: u64) -> bool {
        self.ask(&format!("{token} {resource}\n")).await == "read"
    }

    async fn write(&mut self) -> bool {
        self.ask("\n").await == "done"
    }
}

struct RustHolder {
    bucket: AmazonS3,
    pointers: FencedResource<GuardedObjects>,
    pending: Option<(Sequencer, String)>,
}

impl RustHolder {
    async fn start(address: SocketAddr) -> Self {
        Self {
            bucket: connect(address),
            pointers: FencedResource::new(open(address).await, Rules::default()),
            pending: None,
        }
    }

    async fn get(&self, key: &str) -> String {
        let object = self.bucket.get(&Path::parse(key).unwrap()).await.unwrap();
        String::from_utf8(object.bytes().await.unwrap().into()).unwrap()
    }

    async fn data(&self, resource: &str) -> String {
        let pointer = self.pointers.store().read(&resource.parse().unwrap()).await;
        match str::from_utf8(&pointer.unwrap().unwrap().0).unwrap() {
            "" => String::new(),
            key => self.get(key).await,
        }
    }
}

impl Holder for RustHolder {
    async fn read(&mut self, resource: &str, token: u64) -> bool {
        let lease = sequencer(ISSUER, resource, token);
        let raised = self.pointers.raise(&lease.resource, &lease).await;
        self.pending = Some((lease, format!("{}{token}\n", self.data(resource).await)));
        is_admitted(raised)
    }

    async fn write(&mut self) -> bool {
        let (lease, data) = self.pending.take().unwrap();
        let key = format!("data/{}", lease.token);
        self.bucket
            .put(&key.as_str().into(), data.into())
            .await
            .unwrap();
        match self
            .pointers
            .apply(&lease.resource, key.as_bytes(), &lease)
            .await
        {
            Err(error) if error.to_string().contains("it is unknown whether") => false,
            applied => is_admitted(applied),
        }
    }
}

/// `older` is paused after its read, until the holder of the next token has read.
async fn overtake(older: &mut impl Holder, newer: &mut impl Holder, resource: &str, token: u64) {
    assert!(older.read(resource, token).await);
    assert!(newer.read(resource, token + 1).await);
    assert!(!older.write().await);
    assert!(newer.write().await);
}

#[tokio::test]
async fn python_and_rust_refuse_each_others_paused_holders() {
    with_server(async |address| {
        let mut python = PythonHolder::start(address);
        let mut rust = RustHolder::start(address).await;
        let longest_piece = "é".repeat(33) + "ab";
        for resource in ["orders:42/(a) +~*%", &longest_piece, &"é".repeat(70)] {
            overtake(&mut python, &mut rust, resource, 1).await;
            overtake(&mut rust, &mut python, resource, 3).await;
            assert_eq!(rust.data(resource).await, "2\n4\n");
        }
    })
    .await;
}

/// Takes new tokens until 25 updates are acknowledged, and returns their tokens.
async fn race(holder: &mut impl Holder, last_token: &Cell<u64>) -> Vec<u64> {
    let (mut acknowledged, mut refusals) = (Vec::new(), 0);
    while acknowledged.len() < 25 {
        last_token.update(|token| token + 1);
        let token = last_token.get();
        if holder.read("race", token).await && holder.write().await {
            acknowledged.push(token);
            refusals = 0;
        } else {
            // Otherwise the holders could overtake each other forever.
            refusals += 1;
            sleep(Duration::from_millis(refusals * (token % 50))).await;
        }
    }
    acknowledged
}

#[tokio::test]
async fn racing_holders_in_python_and_rust_lose_no_update() {
    with_server(async |address| {
        let [mut first, mut second] = [address; 2].map(PythonHolder::start);
        let mut rust = RustHolder::start(address).await;
        // Both processes must have started, or Rust would finish alone.
        overtake(&mut first, &mut second, "warm-up", 1).await;
        let tokens = Cell::new(0);
        let (a, b, c) = tokio::join!(
            race(&mut first, &tokens),
            race(&mut second, &tokens),
            race(&mut rust, &tokens)
        );
        let data = rust.data("race").await;
        let stored: Vec<u64> = data.lines().map(|line| line.parse().unwrap()).collect();
        assert!(stored.is_sorted(), "{stored:?}");
        for token in [a, b, c].concat() {
            assert!(stored.contains(&token), "{token} is lost: {stored:?}");
        }
    })
    .await;
}

#[tokio::test]
async fn the_recipe_passes_its_own_tests() {
    with_server(async |address| {
        let pytest = ["-m", "pytest", "--quiet", "-p", "no:cacheprovider"];
        let status = python(address).args(pytest).arg("test_recipe.py").status();
        assert!(status.await.unwrap().success());
    })
    .await;
}

#[tokio::test]
async fn the_guard_writes_the_test_vectors() {
    let page = include_str!("../../../docs/guards/objects.md");
    let rows: Vec<_> = page.lines().filter(|row| row.starts_with("| `")).collect();
    assert!(rows.len() >= 2);
    with_server(async |address| {
        let rust = RustHolder::start(address).await;
        for row in rows {
            let cells: Vec<_> = row
                .split('|')
                .map(|cell| cell.trim_matches([' ', '`']))
                .collect();
            let [_, issuer, resource, token, value, key, line, _] = cells.try_into().unwrap();
            let lease = sequencer(issuer, resource, token.parse().unwrap());
            let applied = rust
                .pointers
                .apply(&lease.resource, value.as_bytes(), &lease);
            applied.await.unwrap();
            assert_eq!(
                rust.get(&format!("app/{key}")).await,
                format!("{line}\n{value}")
            );
        }
    })
    .await;
}

/// Panics if the guard has failed.
fn is_admitted<E: std::error::Error>(result: Result<(), GuardError<E>>) -> bool {
    match result {
        Ok(()) => true,
        Err(GuardError::Refused(_)) => false,
        Err(GuardError::Failed(error)) => panic!("{error}"),
    }
}
