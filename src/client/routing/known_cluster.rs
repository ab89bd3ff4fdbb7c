//! The cluster that a client belongs to, and the highest log index that the client has seen it apply.
//!
//! Two cluster ids among the endpoints of a client mean that it is misconfigured, or that the cluster lost its disks
//! and was formed anew. The client follows the new cluster only if the old one no longer answers, and the new tokens
//! are higher. Tokens of two clusters must never be mixed up.

use fencepost_core::grant::{AskedAt, ClusterId};
use fencepost_core::limits::TOKEN_TERM_SHIFT;
use fencepost_core::sequencer::IssuerName;
use fencepost_proto::v1::{ResponseHeader, StatusResponse};

use crate::base::address::Address;
use crate::base::error::ClusterMismatch;

#[derive(Debug, Clone)]
pub(crate) struct KnownCluster {
    pub(crate) id: ClusterId,
    pub(crate) issuer: IssuerName,
    /// The endpoint that answered first.
    pub(crate) endpoint: Address,
    /// The highest log index that the cluster is known to have applied.
    pub(crate) applied_index: u64,
    /// The highest token that the cluster is known to have issued; 0 if none.
    pub(crate) last_token: u64,
}

/// What the responses of other clusters mean for a client.
#[derive(Debug)]
pub(crate) enum Succession {
    /// This cluster has replaced the known one. All its tokens are greater than the number.
    ReplacedBy(KnownCluster, u64),
    /// The new cluster issues no tokens yet, or no node has answered.
    Undecided,
    /// The endpoints belong to different clusters.
    Conflict,
}

impl KnownCluster {
    /// The state to send with a request: the cluster applies every request sent from now on after this index.
    pub(crate) fn asked_at(&self) -> AskedAt {
        AskedAt {
            cluster: self.id,
            applied: self.applied_index,
        }
    }

    /// Decides whether another cluster has replaced this one, from the responses of all endpoints that answer: this
    /// cluster no longer does, the issuer is the same, and the new tokens are higher.
    pub(crate) fn succession(&self, statuses: &[(Address, StatusResponse)]) -> Succession {
        let mut newest: Option<(KnownCluster, u64)> = None;
        for (endpoint, status) in statuses {
            let mut cluster = None;
            let checked = check_header(&mut cluster, None, status.header.as_ref(), endpoint);
            let (Ok(()), Some(mut cluster)) = (checked, cluster) else {
                return Succession::Conflict;
            };
            let other_id = newest.as_ref().is_some_and(|(new, _)| new.id != cluster.id);
            if cluster.id == self.id || cluster.issuer != self.issuer || other_id {
                return Succession::Conflict;
            }
            cluster.last_token = status.last_token;
            let above = match (status.floor, status.last_token) {
                (0, 0) => 0,
                (floor, _) => floor.saturating_add(status.term << TOKEN_TERM_SHIFT),
            };
            if newest.as_ref().is_none_or(|(_, highest)| above > *highest) {
                newest = Some((cluster, above));
            }
        }
        match newest {
            None | Some((_, 0)) => Succession::Undecided,
            Some((new, above)) if above > self.last_token => Succession::ReplacedBy(new, above),
            Some(_) => Succession::Conflict,
        }
    }
}

/// Another cluster has answered than the one that the client knows.
#[derive(Debug, Clone)]
pub(crate) enum ClusterConflict {
    /// It may have replaced the known one.
    Suspected(Box<ClusterMismatch>),
    /// It has not. Every further call fails, until a client with a configured cluster recovers (`call::recovery`).
    Certain(Box<ClusterMismatch>),
}

