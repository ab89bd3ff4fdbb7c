//! `fencepost cluster init` and `bundle`. Both check all input before they write a file.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::net::IpAddr;
use std::path::Path;

use fencepost_core::resource::IssuerName;
use time::OffsetDateTime;

use super::bundle::{self, Bundle};
use super::directory::{self, Directory, NODES, Nodes, SETTINGS, parse_host, read_text};
use super::{expiry, known_cluster};
use crate::certificates::access_token::AccessToken;
use crate::certificates::authority::{self, Signed, Target, default_ca_name};
use crate::certificates::files::{self, Pair};
use crate::certificates::names::{self, Name};
use crate::os::unit;
use crate::output::exit::{self, Failure, USAGE};
use crate::output::{OutputFormat, console};
use crate::text::shell::quote;

const CA_DAYS: i64 = 3650;

/// How many nodes a new cluster can have.
const FOUNDER_COUNTS: [usize; 3] = [1, 3, 5];

/// For a directory within a repository. A bundle has the key of its node.
const GITIGNORE: &str = "# Secrets, and files with the paths of one machine. Share and back up the keys in another way.\n\
    *-key.pem\n*.token\n*.header\n*.tar\n*.env\n";

const MISSING_KEY: &str =
    "A clone from Git has no keys: copy them from the original directory, or from its backup.";

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Run it on your own machine. It creates a directory with the name of the issuer, or that of --dir, and refuses one that \
has files.

Example:
  fencepost cluster init --issuer prod node-1.example.org node-2.example.org node-3.example.org")]
