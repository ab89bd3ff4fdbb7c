//! `fencepost dev`: runs a cluster in one process, for development and experiments.
//!
//! The nodes have real ports and directories, and share only the process. A failure of a single node cannot
//! be shown this way; `fencepost demo` does that.
//!
//! [`layout`] chooses the directory and the addresses, [`security`] creates the certificates, [`cluster`] runs the nodes,
//! [`listen`] opens them to the network, and [`guide`] prints what to try.

mod cluster;
mod guide;
mod layout;
mod listen;
mod security;

use std::{
    io,
    path::{Path, PathBuf},
};

use cluster::Cluster;
use fencepost_server::telemetry::{LogFormat, check_level, start_queued_logging};
use layout::{Layout, LayoutOptions};
use listen::ListenAddress;
use security::Security;

use crate::os::ports;
use crate::os::stop_signals::StopSignals;
use crate::os::umask::keep_files_private;
use crate::output::exit::{self, CONFIGURATION, Failure};
use crate::output::node::print;
use crate::text::shell;

const AFTER_HELP: &str = "\
Node 1 listens for clients on 127.0.0.1:7100, node 2 on port 7101, and so on. The other commands use these \
endpoints by default. A node's peer port is 100 higher than its client port, and its HTTP port 200 higher. If a \
port is busy, a new cluster chooses other ports and prints them. An existing cluster always keeps its ports.

In a container, use --listen 0.0.0.0:7100, and map any port of the host to it. Node 1 then serves all clients, \
and the other ports stay on 127.0.0.1. The nodes advertise the address 127.0.0.1:0, which tells clients to keep \
using their endpoint instead of connecting to the leader. With --tls, clients must connect to localhost or \
127.0.0.1.

Ctrl-C stops the cluster. Its data stays in --dir, so the next start continues with the same cluster.

Examples:
  fencepost dev                        # three nodes, data in ./fencepost-dev
  fencepost dev --nodes 1 --ephemeral  # one node, data deleted on exit
  fencepost dev --listen 0.0.0.0:7100  # in a container
  fencepost dev --tls                  # with certificates and access control";

#[derive(Debug, clap::Args)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Args {
    /// Number of nodes: 1, 3 or 5 [default: 3, or as many as the existing cluster has]
    #[arg(long, value_name = "COUNT", value_parser = node_count)]
    nodes: Option<usize>,

    /// Data directory, created if missing
    #[arg(long, value_name = "DIRECTORY", default_value = "./fencepost-dev")]
    dir: PathBuf,

    /// Use a temporary directory, and delete it on exit
    #[arg(long, conflicts_with = "dir")]
    ephemeral: bool,

    /// Secure the cluster with TLS and access control; creates certificates for the nodes and two callers
    #[arg(long)]
    tls: bool,

    /// Client port of node 1 in a new cluster [default: 7100, or another one if busy]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    port: Option<u16>,

    /// Client address of node 1 for this run, as IP:PORT; without --tls, anyone who reaches it can take or revoke any lock
    #[arg(long, value_name = "ADDRESS", value_parser = ListenAddress::parse)]
    listen: Option<ListenAddress>,

    /// Log level of the nodes: error, warn, info, debug or trace
    #[arg(long, value_name = "LEVEL", value_parser = log_level, default_value = "warn")]
    log_level: String,
}

fn node_count(text: &str) -> Result<usize, &'static str> {
    match text {
        "1" => Ok(1),
        "3" => Ok(3),
        "5" => Ok(5),
        "2" | "4" => {
            Err("an even number tolerates no more failures than one node less: use 1, 3 or 5")
        }
        _ => Err("the number must be 1, 3 or 5"),
    }
}

fn log_level(text: &str) -> Result<String, String> {
    check_level(text).map(|()| text.to_owned())
}

