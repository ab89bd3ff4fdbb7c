//! Raises the limit of open files and derives the connection limit from it.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::config::Config;

/// File descriptors reserved for the database, the audit log, peers and health checks.
const RESERVED: u64 = 512;

/// macOS reports no hard limit, but may refuse a soft limit above this one.
const MACOS_OPEN_MAX: u64 = 10_240;

/// Raises the soft limit of open files to the hard limit. Shells and service managers often start
/// processes with a soft limit of 1,024.
pub(super) fn raise_limit() {
    let limit = getrlimit(Resource::Nofile);
    let wanted = match cfg!(target_os = "macos") {
        true => limit.maximum.or(Some(MACOS_OPEN_MAX)),
        false => limit.maximum,
    };
    // `None` means no limit.
    if limit.current.unwrap_or(u64::MAX) >= wanted.unwrap_or(u64::MAX) {
        return;
    }
    let raised = Rlimit {
        current: wanted,
        maximum: limit.maximum,
    };
    if let Err(error) = setrlimit(Resource::Nofile, raised) {
        tracing::warn!(
            %error,
            current = limit.current,
            "cannot raise the limit of open files"
        );
    }
}

/// Returns the maximum number of client connections: the configured one, or fewer if there are too
/// few file descriptors.
pub(super) fn connections_max(config: &Config) -> usize {
    let Some(descriptors) = getrlimit(Resource::Nofile).current else {
        return config.connections_max;
    };
    let allowed = descriptors.saturating_sub(RESERVED).max(descriptors / 2);
    let allowed = usize::try_from(allowed).unwrap_or(usize::MAX);
    if allowed < config.connections_max {
        tracing::warn!(
            descriptors,
            allowed,
            configured = config.connections_max,
            "too few file descriptors for max-connections: raise the limit (ulimit -n, LimitNOFILE)"
        );
    }
    allowed.min(config.connections_max)
}
