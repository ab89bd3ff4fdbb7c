//! Holder A of the demo. It runs as a separate process, so that the demo can pause it.
//!
//! It acquires the resource, renews its lease, and writes on request, always with the token of its first
//! grant. A program that does not notice its own pause behaves in this way. It reads write requests as lines
//! from standard input, and replies with one JSON object per line.

use std::{
    io::{self, Write as _},
    path::{Path, PathBuf},
    thread,
    time::Duration,
};

use fencepost::{AcquireOutcome, AcquiredGrant, BootInstant, Client, Options, RenewOutcome};
use fencepost_core::{
    grant::Ttl,
    resource::{Holder, IssuerName, ResourceName},
};
use fencepost_guards::{
    GuardError, Refusal, Rules,
    fenced::FencedResource,
    file::{FileError, FileStore},
};
use serde_json::{Value, json};
use tokio::sync::mpsc;

use crate::output::exit::{self, Failure, UNEXPECTED};

pub(super) const NAME: &str = "holder";

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Name of the holder
    #[arg(long)]
    pub(super) name: Holder,
    /// Name of the resource
    #[arg(long)]
    pub(super) resource: ResourceName,
    /// Lease duration in milliseconds
    #[arg(long)]
    pub(super) ttl_ms: u64,
    /// Directory of the guarded files
    #[arg(long)]
    pub(super) directory: PathBuf,
    /// Issuer whose tokens the guard accepts
    #[arg(long)]
    pub(super) issuer: IssuerName,
    /// Client addresses of the nodes
    #[arg(long, value_delimiter = ',')]
    pub(super) nodes: Vec<String>,
}

impl Args {
    pub(super) fn to_arguments(&self) -> Vec<std::ffi::OsString> {
        let mut arguments = vec!["demo".into(), NAME.into()];
        for (flag, value) in [
            ("--name", self.name.to_string().into()),
            ("--resource", self.resource.to_string().into()),
            ("--ttl-ms", self.ttl_ms.to_string().into()),
            ("--directory", self.directory.clone().into_os_string()),
            ("--issuer", self.issuer.to_string().into()),
            ("--nodes", self.nodes.join(",").into()),
        ] {
            arguments.extend([flag.into(), value]);
        }
        arguments
    }
}

/// The guarded files, one for each resource, which all processes of the demo share.
pub(super) type Files = FencedResource<FileStore>;

pub(super) fn open_files(directory: &Path, issuer: IssuerName) -> Result<Files, FileError> {
    let store = FileStore::open(directory)?;
    Ok(FencedResource::new(store, Rules::issued_by(issuer)))
}

/// Runs the holder until its standard input ends.
pub(super) async fn run(args: &Args) -> exit::CommandResult {
    let failed = |what: &str, error: &dyn std::fmt::Display| {
        Failure::new(UNEXPECTED, format_args!("{what} failed: {error}"))
    };
    let files = open_files(&args.directory, args.issuer.clone())
        .map_err(|error| failed("opening the file", &error))?;
    let client = Client::connect(&args.nodes, Options::default())
        .map_err(|error| failed("connecting", &error))?;
    let ttl = Ttl::from_ms(args.ttl_ms).map_err(|error| failed("reading the TTL", &error))?;
    let outcome = client.acquire(&args.resource, &args.name, ttl).await;
    let grant = match outcome.map_err(|error| failed("acquiring", &error))? {
        AcquireOutcome::Granted(grant) => grant,
        other => return Err(failed("acquiring", &format_args!("{other:?}"))),
    };
    let token = grant.token.value().to_string();
    print_json(&json!({ "granted": token }))?;
    if let Some(until) = grant.safe_until() {
        print_json(&safe_until(until))?;
    }
    tokio::select! {
        done = write_requested(&files, &grant) => done,
        done = renew_lease(&client, &grant, ttl) => done,
    }
}

/// Writes each line from standard input to the file, with the token of the grant.
async fn write_requested(files: &Files, grant: &AcquiredGrant) -> exit::CommandResult {
    let mut requests = read_requests();
    while let Some(text) = requests.recv().await {
        let sequencer = &grant.sequencer;
        let applied = files.apply(&sequencer.resource, text.as_bytes(), sequencer);
        let reply = match applied.await {
            Ok(()) => json!({ "written": true }),
            Err(GuardError::Refused(Refusal::Stale {
                presented,
                required,
            })) => json!({ "stale": {
                "presented": presented.to_string(),
                "required": required.to_string(),
            }}),
            Err(error) => json!({ "failed": error.to_string() }),
        };
        print_json(&reply)?;
    }
    Ok(())
}

/// Reads standard input on a separate thread, because reading blocks.
fn read_requests() -> mpsc::Receiver<String> {
    let (sender, requests) = mpsc::channel(16);
    thread::spawn(move || {
        for line in io::stdin().lines().map_while(Result::ok) {
            if sender.blocking_send(line).is_err() {
                return;
            }
        }
    });
    requests
}

/// Renews the lease after each third of the TTL, until it ends.
async fn renew_lease(client: &Client, grant: &AcquiredGrant, ttl: Ttl) -> exit::CommandResult {
    loop {
        tokio::time::sleep(ttl.as_duration() / 3).await;
        let Ok(outcomes) = client.renew(&[grant.renewal()]).await else {
            continue;
        };
        match outcomes.first() {
            Some(RenewOutcome::Renewed {
                safe_until: until, ..
            }) => {
                print_json(&safe_until(*until))?;
            }
            // The lease is lost. A careful program would stop here. This one continues to write, so the guard
            // must refuse its writes.
            _ => std::future::pending().await,
        }
    }
}

fn safe_until(until: BootInstant) -> Value {
    let since_boot = until.since(BootInstant::from_boot(Duration::ZERO));
    json!({ "safe_until_us": u64::try_from(since_boot.as_micros()).unwrap_or(u64::MAX) })
}

fn print_json(reply: &Value) -> io::Result<()> {
    let mut out = io::stdout().lock();
    writeln!(out, "{reply}")?;
    out.flush()
}
