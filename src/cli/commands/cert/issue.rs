//! `fencepost cert ca`, `node` and `client`.

use std::io::Write as _;

use time::{Duration, OffsetDateTime};

use crate::certificates::authority::{Target, days, default_ca_name};
use crate::certificates::files::{self, Pair};
use crate::certificates::names::{
    Name, PEER_NAME, parse_caller, parse_node_address, parse_peer_name,
};
use crate::certificates::validity::{CaDate, CaValidity};
use crate::output::exit;
use crate::output::{OutputFormat, console};
use crate::text::time::date;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  fencepost cert ca
  fencepost cert ca --dir ~/fencepost-ca --days 1825")]
pub(super) struct CaArgs {
    /// Name of the CA [default: `fencepost CA`, the date and the time]
    #[arg(long, value_name = "NAME", value_parser = parse_ca_name)]
    name: Option<String>,
    /// Days until the CA expires
    #[arg(long, value_name = "DAYS", default_value = "3650", value_parser = days())]
    days: i64,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Clients refuse a node if its certificate lacks the address under which they reach it: the one in their \
--endpoints, and the one that the node advertises. Add localhost for health checks on the node itself.

Examples:
  fencepost cert node 10.0.0.1 localhost --out node-1
  fencepost cert node 10.0.0.1 lock-1.example.org localhost --out node-1 --force")]
pub(super) struct NodeArgs {
    /// DNS names and IP addresses under which clients reach the node
    #[arg(required = true, value_name = "ADDRESS", value_parser = parse_node_address)]
    addresses: Vec<Name>,
    /// Name of the files, without `.pem` [default: the first address]
    #[arg(long, value_name = "NAME", value_parser = parse_file_name)]
    out: Option<String>,
    /// Name that all nodes of the cluster have; the same as `--tls-peer-name`
    #[arg(long, value_name = "NAME", default_value = PEER_NAME, value_parser = parse_peer_name)]
    peer_name: Name,
    /// Days until the certificate expires; it ends with its CA at the latest
    #[arg(long, value_name = "DAYS", default_value = "365", value_parser = days())]
    days: i64,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The access file of the nodes lists the name of each caller, and what this caller may do.

Examples:
  fencepost cert client billing.internal --out billing
  fencepost cert client spiffe://example.org/billing --out billing --days 30")]
pub(super) struct ClientArgs {
    /// DNS name or URI of the caller
    #[arg(value_parser = parse_caller)]
    name: Name,
    /// Name of the files, without `.pem` [default: the name of the caller]
    #[arg(long, value_name = "NAME", value_parser = parse_file_name)]
    out: Option<String>,
    /// Days until the certificate expires; it ends with its CA at the latest
    #[arg(long, value_name = "DAYS", default_value = "365", value_parser = days())]
    days: i64,
    #[command(flatten)]
    target: Target,
}

fn parse_ca_name(name: &str) -> Result<String, &'static str> {
    // The limit of X.509.
    match (1..=64).contains(&name.len()) && !name.chars().any(char::is_control) {
        true => Ok(name.to_owned()),
        false => Err("it has 1 to 64 bytes, and no control characters"),
    }
}

fn parse_file_name(name: &str) -> Result<String, &'static str> {
    match name {
        "" | "ca" => Err("choose another name: ca.pem is the certificate of the CA"),
        _ if name.contains('/') => Err("give the directory with --dir"),
        _ => Ok(name.to_owned()),
    }
}

/// The part of a name that can be a file name: the end of a URI, or the whole name.
fn file_name(name: &Name) -> String {
    let text = name.to_string();
    let end = text.trim_end_matches('/').rsplit('/').next();
    end.unwrap_or_default().replace(':', "_")
}

pub(super) fn ca(args: &CaArgs, now: OffsetDateTime) -> exit::CommandResult {
    let name = args.name.clone().unwrap_or_else(|| default_ca_name(now));
    let (pair, not_after) = args.target.create_ca(&name, args.days, now)?;
    print_created(
        &pair,
        not_after,
        "Keep the key secret, and off the nodes: it can create nodes and callers.",
    )
}

pub(super) fn node(args: &NodeArgs, now: OffsetDateTime) -> exit::CommandResult {
    let default_file = || file_name(&args.addresses[0]);
    let file = args.out.clone().unwrap_or_else(default_file);
    let (target, peer_name) = (&args.target, args.peer_name.clone());
    let signed = target.sign_node(&file, peer_name, &args.addresses, args.days, now)?;
    let (pair, not_after) = target.save(signed)?;
    warn_if_ca_ends_first(target, &pair, args.days, now)?;
    let (certificate, key) = (pair.certificate.display(), pair.key.display());
    let ca = Pair::new(&args.target.dir, "ca").certificate;
    let usage = format!(
        "Settings of the node: --tls-cert {certificate} --tls-key {key} --tls-ca {}",
        ca.display()
    );
    print_created(&pair, not_after, &usage)
}

pub(super) fn client(args: &ClientArgs, now: OffsetDateTime) -> exit::CommandResult {
    let default_file = || file_name(&args.name);
    let file = args.out.clone().unwrap_or_else(default_file);
    let signed = args.target.sign_client(&file, &args.name, args.days, now)?;
    let (pair, not_after) = args.target.save(signed)?;
    warn_if_ca_ends_first(&args.target, &pair, args.days, now)?;
    let usage = format!(
        "Entry in the access file: certificates = [\"{}\"]",
        args.name
    );
    print_created(&pair, not_after, &usage)
}

/// Warns if the new certificate is valid for fewer than `days`, because of its CA or a CA above that one.
fn warn_if_ca_ends_first(
    target: &Target,
    created: &Pair,
    days: i64,
    now: OffsetDateTime,
) -> exit::CommandResult {
    let (path, ca_path) = (
        &created.certificate,
        Pair::new(&target.dir, "ca").certificate,
    );
    let (own, trusted) = (
        files::read_certificates(path)?,
        files::read_certificates(&ca_path)?,
    );
    let end = CaValidity::new((path, &own), (&ca_path, &trusted), now).end;
    let wanted = now + Duration::days(days);
    if let Some(CaDate { at, ca }) = end.filter(|end| end.at.date() < wanted.date()) {
        // The certificate exists, whether or not the warning can be shown.
        let _ = console::warn([format!(
            "the certificate is valid only until {}, not for {days} days, because that is the end \
             of its CA {ca}\n  Replace the CA as docs/securing-a-cluster.md shows.",
            date(at)
        )]);
    }
    Ok(())
}

fn print_created(pair: &Pair, not_after: OffsetDateTime, next: &str) -> exit::CommandResult {
    let (certificate, key) = (pair.certificate.display(), pair.key.display());
    writeln!(
        console::stdout(OutputFormat::Human),
        "Created {certificate} and its key {key}, valid until {}.\n{next}",
        date(not_after)
    )?;
    Ok(())
}
