//! The access file: which caller may do what.

use std::{
    collections::{BTreeMap, HashMap},
    fmt,
    path::Path,
    sync::Arc,
};

use fencepost_core::limits::{ACCESS_FILE_BYTES_MAX, CALLER_CHARS_MAX, RESOURCE_NAME_CHARS_MAX};
use fencepost_core::{input_file, secrets};
use fencepost_proto::failure::Failure;
use serde::Deserialize;
use sha2::{Digest, Sha256};
use toml_parser::lexer::TokenKind;

use super::limits::{self, CallerLimits};
use super::warnings;

/// The SHA-256 hash of an access token. The file has no token itself.
pub(super) type TokenHash = [u8; 32];

const HASH_PREFIX: &str = "sha256:";

/// The most tables and arrays in a file; a caller has up to six. The parser needs over 1 KiB for a table, which
/// takes two bytes in a dotted key. So the limit on the size alone would allow 660 MiB.
const CONTAINERS_MAX: usize = 100_000;

/// The name that stands for all resources.
pub(super) const EVERYTHING: &str = "*";

/// What a call needs: a right, and where.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Permission<'a> {
    /// The right.
    pub right: Right,
    /// Where it is needed.
    pub scope: Scope<'a>,
}

/// What a caller may do with a resource, or with the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Right {
    /// To see grants and events.
    Read,
    /// To acquire, renew and release. Includes `Read`.
    Hold,
    /// To use the guard register.
    Admit,
    /// To operate the cluster. Includes `Read` for all resources.
    Operate,
}

/// The resources that a call concerns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope<'a> {
    /// One resource.
    Resource(&'a str),
    /// All resources with this prefix.
    Prefix(&'a str),
    /// The cluster.
    Cluster,
}

impl<'a> Permission<'a> {
    pub(super) fn resource(&self) -> Option<&'a str> {
        match self.scope {
            Scope::Resource(name) => Some(name),
            Scope::Prefix(_) | Scope::Cluster => None,
        }
    }
}

impl Right {
    /// The key in the access file.
    pub(super) fn key(self) -> &'static str {
        match self {
            Right::Read => "read",
            Right::Hold => "hold",
            Right::Admit => "admit",
            Right::Operate => "operate",
        }
    }
}

impl fmt::Display for Scope<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Scope::Resource(name) => write!(f, "`{name}`"),
            Scope::Prefix("") => f.write_str("all resources"),
            Scope::Prefix(prefix) => write!(f, "all resources that start with `{prefix}`"),
            Scope::Cluster => f.write_str("the cluster"),
        }
    }
}

impl Scope<'_> {
    /// Refuses names that are too long, before they are logged.
    pub(super) fn check_length(self) -> Result<(), Failure> {
        let (field, name) = match self {
            Scope::Resource(name) => ("resource", name),
            Scope::Prefix(prefix) => ("prefix", prefix),
            Scope::Cluster => return Ok(()),
        };
        if name.chars().nth(RESOURCE_NAME_CHARS_MAX).is_none() {
            return Ok(());
        }
        let limit = format!("at most {RESOURCE_NAME_CHARS_MAX} Unicode scalars");
        Err(Failure::invalid(field, limit))
    }

    /// Whether an entry of the access file covers the whole scope.
    fn is_covered_by(self, entry: &str) -> bool {
        match self {
            _ if entry == EVERYTHING => true,
            Scope::Resource(name) if entry.ends_with('/') => name.starts_with(entry),
            Scope::Resource(name) => name == entry,
            Scope::Prefix(prefix) => entry.ends_with('/') && prefix.starts_with(entry),
            Scope::Cluster => false,
        }
    }
}

/// A caller and its rights.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Caller {
    /// Its name, which is part of the names of its holders.
    pub name: String,
    /// Where it may read, without the resources that it may hold.
    pub read: Vec<String>,
    /// Where it may acquire, renew and release.
    pub hold: Vec<String>,
    /// Where it may use the guard register.
    pub admit: Vec<String>,
    /// Whether it may operate the cluster.
    pub operate: bool,
}

impl Caller {
    pub(super) fn has_any_right(&self) -> bool {
        let lists = [&self.read, &self.hold, &self.admit];
        self.operate || lists.iter().any(|entries| !entries.is_empty())
    }

    pub(super) fn has(&self, needed: Permission<'_>) -> bool {
        let covers = |entries: &[String]| {
            let mut entries = entries.iter();
            entries.any(|entry| needed.scope.is_covered_by(entry))
        };
        match needed.right {
            Right::Read => self.operate || covers(&self.read) || covers(&self.hold),
            Right::Hold => covers(&self.hold),
            Right::Admit => covers(&self.admit),
            Right::Operate => self.operate,
        }
    }
}

