//! Explains a certificate: its contents, and who accepts it for what.

use std::{
    fmt::Write as _,
    io::Write as _,
    path::{Path, PathBuf},
};

use fencepost_tls::{causes::describe, keys};
use rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};
use time::OffsetDateTime;
use webpki::{EndEntityCert, KeyUsage, anchor_from_trusted_cert};
use x509_parser::certificate::X509Certificate;

use super::remote;
use crate::certificates::files::{self, Pair};
use crate::certificates::names::{PEER_NAME, alternative_names};
use crate::certificates::validity::CaValidity;
use crate::output::exit::{self, Failure, REFUSED, USAGE};
use crate::output::{OutputFormat, console};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Says what the certificate is for, how long it is valid, whether it fits its key and its CA, and whether nodes \
and clients accept it. Exit code 3: they do not, or a CA in its chain has expired.

A certificate is valid only as long as the CAs in its chain. The command warns 30 days before the first of them ends.

Examples:
  fencepost cert show node-1.pem
  fencepost cert show /etc/fencepost/tls.crt --key /etc/fencepost/tls.key --ca /etc/fencepost/ca.crt
  fencepost cert show 10.0.0.1:7100        # what a running node presents")]
pub(super) struct Args {
    /// File with a certificate in PEM format, or HOST:PORT of a running node
    #[arg(value_name = "CERTIFICATE")]
    source: String,
    /// File with the CAs that the nodes trust [default: ca.pem in the same directory]
    // These two have separate ids, because the variables of the connection options do not concern them.
    #[arg(id = "authorities", long = "ca", value_name = "FILE")]
    ca: Option<PathBuf>,
    /// File with the private key [default: NAME-key.pem for NAME.pem]
    #[arg(id = "private-key", long = "key", value_name = "FILE")]
    key: Option<PathBuf>,
    /// Name that all nodes of the cluster have; the same as `--tls-peer-name`
    #[arg(long, value_name = "NAME", default_value = PEER_NAME)]
    peer_name: String,
}

/// What is shown, and what is wrong.
#[derive(Default)]
struct Report {
    text: String,
    has_problem: bool,
}

impl Report {
    fn line(&mut self, title: &str, text: impl std::fmt::Display) {
        // Writing to a string cannot fail.
        let _ = writeln!(self.text, "  {title:<12}{text}");
    }

    /// Adds a line for a check: what is right, or what is wrong.
    fn check(&mut self, title: &str, result: Result<String, String>) {
        self.has_problem |= result.is_err();
        match result {
            Ok(text) => self.line(title, text),
            Err(problem) => self.line(title, format_args!("NO: {problem}")),
        }
    }
}

/// The CAs that decide whether the certificate is accepted.
struct Authorities {
    path: PathBuf,
    certificates: Vec<CertificateDer<'static>>,
}

pub(super) fn run(args: &Args, now: OffsetDateTime) -> exit::CommandResult {
    let path = Path::new(&args.source);
    let is_file = path.exists() || !args.source.contains(':');
    let chain = match is_file {
        true => files::read_certificates(path)?,
        false => remote::read_certificates(&args.source).map_err(|why| {
            Failure::new(USAGE, format_args!("cannot read {}: {why}", args.source))
        })?,
    };
    let directory = path.parent().filter(|_| is_file).unwrap_or(Path::new("."));
    let ca = find(args.ca.as_ref(), || Some(directory.join("ca.pem")));
    let own_key = || Pair::of_certificate(path).map(|pair| pair.key);
    let key = find(args.key.as_ref(), || own_key().filter(|_| is_file));
    let authorities = match ca {
        None => None,
        Some(path) => Some(Authorities {
            certificates: files::read_certificates(&path)?,
            path,
        }),
    };
    let mut report = Report::default();
    let own = parse(&chain[0])?;
    let cas = match authorities.as_ref().filter(|_| !own.is_ca()) {
        Some(it) => CaValidity::new((path, &chain), (&it.path, &it.certificates), now),
        None => CaValidity::default(),
    };
    let count = if own.is_ca() { chain.len() } else { 1 };
    for (place, der) in chain.iter().take(count).enumerate() {
        let certificate = parse(der)?;
        let number = match count {
            1 => String::new(),
            _ => format!(", certificate {}", place + 1),
        };
        let kind = kind(&certificate, args);
        let _ = writeln!(report.text, "{}{number}: {kind}", args.source);
        show_contents(&mut report, &certificate);
        show_validity(&mut report, &certificate, &cas, now);
        if let Some(key) = &key {
            let fits = fits_key(&certificate, key)?;
            // While a CA is replaced, the key fits only one of several.
            if fits.is_ok() || count == 1 {
                report.check("key", fits);
            }
        }
        if certificate.is_ca() {
            let usable =
                anchor_from_trusted_cert(der).map(|_| "yes, with --tls-ca and --ca".to_owned());
            report.check("usable", usable.map_err(|error| describe(&error)));
        } else {
            let authorities = authorities.as_ref().map(|it| (it, &cas));
            show_acceptance(&mut report, &certificate, &chain, authorities, args, now);
        }
    }
    if let Some(place) = misplaced_certificate(&chain) {
        report.check("order", Err(keys::wrong_order(place)));
    }
    write!(console::stdout(OutputFormat::Human), "{}", report.text)?;
    match report.has_problem {
        true => Err(Failure::silent(REFUSED)),
        false => Ok(()),
    }
}

