//! A position in the event history of a cluster, from which a watch can continue.

use std::fmt;
use std::str::FromStr;

use fencepost_core::grant::{ClusterId, ClusterIdError};

/// A position in the event history of one cluster: everything up to this log index. The text form is
/// `<cluster>:<index>`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Cursor {
    /// The cluster. A new cluster has a new history. Restored copies of the data directories keep the id, so
    /// discard cursors after a restore.
    pub cluster: ClusterId,
    /// The log index.
    pub index: u64,
}

/// The text is not a cursor.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CursorError {
    /// The text does not have the form `<cluster>:<index>`.
    #[error("not a cursor: give <cluster id>:<log index>, as a watch prints it")]
    Shape,
    /// The cluster id is not valid.
    #[error(transparent)]
    Cluster(#[from] ClusterIdError),
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.cluster, self.index)
    }
}

impl FromStr for Cursor {
    type Err = CursorError;

    fn from_str(text: &str) -> Result<Self, CursorError> {
        let (cluster, index) = text.split_once(':').ok_or(CursorError::Shape)?;
        Ok(Self {
            cluster: cluster.parse()?,
            index: index.parse().map_err(|_| CursorError::Shape)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_printed_cursor_can_be_parsed_and_other_text_is_rejected() {
        let cursor = Cursor {
            cluster: ClusterId::new(7),
            index: u64::MAX,
        };
        assert_eq!(cursor.to_string().parse(), Ok(cursor));
        let cluster = ClusterId::new(7).to_string();
        for invalid in [
            "",
            ":",
            "7",
            &cluster,
            &format!("{cluster}:"),
            &format!("{cluster}:-1"),
            &format!("{cluster}:1:2"),
            "xyz:1",
        ] {
            assert!(invalid.parse::<Cursor>().is_err(), "{invalid:?}");
        }
    }
}
