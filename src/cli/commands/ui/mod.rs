//! `fencepost ui`: a read-only web page about the cluster, served on loopback.
//!
//! The page in `page/` polls a JSON API, whose types are in `page/types.d.ts`. The command calls the cluster only to
//! answer such requests, so a page that stops polling stops the calls.
//!
//! The [`server`] serves the [`assets`], and passes the requests that [`admission`] allows to the [`api`]. Its answers come
//! from [`cluster`], [`locks`] and [`events`], through [`shared_reads`], so that more tabs cause no more calls.

mod admission;
mod api;
mod assets;
mod cluster;
mod events;
mod locks;
mod reading;
mod server;
mod shared_reads;

use std::net::{Ipv4Addr, SocketAddr};

use serde::Serialize;
use tokio::net::TcpListener;

use crate::os::stop_signals::StopSignals;
use crate::output::exit::{self, Failure, USAGE};
use crate::session::caller::{self, Caller};
use crate::session::connection::Options;
use admission::Secret;
use api::Api;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Prints a link to a page with the members, the locks, their queues, live events and the usage of callers. The page changes nothing, and \
shows what your credentials may read. It is served only on 127.0.0.1, and only with the secret in the link, which \
is new for each start. Ctrl-C stops the command.

Examples:
  fencepost ui
  fencepost ui --endpoints 10.0.0.1:7100 --ca ca.pem --cert ops.pem --key ops-key.pem
  ssh -t -L 7400:127.0.0.1:7400 bastion fencepost ui --port 7400    # from another machine")]
pub(crate) struct Args {
    /// Port on 127.0.0.1 [default: a free one]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    port: Option<u16>,
}

#[derive(Serialize)]
struct LinkJson<'a> {
    url: &'a str,
}

pub(crate) fn run(args: &Args, options: &Options) -> exit::CommandResult {
    let caller = Caller::open(options, 1)?;
    let runtime = caller::runtime()?;
    let outcome = runtime.block_on(serve(args, &caller));
    // A host name lookup may still block a thread. It must not keep the process alive.
    runtime.shutdown_background();
    outcome
}

/// Starts without a call to the cluster, because the page must also open while the cluster is down.
async fn serve(args: &Args, caller: &Caller) -> exit::CommandResult {
    let mut stop = StopSignals::listen()?;
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, args.port.unwrap_or(0)));
    let listener = TcpListener::bind(address).await.map_err(|error| {
        Failure::new(USAGE, format_args!("cannot listen on {address}: {error}"))
            .hint("Choose another --port, or omit it to get a free one.")
    })?;
    let secret = Secret::random();
    // Browsers send the fragment to no server, and put it in no `Referer`.
    let address = listener.local_addr()?;
    let url = format!("http://{address}/#secret={}", secret.reveal());
    let human = format!(
        "Open this link in a browser:\n\n  {url}\n\nIt works only on this machine. Ctrl-C stops the page."
    );
    caller.print(&human, &LinkJson { url: &url })?;
    tokio::select! {
        never = server::serve(listener, secret, Api::new(caller.client.clone())) => never,
        _ = stop.recv() => Ok(()),
    }
}