/// All callers.
#[derive(Debug)]
pub struct AccessRules {
    by_name: BTreeMap<String, (Arc<Caller>, CallerLimits)>,
    by_certificate: HashMap<String, Arc<Caller>>,
    by_token: HashMap<TokenHash, Arc<Caller>>,
    /// Identifies the contents of the file, which must be the same on all nodes.
    pub(super) hash: u64,
    /// Describes each entry that can never have an effect.
    pub(crate) warnings: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CallerTable {
    #[serde(default)]
    certificates: Vec<String>,
    #[serde(default)]
    tokens: Vec<String>,
    #[serde(default)]
    read: Vec<String>,
    #[serde(default)]
    hold: Vec<String>,
    #[serde(default)]
    admit: Vec<String>,
    #[serde(default)]
    operate: bool,
    max_grants: Option<toml::Value>,
    max_waiters: Option<toml::Value>,
    max_ttl: Option<toml::Value>,
}

impl CallerTable {
    /// A table with rights may lack credentials, so that an operator can remove those that have leaked.
    fn has_no_caller(&self) -> bool {
        let credentials = [&self.certificates, &self.tokens];
        let rights = [&self.read, &self.hold, &self.admit];
        !self.operate && credentials.into_iter().chain(rights).all(Vec::is_empty)
    }
}

impl AccessRules {
    /// Reads an access file.
    ///
    /// # Errors
    ///
    /// The path, followed by why the file cannot be read or by its first mistake.
    pub fn read(path: &Path) -> Result<Self, String> {
        Self::load(path).map_err(|why| secrets::hide(&format!("{}: {why}", path.display())))
    }

    /// Like [`Self::read`], for callers that report the path themselves.
    pub(super) fn load(path: &Path) -> Result<Self, String> {
        let text = input_file::read_text(path, ACCESS_FILE_BYTES_MAX)
            .map_err(|error| error.to_string())?;
        Self::parse(&text)
    }

    /// Parses an access file.
    ///
    /// # Errors
    ///
    /// The first mistake, with the caller and the key that it concerns.
    pub fn parse(text: &str) -> Result<Self, String> {
        check_containers(text)?;
        let tables: BTreeMap<toml::Spanned<String>, CallerTable> =
            toml::from_str(text).map_err(|error| input_file::describe_parse_error(&error))?;
        if tables.is_empty() {
            return Err("it names no caller, so no call would be accepted".to_owned());
        }
        let mut rules = AccessRules {
            by_name: BTreeMap::new(),
            by_certificate: HashMap::new(),
            by_token: HashMap::new(),
            hash: content_hash(text),
            warnings: Vec::new(),
        };
        for (name, table) in tables {
            // An invalid name may be a token of any form.
            check_caller_name(name.get_ref()).map_err(|error| {
                let line = text[..name.span().start].split('\n').count();
                format!("line {line}: {error}")
            })?;
            let name = name.get_ref();
            let in_table = |message| secrets::hide(&format!("[{name}]: {message}"));
            let warnings = rules.add(name, table).map_err(in_table)?;
            rules.warnings.extend(warnings.into_iter().map(in_table));
        }
        Ok(rules)
    }