/// Returns the place of a node's or caller's certificate in a file that begins with a CA.
fn misplaced_certificate(chain: &[CertificateDer<'_>]) -> Option<usize> {
    // A CA of version 1 does not say that it is one, but has signed itself.
    let is_own = |der| parse(der).is_ok_and(|own| !own.is_ca() && own.subject() != own.issuer());
    chain.iter().position(is_own).filter(|place| *place > 0)
}

/// The given path, or the default one if it exists.
fn find(given: Option<&PathBuf>, default: impl FnOnce() -> Option<PathBuf>) -> Option<PathBuf> {
    given
        .cloned()
        .or_else(|| default().filter(|path| path.exists()))
}

fn parse<'c>(certificate: &'c CertificateDer<'_>) -> Result<X509Certificate<'c>, Failure> {
    match x509_parser::parse_x509_certificate(certificate) {
        Ok((_, parsed)) => Ok(parsed),
        Err(error) => Err(Failure::new(
            USAGE,
            format_args!("this is not an X.509 certificate: {error}"),
        )),
    }
}

fn kind(certificate: &X509Certificate<'_>, args: &Args) -> &'static str {
    if certificate.is_ca() {
        return "a certificate authority";
    }
    match is_for_node(certificate, args) {
        true => "the certificate of a node",
        false => "the certificate of a caller",
    }
}

fn is_for_node(certificate: &X509Certificate<'_>, args: &Args) -> bool {
    let names = alternative_names(certificate);
    // SPIFFE marks the certificates of all workloads for servers too.
    let is_for_workload = matches!(&names[..], [name] if name.starts_with("spiffe://"));
    names.contains(&args.peer_name) || (uses(certificate).0 && !is_for_workload)
}

/// Whether the certificate is for servers, and whether it is for clients.
fn uses(certificate: &X509Certificate<'_>) -> (bool, bool) {
    match certificate.extended_key_usage() {
        Ok(Some(usage)) => (usage.value.server_auth, usage.value.client_auth),
        // Without the extension, there is no restriction.
        Ok(None) => (true, true),
        Err(_) => (false, false),
    }
}

fn show_contents(report: &mut Report, certificate: &X509Certificate<'_>) {
    if certificate.is_ca() {
        report.line("name", certificate.subject());
    } else {
        let names = alternative_names(certificate);
        report.check(
            "names",
            match names.is_empty() {
                true => {
                    Err("it has no subject alternative names; the subject is ignored".to_owned())
                }
                false => Ok(names.join(", ")),
            },
        );
        let (server, client) = uses(certificate);
        let uses = [(server, "server"), (client, "client")];
        let uses = uses
            .into_iter()
            .filter_map(|(is_set, name)| is_set.then_some(name));
        report.line("uses", uses.collect::<Vec<_>>().join(", "));
        report.line("signed by", certificate.issuer());
    }
}

fn show_validity(
    report: &mut Report,
    certificate: &X509Certificate<'_>,
    cas: &CaValidity,
    now: OffsetDateTime,
) {
    report.check("valid", cas.describe(certificate, now));
    if let Some(warning) = cas.warning(certificate, now) {
        report.line("warning", warning);
    }
}

/// The inner error says why the key does not fit.
fn fits_key(
    certificate: &X509Certificate<'_>,
    path: &Path,
) -> Result<Result<String, String>, Failure> {
    let (_, key) = keys::parse(&files::read(path)?)
        .map_err(|why| Failure::new(USAGE, format_args!("{}: {why}", path.display())))?;
    let fits = key
        .public_key()
        .is_some_and(|own| own.as_ref() == certificate.public_key().raw);
    Ok(match fits {
        true => Ok(format!("fits {}", path.display())),
        false => Err(format!("{} belongs to another certificate", path.display())),
    })
}

fn show_acceptance(
    report: &mut Report,
    certificate: &X509Certificate<'_>,
    chain: &[CertificateDer<'_>],
    authorities: Option<(&Authorities, &CaValidity)>,
    args: &Args,
    now: OffsetDateTime,
) {
    let Some((authorities, cas)) = authorities else {
        let unknown = "not known, nor when its CAs expire: give the CAs of the nodes with --ca";
        return report.line("accepted", unknown);
    };
    let now_s = u64::try_from(now.unix_timestamp()).unwrap_or_default();
    let at = UnixTime::since_unix_epoch(std::time::Duration::from_secs(now_s));
    let explain = |error| match error {
        webpki::Error::UnknownIssuer => {
            format!("no CA in {} has signed it", authorities.path.display())
        }
        error => describe(&error),
    };
    let verify_now = |usage| verify(chain, authorities, usage, at).map_err(explain);
    let names = alternative_names(certificate);
    if !is_for_node(certificate, args) {
        let accepted = verify_now(KeyUsage::client_auth());
        let accepted =
            accepted.map(|()| format!("as a caller, with {}", authorities.path.display()));
        return report.check("accepted", accepted);
    }
    let addresses: Vec<_> = names
        .iter()
        .filter(|name| **name != args.peer_name)
        .collect();
    let by_clients = match addresses.is_empty() {
        true => Err("it has no address of the node".to_owned()),
        false => verify_now(KeyUsage::server_auth()).and_then(|()| match cas.problem(now) {
            Some(_) => {
                Err("curl, Python and others that use OpenSSL check the dates of its CA".to_owned())
            }
            None => Ok(()),
        }),
    };
    report.check(
        "by clients",
        by_clients.map(|()| {
            let addresses: Vec<_> = addresses.iter().map(|address| address.as_str()).collect();
            format!("yes, at {}", addresses.join(", "))
        }),
    );
    let verify_as_node =
        |usage| verify_despite_expiry(chain, authorities, usage, at).map_err(explain);
    let by_nodes = match names.contains(&args.peer_name) {
        false => Err(format!(
            "it lacks the name {}; never give that name to a caller",
            args.peer_name
        )),
        true => verify_as_node(KeyUsage::server_auth())
            .and_then(|()| verify_as_node(KeyUsage::client_auth())),
    };
    report.check(
        "by nodes",
        by_nodes.map(|()| format!("yes, as {}", args.peer_name)),
    );
}

/// Nodes accept each other's expired certificates.
fn verify_despite_expiry(
    chain: &[CertificateDer<'_>],
    authorities: &Authorities,
    usage: KeyUsage,
    mut at: UnixTime,
) -> Result<(), webpki::Error> {
    loop {
        match verify(chain, authorities, usage, at) {
            Err(webpki::Error::CertExpired { not_after, .. }) if not_after < at => at = not_after,
            result => return result,
        }
    }
}

/// Checks the certificate as rustls does, which ignores the dates of trusted CAs.
fn verify(
    chain: &[CertificateDer<'_>],
    authorities: &Authorities,
    usage: KeyUsage,
    at: UnixTime,
) -> Result<(), webpki::Error> {
    let certificate = EndEntityCert::try_from(&chain[0])?;
    let anchors = authorities
        .certificates
        .iter()
        .map(anchor_from_trusted_cert);
    let anchors: Vec<TrustAnchor<'_>> = anchors.filter_map(Result::ok).collect();
    let verified = certificate.verify_for_usage(
        fencepost_tls::provider()
            .signature_verification_algorithms
            .all,
        &anchors,
        &chain[1..],
        at,
        usage,
        None,
        None,
    );
    verified.map(drop)
}