#[derive(Debug)]
pub(crate) enum HeaderError {
    /// The node is not part of a cluster yet; with its reason, which may be empty.
    Forming(String),
    OtherCluster(Box<ClusterMismatch>),
    Malformed(&'static str),
}

/// Compares the header of a response from `endpoint` with the known cluster, or with the `expected` one before
/// the first response, and updates what is known.
pub(crate) fn check_header(
    known: &mut Option<KnownCluster>,
    expected: Option<ClusterId>,
    header: Option<&ResponseHeader>,
    endpoint: &Address,
) -> Result<(), HeaderError> {
    let header = header.ok_or(HeaderError::Malformed("the response has no header"))?;
    if header.cluster_id.is_empty() {
        return Err(HeaderError::Forming(header.why_no_part.clone()));
    }
    let cluster = header.cluster_id.parse::<ClusterId>().map_err(|_| {
        HeaderError::Malformed("the cluster_id in the response header is not 32 hexadecimal digits")
    })?;
    match known {
        Some(known) if known.id == cluster => {
            known.applied_index = known.applied_index.max(header.applied_index);
            if known.issuer.as_str() == header.issuer {
                return Ok(());
            }
            Err(HeaderError::Malformed(
                "nodes of the same cluster have different issuers",
            ))
        }
        Some(known) => Err(HeaderError::OtherCluster(Box::new(ClusterMismatch {
            first: known.id,
            first_endpoint: Some(known.endpoint.clone()),
            second: cluster,
            second_endpoint: endpoint.clone(),
        }))),
        None if expected.is_some_and(|expected| expected != cluster) => {
            Err(HeaderError::OtherCluster(Box::new(ClusterMismatch {
                first: expected.unwrap_or(cluster),
                first_endpoint: None,
                second: cluster,
                second_endpoint: endpoint.clone(),
            })))
        }
        None => {
            let issuer = IssuerName::new(header.issuer.as_str()).map_err(|_| {
                HeaderError::Malformed("the issuer in the response header is not a valid name")
            })?;
            *known = Some(KnownCluster {
                id: cluster,
                issuer,
                endpoint: endpoint.clone(),
                applied_index: header.applied_index,
                last_token: 0,
            });
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(cluster: u128, applied_index: u64) -> ResponseHeader {
        ResponseHeader {
            cluster_id: ClusterId::new(cluster).to_string(),
            issuer: "here".to_owned(),
            applied_index,
            ..ResponseHeader::default()
        }
    }

    #[test]
    fn the_applied_index_never_decreases() {
        let (mut known, node) = (None, "a:1".parse().unwrap());
        for (applied, expected) in [(5, 5), (3, 5), (9, 9)] {
            check_header(&mut known, None, Some(&header(1, applied)), &node).unwrap();
            assert_eq!(known.as_ref().unwrap().asked_at().applied, expected);
        }
    }

    #[test]
    fn a_mismatch_names_both_cluster_ids_and_endpoints() {
        let mut known = None;
        check_header(
            &mut known,
            None,
            Some(&header(1, 1)),
            &"a:1".parse().unwrap(),
        )
        .unwrap();
        let error = check_header(
            &mut known,
            None,
            Some(&header(2, 1)),
            &"b:1".parse().unwrap(),
        )
        .unwrap_err();
        let HeaderError::OtherCluster(mismatch) = error else {
            panic!("expected a mismatch, got {error:?}")
        };
        let text = mismatch.to_string();
        for part in [
            "a:1",
            "b:1",
            &mismatch.first.to_string(),
            &mismatch.second.to_string(),
        ] {
            assert!(text.contains(part), "{text}");
        }
    }

    #[test]
    fn an_invalid_header_is_rejected() {
        let (mut known, node) = (None, "a:1".parse().unwrap());
        assert!(matches!(
            check_header(&mut known, None, None, &node),
            Err(HeaderError::Malformed(_))
        ));
        let forming = ResponseHeader::default();
        assert!(matches!(
            check_header(&mut known, None, Some(&forming), &node),
            Err(HeaderError::Forming(_))
        ));
        let mut malformed = header(1, 1);
        malformed.cluster_id = "xyz".to_owned();
        assert!(matches!(
            check_header(&mut known, None, Some(&malformed), &node),
            Err(HeaderError::Malformed(_))
        ));
        assert!(known.is_none());
    }
}