    /// Returns the warnings about the table.
    fn add(&mut self, name: &str, table: CallerTable) -> Result<Vec<String>, String> {
        for (key, entries) in [
            ("read", &table.read),
            ("hold", &table.hold),
            ("admit", &table.admit),
        ] {
            for entry in entries {
                check_entry(entry).map_err(|error| format!("{key} has `{entry}`: {error}"))?;
            }
        }
        let limits = CallerLimits {
            max_grants: limits::parse_count("max_grants", table.max_grants.as_ref())?,
            max_waiters: limits::parse_count("max_waiters", table.max_waiters.as_ref())?,
            max_ttl: limits::parse_ttl("max_ttl", table.max_ttl.as_ref())?,
        };
        if limits != CallerLimits::default() && table.has_no_caller() {
            return Err(
                "it has only limits, and no credentials or rights: move the limits to the table of the caller".into(),
            );
        }
        let caller = Arc::new(Caller {
            name: name.to_owned(),
            read: table.read,
            hold: table.hold,
            admit: table.admit,
            operate: table.operate,
        });
        let repeated = |other: Arc<Caller>| match other.name == name {
            true => "is listed twice".to_owned(),
            false => format!("is also in [{}]", other.name),
        };
        for certificate in &table.certificates {
            check_certificate_name(certificate)?;
            if let Some(other) = self
                .by_certificate
                .insert(certificate.clone(), Arc::clone(&caller))
            {
                let repeated = repeated(other);
                return Err(format!("the certificate name `{certificate}` {repeated}"));
            }
        }
        let mut hashes = Vec::new();
        for token in table.tokens {
            let hash = parse_hash(&token).ok_or_else(|| {
                // It may be the token itself, which is secret.
                format!(
                    "an entry of tokens is not a hash: it must be {HASH_PREFIX} and 64 hexadecimal digits, as \
                     printed by `fencepost token`"
                )
            })?;
            if let Some(other) = self.by_token.insert(hash, Arc::clone(&caller)) {
                return Err(format!("an entry of tokens {}", repeated(other)));
            }
            hashes.push(hash);
        }
        let mut warnings = warnings::about_credentials(&table.certificates, &hashes);
        if warnings.is_empty() && !caller.has_any_right() {
            warnings.push("it has no rights: add read, hold, admit or operate".to_owned());
        }
        warnings.extend(warnings::about_rights(&caller));
        warnings.extend(warnings::about_limits(&caller, limits));
        self.by_name.insert(name.to_owned(), (caller, limits));
        Ok(warnings)
    }

    /// The names of all callers in order, with their limits.
    pub(crate) fn callers(&self) -> impl ExactSizeIterator<Item = (&str, CallerLimits)> {
        let callers = self.by_name.iter();
        callers.map(|(name, (_, limits))| (name.as_str(), *limits))
    }

    /// Returns `None` if the file has no such caller.
    pub(crate) fn limits(&self, name: &str) -> Option<CallerLimits> {
        self.by_name.get(name).map(|(_, limits)| *limits)
    }

    pub(crate) fn is_operator(&self, name: &str) -> bool {
        let found = self.by_name.get(name);
        found.is_some_and(|(caller, _)| caller.operate)
    }

    /// The callers whose certificates have one of these names.
    pub(super) fn by_certificate<'a>(
        &'a self,
        names: &'a [String],
    ) -> impl Iterator<Item = &'a Arc<Caller>> {
        names
            .iter()
            .filter_map(|name| self.by_certificate.get(name))
    }

    pub(super) fn by_token(&self, token: &TokenHash) -> Option<&Arc<Caller>> {
        self.by_token.get(token)
    }
}

/// A hash with 48 bits, which a metric represents exactly.
fn content_hash(text: &str) -> u64 {
    let [a, b, c, d, e, f, ..] = token_hash(text);
    u64::from_be_bytes([0, 0, a, b, c, d, e, f])
}

/// Returns the hash of an access token.
pub(super) fn token_hash(token: &str) -> TokenHash {
    Sha256::digest(token.as_bytes()).into()
}

fn parse_hash(text: &str) -> Option<TokenHash> {
    let digits = text.strip_prefix(HASH_PREFIX)?;
    if digits.len() != 64 || !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return None;
    }
    let mut hash = [0; 32];
    for (byte, pair) in hash.iter_mut().zip(digits.as_bytes().chunks(2)) {
        *byte = u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok()?;
    }
    Some(hash)
}

fn check_caller_name(name: &str) -> Result<(), String> {
    let is_plain = |c: char| !c.is_whitespace() && !c.is_control() && c != '/';
    if (1..=CALLER_CHARS_MAX).contains(&name.chars().count()) && name.chars().all(is_plain) {
        return Ok(());
    }
    Err(format!(
        "the name of a caller must have 1 to {CALLER_CHARS_MAX} characters, without `/` and blanks"
    ))
}

fn check_entry(entry: &str) -> Result<(), String> {
    if entry == EVERYTHING {
        return Ok(());
    }
    if entry.is_empty() || entry.chars().count() > RESOURCE_NAME_CHARS_MAX {
        return Err(format!(
            "it must have 1 to {RESOURCE_NAME_CHARS_MAX} characters"
        ));
    }
    if entry.contains('*') {
        return Err(
            "`*` alone stands for all resources. For all below a name, end it in `/`".into(),
        );
    }
    Ok(())
}

fn check_certificate_name(name: &str) -> Result<(), String> {
    if name.is_empty() || name.contains(|c: char| c == '*' || c.is_whitespace()) {
        return Err(format!(
            "certificates has `{name}`: name one DNS name or URI, without wildcards"
        ));
    }
    Ok(())
}