/// Runs the cluster until a signal or an error stops it.
pub(crate) fn run(args: &Args) -> exit::CommandResult {
    start_queued_logging(LogFormat::Text, &args.log_level)
        .map_err(|reason| Failure::new(CONFIGURATION, reason))?;
    keep_files_private();
    let temporary = match args.ephemeral {
        true => Some(
            tempfile::Builder::new()
                .prefix("fencepost-dev-")
                .tempdir()?,
        ),
        false => None,
    };
    let directory = temporary
        .as_ref()
        .map_or(&*args.dir, |directory| directory.path());
    let options = LayoutOptions {
        nodes: args.nodes,
        port: args.port,
        has_listen: args.listen.is_some(),
    };
    // A secured cluster stays one, also without the option.
    let is_secured = args.tls || Security::exists(directory);
    // It is checked first, so that a wrong address leaves no files behind.
    if let Some(address) = args.listen {
        address.check(is_secured)?;
    }
    let mut layout = Layout::open(directory, options, &ports::is_free)?;
    if let Some(address) = args.listen {
        layout.listen_on(address)?;
    }
    let security = match is_secured {
        true => Some(Security::open(&layout.directory, &layout.members)?),
        false => None,
    };
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .thread_name("fencepost")
        .build()?;
    let result = runtime.block_on(run_cluster(&layout, security.as_ref(), args.ephemeral));
    // A thread may hang in the kernel on a dead disk. It must not keep the process alive.
    runtime.shutdown_background();
    drop(layout);
    if let Some(temporary) = temporary {
        temporary.close()?;
    }
    result
}

async fn run_cluster(
    layout: &Layout,
    security: Option<&Security>,
    ephemeral: bool,
) -> exit::CommandResult {
    let mut stop = StopSignals::listen()?;
    print_header(layout, ephemeral)?;
    let mut cluster = Cluster::bind(layout, security).await?;
    if let Some(warning) = layout.listen.and_then(|at| at.warning(security.is_some())) {
        print(&format!("{warning}\n"))?;
    }
    cluster.start();
    let running = async {
        let leader = cluster.wait_until_ready(layout, security).await?;
        print(&format!(
            "All nodes are ready. Node {leader} is the leader.\n"
        ))?;
        let program = guide::program();
        let steps = match (security, layout.members.first()) {
            (Some(security), Some(first)) => security::next_steps(security, first, &program)?,
            _ => guide::next_steps(&layout.members, &program),
        };
        print(&format!(
            "{steps}\n{}",
            stop_instructions(layout, security.is_some(), ephemeral)
        ))?;
        Err(cluster.wait_for_failure().await)
    };
    let ended: exit::CommandResult = tokio::select! {
        ended = running => ended,
        _ = stop.recv() => Ok(()),
    };
    if ended.is_ok() {
        print("\nStopping ...")?;
    }
    // A second signal skips the clean shutdown. Acknowledged data is on disk anyway.
    tokio::select! {
        () = cluster.close() => ended,
        code = stop.recv() => Err(Failure::silent(code)),
    }
}

fn print_header(layout: &Layout, ephemeral: bool) -> io::Result<()> {
    let count = match layout.members.len() {
        1 => "1 node".to_owned(),
        count => format!("{count} nodes"),
    };
    let shown = layout.directory.display();
    let data = match (ephemeral, layout.is_existing) {
        (true, _) => format!("temporary data in {shown}"),
        (false, true) => format!("continuing with the data in {shown}"),
        (false, false) => format!("data in {shown}"),
    };
    print(&format!("fencepost dev: {count}, {data}\n"))?;
    if layout.has_other_ports {
        let default_port = layout::FIRST_PORT;
        print(&format!(
            "The default ports from {default_port} are busy, so the cluster uses others.\n"
        ))?;
    }
    print(&guide::addresses(&layout.members))
}

/// How to stop the cluster and start it again. This is printed last, when everything is ready.
fn stop_instructions(layout: &Layout, secured: bool, ephemeral: bool) -> String {
    if ephemeral {
        return "Ctrl-C stops the cluster and deletes its data.".to_owned();
    }
    let mut command = format!("{} dev", guide::program());
    if layout.directory != Path::new("./fencepost-dev") {
        let directory = shell::quote(&layout.directory.display().to_string());
        command.push_str(&format!(" --dir {directory}"));
    }
    if let Some(address) = layout.listen {
        let address = shell::quote(&address.0.to_string());
        command.push_str(&format!(" --listen {address}"));
    }
    if secured {
        command.push_str(" --tls");
    }
    format!("Ctrl-C stops the cluster. `{command}` starts it again with its data.")
}