pub(crate) struct InitArgs {
    /// DNS names or IP addresses of 1, 3 or 5 machines, under which clients and nodes reach them. Each names exactly one machine
    #[arg(required = true, value_name = "HOST", value_delimiter = ',', value_parser = parse_host)]
    hosts: Vec<Name>,
    /// Name of the cluster for guards. It can never change, and each cluster needs another one
    #[arg(long, value_name = "NAME", value_parser = parse_issuer)]
    issuer: IssuerName,
    /// Days until the certificates expire
    #[arg(long, value_name = "DAYS", default_value = "365", value_parser = authority::days())]
    days: i64,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
It changes only the directory. Install the new bundles afterwards.

Examples:
  fencepost cluster bundle --dir prod    # after you have edited settings.toml or access.toml
  fencepost cluster bundle --dir prod --renew")]
#[command(group = clap::ArgGroup::new("signs").args(["add", "renew"]).multiple(true))]
pub(crate) struct BundleArgs {
    /// List a further node
    #[arg(long, value_name = "HOST", value_delimiter = ',', value_parser = parse_host)]
    add: Vec<Name>,
    /// Forget a node that has left the cluster, and delete its key and its bundle
    #[arg(long, value_name = "HOST", value_delimiter = ',', value_parser = parse_host)]
    remove: Vec<Name>,
    /// Replace the certificates and keys of the nodes and of the operator, but not those of other callers
    #[arg(long)]
    renew: bool,
    /// Days until new certificates expire
    #[arg(requires = "signs")]
    #[arg(long, value_name = "DAYS", default_value = "365", value_parser = authority::days())]
    days: i64,
}

fn parse_issuer(text: &str) -> Result<IssuerName, String> {
    match text {
        "dev" | "memory" => {
            Err("clusters for tests have this name, so guards would accept their tokens".to_owned())
        }
        _ => IssuerName::new(text).map_err(|error| error.to_string()),
    }
}

pub(super) fn init(args: &InitArgs, dir: Option<&Path>) -> exit::CommandResult {
    let issuer = args.issuer.as_str();
    let path = dir.map_or_else(|| issuer.replace('/', "-").into(), Path::to_owned);
    let shown = quote(&path.display().to_string());
    check_founders(&args.hosts)?;
    if path.exists() && !path.read_dir().is_ok_and(|mut all| all.next().is_none()) {
        let hint = "`fencepost cluster bundle` updates the directory of a cluster. For a new cluster, or after an \
            interrupted `init`, choose another --dir.";
        return Err(Failure::new(USAGE, format_args!("{shown} exists already")).hint(hint));
    }
    files::write(&path.join(".gitignore"), GITIGNORE, 0o600, false)?;
    let now = OffsetDateTime::now_utc();
    let target = Target {
        dir: path.clone(),
        force: false,
    };
    target.create_ca(&default_ca_name(now), CA_DAYS.max(args.days), now)?;
    let AccessToken { token, hash } = AccessToken::create();
    let is_v6 = |host: &Name| matches!(host, Name::Ip(IpAddr::V6(_)));
    let any = if args.hosts.iter().any(is_v6) {
        "[::]"
    } else {
        "0.0.0.0"
    };
    let issuer = toml::Value::from(issuer);
    let settings = format!(include_str!("settings.toml.in"), issuer = issuer, any = any);
    let access = format!(include_str!("access.toml.in"), hash = hash);
    files::write(&path.join("app.token"), token + "\n", 0o600, false)?;
    files::write(&path.join("access.toml"), access, 0o600, false)?;
    files::write(&path.join(SETTINGS), settings, 0o600, false)?;
    directory::write_nodes(&path, &(1..).zip(args.hosts.clone()).collect())?;
    known_cluster::enable_pin(&path)?;
    update(&Directory::open(&path)?, false, args.days)?;
    Ok(writeln!(
        console::stdout(OutputFormat::Human),
        "\nWhen all nodes run, form the cluster here: fencepost cluster form --dir {shown}\n\
         An application needs ca.pem and app.token. app.env has its variables, and ops.env yours.\n\n\
         Back up {shown} after these steps, and keep it off the nodes: ca-key.pem can create nodes and callers.\n\
         The nodes need no backup."
    )?)
}

fn check_founders(hosts: &[Name]) -> exit::CommandResult {
    let is_repeated = |host: &&Name| hosts.iter().filter(|other| other == host).count() > 1;
    let message = match (hosts.iter().find(is_repeated), hosts.len()) {
        (Some(host), _) => format!("the host {host} is listed twice; each node needs a machine"),
        (None, 2..) if hosts.contains(&Name::Dns("localhost".to_owned())) => {
            "the other nodes cannot reach the host localhost".to_owned()
        }
        (None, count) if FOUNDER_COUNTS.contains(&count) => return Ok(()),
        (None, count) => format!("a cluster starts with 1, 3 or 5 hosts, not {count}"),
    };
    Err(Failure::new(USAGE, message))
}

pub(super) fn bundle(args: &BundleArgs, path: &Path) -> exit::CommandResult {
    let mut directory = Directory::open(path)?;
    check_same_cluster(&directory)?;
    change_nodes(&mut directory.nodes, args)?;
    update(&directory, args.renew, args.days)?;
    for host in &args.remove {
        for end in [".tar", "-key.pem", ".pem"] {
            let file = path.join(format!("{host}{end}"));
            if file.exists() {
                std::fs::remove_file(file)?;
            }
        }
    }
    let pin = directory.describe_pin()?;
    writeln!(console::stdout(OutputFormat::Human), "{pin}")?;
    if !args.add.is_empty() || !args.remove.is_empty() {
        let advice = "The members of the cluster have not changed: see \"Upgrading and resizing\" in docs/upgrading.md.";
        writeln!(console::stdout(OutputFormat::Human), "{advice}")?;
    }
    Ok(())
}

/// Refuses a list in which an edit has replaced all hosts. That could start a second cluster with the same issuer and CA.
fn check_same_cluster(directory: &Directory) -> exit::CommandResult {
    let (path, peer_name) = (&directory.path, directory.peer_name()?);
    let is_of_node = |name: &&str| {
        let names = names_in(&Pair::new(path, name));
        path.join(format!("{name}.tar")).exists() || names.is_some_and(|it| it.contains(&peer_name))
    };
    let files = directory::file_names(path, &[".pem"])?;
    let known = files.iter().filter_map(|file| file.strip_suffix(".pem"));
    let known = Vec::from_iter(known.filter(is_of_node));
    let mut listed = directory.nodes.values().map(Name::to_string);
    if known.is_empty() || listed.any(|host| is_of_node(&host.as_str())) {
        return Ok(());
    }
    let message = format!(
        "{NODES} lists none of the nodes of this directory ({}), so its bundles would be for a second cluster with the same issuer",
        known.join(", ")
    );
    Err(Failure::new(USAGE, message).hint(format_args!(
        "Undo the edit of {NODES}. Move a cluster with --add and --remove, and make another one with `fencepost cluster init`."
    )))
}

fn change_nodes(nodes: &mut Nodes, args: &BundleArgs) -> exit::CommandResult {
    let is_listed = |nodes: &Nodes, host| nodes.values().any(|listed| listed == host);
    let fail = |message: String| Err(Failure::new(USAGE, message));
    if let Some(host) = args.remove.iter().find(|host| !is_listed(nodes, *host)) {
        return fail(format!("--remove: {host} is not in {NODES}"));
    }
    if nodes.values().all(|host| args.remove.contains(host)) {
        return fail(
            "--remove must leave a member, through which new nodes find the cluster".to_owned(),
        );
    }
    for host in &args.add {
        if args.remove.contains(host) {
            return fail(format!(
                "{host} is in --add and in --remove; a new machine with this name uses the same bundle"
            ));
        }
        if !is_listed(nodes, host) {
            let last = nodes.keys().max().copied().unwrap_or_default();
            nodes.insert(last.saturating_add(1), host.clone());
        }
    }
    nodes.retain(|_, host| !args.remove.contains(host));
    Ok(())
}

/// Creates the missing certificates, or all of them if `renew` is set, and writes the bundles whose contents have changed.
fn update(directory: &Directory, renew: bool, days: i64) -> exit::CommandResult {
    let (path, now) = (&directory.path, OffsetDateTime::now_utc());
    let target = Target {
        dir: path.clone(),
        force: true,
    };
    let pin = directory.pinned_cluster()?;
    let is_kept = |pair: &Pair| pair.certificate.exists() && !renew;
    let (mut signed, mut bundles) = (Vec::<Signed>::new(), Vec::new());
    let mut warnings = BTreeSet::new();
    if !is_kept(&Pair::new(path, "ops")) {
        signed.push(target.sign_client("ops", &Name::Dns("ops.internal".to_owned()), days, now)?);
    }
    for host in directory.nodes.values() {
        let pair = Pair::new(path, &host.to_string());
        let (certificate, key) = if is_kept(&pair) {
            let key = read_text(&pair.key).map_err(|failure| failure.hint(MISSING_KEY))?;
            (read_text(&pair.certificate)?, key)
        } else {
            // A renewal keeps the names that were added with `cert node`.
            let mut names = vec![host.clone()];
            names.extend(names_in(&pair).unwrap_or_default());
            let new =
                target.sign_node(&host.to_string(), directory.peer_name()?, &names, days, now)?;
            let texts = (new.certificate.clone(), new.key.clone());
            signed.push(new);
            texts
        };
        let files = [
            (bundle::SETTINGS, directory.settings_of(host)?),
            (bundle::CA, read_text(&path.join("ca.pem"))?),
            (bundle::ACCESS, read_text(&path.join("access.toml"))?),
            (bundle::CERTIFICATE, certificate),
            (bundle::KEY, key),
        ];
        let bundle = Bundle {
            files: files.into(),
            created: now.unix_timestamp().unsigned_abs(),
        };
        let (config, of_files) = bundle.check(SETTINGS)?;
        warnings.extend(of_files);
        warnings.extend(unit::warnings_of_settings(
            &config,
            &bundle::installed_path(bundle::SETTINGS),
        ));
        let file = path.join(format!("{host}.tar"));
        check_same_issuer(&file, &bundle)?;
        bundles.push((file, bundle));
    }
    for new in signed {
        target.save(new)?;
    }
    directory::write_nodes(path, &directory.nodes)?;
    directory.write_environments(pin)?;
    let mut report = String::new();
    for (file, bundle) in bundles {
        let state = write_if_changed(&file, bundle, directory.has_seen_cluster())?;
        report += &format!("{state:<9}  {}\n", file.display());
    }
    let (certificates, of_certificates) = expiry::report(path, now)?;
    writeln!(
        console::stdout(OutputFormat::Human),
        "{report}\n{certificates}\n\nCopy each new bundle to its machine, and run there as root: fencepost cluster install HOST.tar"
    )?;
    Ok(console::warn(warnings.into_iter().chain(of_certificates))?)
}

fn check_same_issuer(file: &Path, new: &Bundle) -> exit::CommandResult {
    let old = Bundle::read_earlier(file)?.and_then(|old| old.setting("issuer"));
    match old.filter(|old| Some(old) != new.setting("issuer").as_ref()) {
        Some(old) => Err(Failure::new(
            USAGE,
            format_args!("{SETTINGS}: the issuer can never change; set it to {old:?} again"),
        )),
        None => Ok(()),
    }
}

/// Once the directory `has_cluster`, this also replaces a bundle from which the installer of 0.2.0 would form another.
fn write_if_changed(
    file: &Path,
    mut bundle: Bundle,
    has_cluster: bool,
) -> Result<&'static str, Failure> {
    if let Ok(old) = Bundle::read(file) {
        if old.files == bundle.files && (!has_cluster || Bundle::never_forms(file)) {
            return Ok("unchanged");
        }
        // `install` refuses an older bundle, so the order must not depend on the clock.
        bundle.created = bundle.created.max(old.created.saturating_add(1));
    }
    files::write(file, bundle.to_tar()?, 0o600, true)?;
    Ok("new")
}

/// Returns the names in a certificate, if it can be read.
fn names_in(pair: &Pair) -> Option<Vec<Name>> {
    let certificates = files::read_certificates(&pair.certificate).ok()?;
    let (_, certificate) = x509_parser::parse_x509_certificate(certificates.first()?).ok()?;
    let names = names::alternative_names(&certificate);
    Some(names.iter().filter_map(|name| name.parse().ok()).collect())
}
