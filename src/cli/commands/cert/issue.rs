//! Creates certificates.

use std::{
    io::Write as _,
    path::{Path, PathBuf},
};

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData as _,
};
use time::{Duration, OffsetDateTime};

use super::{
    super::{
        connection::OutputFormat,
        console,
        exit::{self, Failure, UNEXPECTED, USAGE},
    },
    files::{self, Pair},
    names::{Name, parse_caller, parse_node_address, parse_peer_name},
    show::date,
};

/// A certificate is valid from this long ago, because the clocks of machines differ.
const BACKDATED: Duration = Duration::minutes(5);

/// Where certificates are created.
#[derive(Debug, clap::Args)]
pub(crate) struct Target {
    /// Directory of the CA (ca.pem, ca-key.pem), where new files are written too
    #[arg(long, value_name = "DIR", default_value = ".")]
    pub(crate) dir: PathBuf,
    /// Replace existing files
    #[arg(long)]
    pub(crate) force: bool,
}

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
    #[arg(long, value_name = "NAME", default_value = super::PEER_NAME, value_parser = parse_peer_name)]
    peer_name: Name,
    /// Days until the certificate expires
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
    /// Days until the certificate expires
    #[arg(long, value_name = "DAYS", default_value = "365", value_parser = days())]
    days: i64,
    #[command(flatten)]
    target: Target,
}

fn days() -> clap::builder::RangedI64ValueParser<i64> {
    clap::value_parser!(i64).range(1..=36_500)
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
    // With the same name, a certificate of another CA would look like a broken one.
    let default_name = || {
        let (hour, minute, second) = now.to_hms();
        format!(
            "fencepost CA {} {hour:02}:{minute:02}:{second:02}",
            date(now)
        )
    };
    let name = args.name.clone().unwrap_or_else(default_name);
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
    let (pair, not_after) =
        target.create_node(&file, peer_name, &args.addresses, args.days, now)?;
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
    let (pair, not_after) = args
        .target
        .create_client(&file, &args.name, args.days, now)?;
    let usage = format!(
        "Entry in the access file: certificates = [\"{}\"]",
        args.name
    );
    print_created(&pair, not_after, &usage)
}

/// The files of a new certificate, and its last day.
type Created = Result<(Pair, OffsetDateTime), Failure>;

impl Target {
    pub(crate) fn create_ca(&self, name: &str, days: i64, now: OffsetDateTime) -> Created {
        let key = new_key()?;
        let mut params = parameters(name, now, days);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let certificate = params.self_signed(&key).map_err(cannot_create)?;
        let pair = Pair::new(&self.dir, "ca");
        pair.write(&certificate.pem(), &key.serialize_pem(), self.force)?;
        Ok((pair, params.not_after))
    }

    pub(crate) fn create_node(
        &self,
        file: &str,
        peer_name: Name,
        addresses: &[Name],
        days: i64,
        now: OffsetDateTime,
    ) -> Created {
        let mut params = parameters(file, now, days);
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        let mut names = vec![peer_name];
        for address in addresses {
            if !names.contains(address) {
                names.push(address.clone());
            }
        }
        self.issue(params, &names, file)
    }

    pub(crate) fn create_client(
        &self,
        file: &str,
        name: &Name,
        days: i64,
        now: OffsetDateTime,
    ) -> Created {
        let mut params = parameters(file, now, days);
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        self.issue(params, std::slice::from_ref(name), file)
    }

    /// Signs and writes a certificate. It ends with the CA, or earlier.
    fn issue(&self, mut params: CertificateParams, names: &[Name], file: &str) -> Created {
        let (issuer, ca_ends) = load_ca(&self.dir)?;
        if params.not_before >= ca_ends {
            let message = format!("the CA has expired on {}", date(ca_ends));
            return Err(
                Failure::new(USAGE, message).hint("Create a new one with `fencepost cert ca`.")
            );
        }
        params.not_after = params.not_after.min(ca_ends);
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.use_authority_key_identifier_extension = true;
        let names: Result<Vec<_>, _> = names.iter().map(Name::to_san).collect();
        params.subject_alt_names = names.map_err(cannot_create)?;
        let key = new_key()?;
        let certificate = params.signed_by(&key, &issuer).map_err(cannot_create)?;
        let pair = Pair::new(&self.dir, file);
        pair.write(&certificate.pem(), &key.serialize_pem(), self.force)?;
        Ok((pair, params.not_after))
    }
}

fn cannot_create(error: rcgen::Error) -> Failure {
    Failure::new(
        UNEXPECTED,
        format_args!("cannot create the certificate: {error}"),
    )
}

fn new_key() -> Result<KeyPair, Failure> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(cannot_create)
}

fn parameters(subject: &str, now: OffsetDateTime, days: i64) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    // X.509 limits this field. Programs read the alternative names.
    let subject: String = subject.chars().take(64).collect();
    params.distinguished_name.push(DnType::CommonName, subject);
    params.not_before = now - BACKDATED;
    params.not_after = now + Duration::days(days);
    params
}

/// Reads the CA in `directory`. While a CA is replaced, `ca.pem` has several certificates, and the key fits one of them.
fn load_ca(directory: &Path) -> Result<(Issuer<'static, KeyPair>, OffsetDateTime), Failure> {
    let paths = Pair::new(directory, "ca");
    if !paths.certificate.exists() {
        let message = format!("there is no {}", paths.certificate.display());
        let hint = "Create a CA with `fencepost cert ca`, or give its directory with --dir.";
        return Err(Failure::new(USAGE, message).hint(hint));
    }
    let key = files::read(&paths.key)?;
    let fail = |why: &str| Failure::new(USAGE, format_args!("{}: {why}", paths.key.display()));
    let key = KeyPair::from_pem(&String::from_utf8_lossy(&key)).map_err(|_| {
        match fencepost_tls::keys::parse(&key) {
            Err(why) => fail(&why),
            Ok(_) => fail("it is not a private key in PKCS #8 format")
                .hint("`openssl pkcs8 -topk8 -nocrypt` converts other formats."),
        }
    })?;
    let public_key = key.subject_public_key_info();
    for certificate in files::read_certificates(&paths.certificate)? {
        let Ok((_, parsed)) = x509_parser::parse_x509_certificate(&certificate) else {
            continue;
        };
        if parsed.public_key().raw == public_key && parsed.is_ca() {
            let ends = parsed.validity().not_after.to_datetime();
            let issuer = Issuer::from_ca_cert_der(&certificate, key).map_err(cannot_create)?;
            return Ok((issuer, ends));
        }
    }
    Err(fail(&format!(
        "it fits no CA in {}",
        paths.certificate.display()
    )))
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
