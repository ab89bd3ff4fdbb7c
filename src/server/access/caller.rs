//! A caller's rights, and the permissions that calls need.

use std::fmt;

use fencepost_core::limits::RESOURCE_NAME_CHARS_MAX;
use fencepost_proto::failure::Failure;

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
