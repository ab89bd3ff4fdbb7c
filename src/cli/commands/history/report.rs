//! The result of `fencepost history`. Its fields are those of the JSON output.

use fencepost_core::grant::EndedHow;
use serde::{Serialize, Serializer};

use super::time::Time;

#[derive(Debug, Serialize)]
pub(super) struct HistoryReport {
    pub(super) resource: String,
    /// The oldest first.
    pub(super) grants: Vec<PastGrant>,
    /// The limit has cut off older grants.
    pub(super) more: bool,
    /// The source has every grant that ended after this time, except in gaps. `None`: since the cluster formed.
    pub(super) complete_since_unix_ms: Option<u64>,
    #[serde(flatten)]
    pub(super) source: Source,
}

#[derive(Debug, Serialize)]
#[serde(tag = "source", rename_all = "snake_case")]
pub(super) enum Source {
    Cluster {
        node_id: u64,
    },
    AuditLogs {
        last_entry: Time,
        /// `None` if they cannot be determined.
        gaps: Option<Vec<Gap>>,
        damaged_lines: u64,
        /// Newer grants of unknown times are left out, and may belong to the period.
        more_undated: bool,
    },
}

/// Log entries that are in none of the files.
#[derive(Debug, Serialize)]
pub(super) struct Gap {
    pub(super) entries: u64,
    pub(super) from: Time,
    pub(super) to: Time,
}

#[derive(Debug, Serialize)]
pub(super) struct PastGrant {
    pub(super) holder: String,
    pub(super) token: String,
    pub(super) from: Time,
    /// `None` if nothing shows that the grant has ended.
    pub(super) to: Option<Time>,
    pub(super) how: Ending,
    /// The grant is revoked, and nothing shows that it has ended.
    pub(super) revocation_pending: bool,
    /// Of its revocation, pending or not.
    pub(super) reason: Option<String>,
    pub(super) operator: Option<String>,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Ending {
    Ended(EndedHow),
    Held,
    /// The audit logs do not contain its end.
    Unknown,
}

impl Ending {
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Ended(how) => how.as_str(),
            Self::Held => "held",
            Self::Unknown => "unknown",
        }
    }
}

impl Serialize for Ending {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}
