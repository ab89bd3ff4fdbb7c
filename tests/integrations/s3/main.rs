//! The guard for objects on MinIO, behind a proxy that loses the response to a put. Run it with `.ci/run s3`.

mod recipe;

use std::{
    net::SocketAddr,
    process::Stdio,
    sync::{Arc, Mutex},
    time::Duration,
};

use fencepost_guards::{
    EqualTokens, GuardError, Refusal, Rules, fenced::FencedResource, object::GuardedObjects,
    sequencer::Sequencer,
};
use object_store::{
    ClientOptions,
    aws::{AmazonS3, AmazonS3Builder},
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    process::{Child, Command},
    sync::oneshot,
    time::{sleep, timeout},
};

const USER: &str = "fencepost";
const PASSWORD: &str = "only-for-this-test";
const BUCKET: &str = "values";

/// What the client gets instead of the response, before its connection closes.
const LOSSES: [&str; 2] = [
    "",
    "HTTP/1.1 503 Service Unavailable\r\ncontent-length: 0\r\nconnection: close\r\n\r\n",
];

/// The loss of the next response to a put.
struct Loss {
    /// Fires when the server has applied the put.
    applied: oneshot::Sender<()>,
    /// What to send instead.
    replacement: oneshot::Receiver<&'static str>,
}

type NextLoss = Arc<Mutex<Option<Loss>>>;

async fn listen() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

async fn start_proxy(target: SocketAddr, loss: NextLoss) -> SocketAddr {
    let (listener, address) = listen().await;
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(forward(client, target, Arc::clone(&loss)));
        }
    });
    address
}

async fn forward(mut client: TcpStream, target: SocketAddr, next: NextLoss) -> std::io::Result<()> {
    let mut server = TcpStream::connect(target).await?;
    let (mut request, mut response) = ([0; 4096], [0; 4096]);
    let mut loss = None;
    loop {
        tokio::select! {
            count = client.read(&mut request) => {
                let bytes = &request[..count?];
                if bytes.is_empty() {
                    return Ok(());
                }
                if bytes.starts_with(b"PUT ") {
                    loss = next.lock().unwrap().take();
                }
                server.write_all(bytes).await?;
            }
            count = server.read(&mut response) => {
                let bytes = &response[..count?];
                if bytes.is_empty() {
                    return Ok(());
                }
                if let Some(Loss { applied, replacement }) = loss.take() {
                    assert!(bytes.starts_with(b"HTTP/1.1 200"));
                    applied.send(()).unwrap();
                    return client.write_all(replacement.await.unwrap().as_bytes()).await;
                }
                client.write_all(bytes).await?;
            }
        }
    }
}

async fn start_minio(directory: &std::path::Path) -> (Child, SocketAddr) {
    std::fs::create_dir_all(directory.join("data").join(BUCKET)).unwrap();
    let (_, address) = listen().await;
    let server = Command::new("minio")
        .args(["server", "--quiet", "--address", &address.to_string()])
        .arg(directory.join("data"))
        .env("HOME", directory)
        .envs([("MINIO_ROOT_USER", USER), ("MINIO_ROOT_PASSWORD", PASSWORD)])
        .envs([("MINIO_BROWSER", "off"), ("MINIO_UPDATE", "off")])
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .expect("minio is installed (conda-forge: minio-server)");
    while !is_ready(address).await.unwrap_or(false) {
        sleep(Duration::from_millis(50)).await;
    }
    (server, address)
}

/// MinIO accepts connections before it serves them, and may reset those.
async fn is_ready(address: SocketAddr) -> std::io::Result<bool> {
    let mut server = TcpStream::connect(address).await?;
    let request = format!("GET /minio/health/ready HTTP/1.1\r\nhost: {address}\r\n\r\n");
    server.write_all(request.as_bytes()).await?;
    let mut status = [0; 12];
    server.read_exact(&mut status).await?;
    Ok(&status == b"HTTP/1.1 200")
}