fn check_containers(text: &str) -> Result<(), String> {
    let tokens = toml_parser::Source::new(text).lex();
    let mut containers = tokens.filter(|token| {
        matches!(
            token.kind(),
            TokenKind::Dot | TokenKind::LeftSquareBracket | TokenKind::LeftCurlyBracket
        )
    });
    match containers.nth(CONTAINERS_MAX) {
        Some(_) => Err(format!(
            "it has more than {CONTAINERS_MAX} tables and arrays"
        )),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_many_tables_are_refused_before_they_are_parsed() {
        let dots = ".a".repeat(CONTAINERS_MAX + 1);
        let error = AccessRules::parse(&format!("a{dots} = 1")).unwrap_err();
        assert_eq!(error, "it has more than 100000 tables and arrays");
        AccessRules::parse(&format!("[ops] # {dots}")).unwrap();
    }

    #[test]
    fn an_error_names_the_file() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("invalid"), "[ops").unwrap();
        for name in ["invalid", "missing"] {
            let path = dir.path().join(name);
            let error = AccessRules::read(&path).unwrap_err();
            assert!(error.starts_with(path.to_str().unwrap()), "{error}");
        }
    }

    const FILE: &str = r#"
        [billing]
        certificates = ["spiffe://corp/ns/shop/sa/billing"]
        hold = ["orders/", "reports/daily"]
        admit = ["printer"]
        [nightly]
        tokens = ["sha256:9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08"]
        read = ["*"]
        [ops]
        certificates = ["ops.internal"]
        operate = true
    "#;

    fn caller(name: &str) -> Arc<Caller> {
        let rules = AccessRules::parse(FILE).unwrap();
        let mut callers = rules
            .by_certificate
            .into_values()
            .chain(rules.by_token.into_values());
        callers.find(|caller| caller.name == name).unwrap()
    }

    fn has(name: &str, right: Right, scope: Scope<'_>) -> bool {
        caller(name).has(Permission { right, scope })
    }

    #[test]
    fn an_entry_covers_one_name_or_everything_below_it() {
        use Scope::{Prefix, Resource};
        for (scope, expected) in [
            (Resource("orders/42"), true),
            (Resource("orders-secret"), false),
            (Resource("orders"), false),
            (Resource("reports/daily"), true),
            (Resource("reports/daily/1"), false),
            (Prefix("orders/"), true),
            (Prefix("orders/4"), true),
            (Prefix("orders"), false),
            (Prefix(""), false),
            // It would also list `reports/daily-secret`.
            (Prefix("reports/daily"), false),
        ] {
            for right in [Right::Hold, Right::Read] {
                assert_eq!(has("billing", right, scope), expected, "{right:?} {scope}");
            }
            assert!(!has("billing", Right::Admit, scope));
            assert!(has("nightly", Right::Read, scope) && has("ops", Right::Read, scope));
            assert!(!has("nightly", Right::Hold, scope) && !has("ops", Right::Hold, scope));
        }
    }

    #[test]
    fn only_operators_operate() {
        let operate = |name| has(name, Right::Operate, Scope::Cluster);
        assert!(operate("ops") && !operate("billing") && !operate("nightly"));
    }

    #[test]
    fn certificates_and_tokens_identify_a_caller() {
        let rules = AccessRules::parse(FILE).unwrap();
        let names = ["other".to_owned(), "ops.internal".to_owned()];
        let found: Vec<_> = rules.by_certificate(&names).map(|one| &*one.name).collect();
        assert_eq!(found, ["ops"]);
        assert_eq!(rules.by_token(&token_hash("test")).unwrap().name, "nightly");
        assert!(rules.by_token(&token_hash("Test")).is_none());
    }

    #[test]
    fn mistakes_are_refused_with_the_caller_and_the_key() {
        for (file, part) in [
            ("", "names no caller"),
            ("[a]\nholds = []", "holds"),
            ("[a]\nhold = [\"x*\"]", "[a]: hold has `x*`"),
            ("[a]\nhold = [\"\"]", "1 to 160 characters"),
            ("[\"a/b\"]", "without `/`"),
            ("[a]\ntokens = [\"secret\"]", "is not a hash"),
            ("[a]\ncertificates = [\"*.x\"]", "without wildcards"),
            ("[a]\ncertificates = ['x', 'x']", "`x` is listed twice"),
            (
                "[a]\ncertificates = [\"x\"]\n[b]\ncertificates = [\"x\"]",
                "[b]: the certificate name `x` is also in [a]",
            ),
        ] {
            let error = AccessRules::parse(file).unwrap_err();
            assert!(error.contains(part), "`{part}` is in: {error}");
        }
    }
}