/// With an endpoint and credentials, the client contacts no other address. It retries while the server starts.
fn connect(address: SocketAddr) -> AmazonS3 {
    // Another test may have installed it.
    #[allow(deprecated, reason = "ring needs no CMake: see ADR 14")]
    let _ = rustls::crypto::ring::default_provider().install_default();
    // A reused connection is sometimes reset by MinIO, and the client does not repeat a conditional put then.
    let store = AmazonS3Builder::new()
        .with_client_options(ClientOptions::new().with_pool_max_idle_per_host(0))
        .with_endpoint(format!("http://{address}"))
        .with_allow_http(true)
        .with_region("us-east-1")
        .with_bucket_name(BUCKET)
        .with_access_key_id(USER)
        .with_secret_access_key(PASSWORD);
    store.build().unwrap()
}

async fn open(address: SocketAddr) -> GuardedObjects {
    let store = Arc::new(connect(address));
    GuardedObjects::open(store, "app").await.unwrap()
}

/// What else happens to the resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Scenario {
    Create,
    Replace,
    /// A newer holder writes before the client repeats its put.
    Overtaken,
}

struct Stores {
    direct: GuardedObjects,
    proxied: GuardedObjects,
    loss: NextLoss,
}

async fn write(
    objects: &GuardedObjects,
    equal: EqualTokens,
    name: &str,
    token: u64,
) -> Result<(), Refusal> {
    let fenced = FencedResource::new(objects, Rules::default().equal_tokens(equal));
    let sequencer: Sequencer = format!("bank:{name}:{token}").parse().unwrap();
    let value = token.to_string();
    let applied = fenced.apply(&sequencer.resource, value.as_bytes(), &sequencer);
    applied.await.map_err(|error| match error {
        GuardError::Refused(refusal) => refusal,
        GuardError::Failed(failure) => panic!("{failure}"),
    })
}

async fn check(stores: &Stores, scenario: Scenario, equal: EqualTokens, instead: &'static str) {
    let name = format!("{scenario:?}-{equal:?}-{}", instead.len());
    let direct = async |token| write(&stores.direct, equal, &name, token).await;
    if scenario != Scenario::Create {
        assert_eq!(direct(4).await, Ok(()));
    }
    let (applied, is_applied) = oneshot::channel();
    let (replace, replacement) = oneshot::channel();
    *stores.loss.lock().unwrap() = Some(Loss {
        applied,
        replacement,
    });
    let (verdict, ()) = tokio::join!(write(&stores.proxied, equal, &name, 5), async {
        is_applied.await.unwrap();
        if scenario == Scenario::Overtaken {
            assert_eq!(direct(6).await, Ok(()));
        }
        replace.send(instead).unwrap();
    });
    assert_eq!(verdict, Ok(()), "{name}");
    assert!(
        matches!(direct(4).await, Err(Refusal::Stale { .. })),
        "{name}"
    );
    let read = stores.direct.read(&name.parse().unwrap()).await;
    let last = match scenario {
        Scenario::Overtaken => "6",
        Scenario::Create | Scenario::Replace => "5",
    };
    assert_eq!(read.unwrap().unwrap().0, last, "{name}");
}

#[tokio::test]
async fn a_write_whose_response_is_lost_is_admitted() {
    let directory = tempfile::tempdir().unwrap();
    let test = async {
        let (mut server, address) = start_minio(directory.path()).await;
        let loss = NextLoss::default();
        let stores = Stores {
            direct: open(address).await,
            proxied: open(start_proxy(address, Arc::clone(&loss)).await).await,
            loss,
        };
        for scenario in [Scenario::Create, Scenario::Replace, Scenario::Overtaken] {
            for equal in [EqualTokens::MayWriteAgain, EqualTokens::Once] {
                for instead in LOSSES {
                    check(&stores, scenario, equal, instead).await;
                }
            }
        }
        // The server accepts a full list of writes.
        for token in 1..70 {
            let verdict = write(&stores.direct, EqualTokens::Once, "many", token).await;
            assert_eq!(verdict, Ok(()));
        }
        server.kill().await.unwrap();
    };
    timeout(Duration::from_secs(180), test).await.unwrap();
}
