//! `IDENTITY`: which node a data directory belongs to, and whether it has joined a cluster.
//!
//! The file is short text that operators can read: one `key value` pair per line, followed by a
//! checksum over all previous lines. It is replaced atomically: write a new file, fsync, rename,
//! fsync the directory. It has one of three states:
//!
//! - *forming*: the node has an instance id only. It has never voted and may start over.
//! - *ready*: the node belongs to one cluster permanently.
//! - *retired*: the directory lacks entries that its node had acknowledged. No node starts with it.

use std::fmt;

use thiserror::Error;

pub use fencepost_core::id::{ClusterId, ClusterKey, InstanceId};
use fencepost_core::resource::IssuerName;

/// Identity of a data directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// Raft node id, from 1. Ids of removed nodes are never reused.
    pub node_id: u64,
    /// Random id of this data directory.
    pub instance: InstanceId,
    /// Whether the node belongs to a cluster.
    pub state: IdentityState,
    /// Whether the directory lacks entries that its node had acknowledged. No node may use it
    /// again.
    pub retired: bool,
}

/// Whether a node belongs to a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IdentityState {
    /// Not yet. The node has never voted or stored an entry, and may start over.
    Forming,
    /// Permanently bound to a cluster.
    Ready(ClusterBinding),
}

impl Identity {
    /// Returns the cluster that this node is bound to.
    #[must_use]
    pub fn binding(&self) -> Option<&ClusterBinding> {
        match &self.state {
            IdentityState::Forming => None,
            IdentityState::Ready(binding) => Some(binding),
        }
    }
}

/// The cluster that a node is permanently bound to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterBinding {
    /// Cluster id.
    pub cluster: ClusterId,
    /// Issuer name of the cluster. It is part of every token's scope, so it stays the same even if
    /// the configuration changes.
    pub issuer: IssuerName,
    /// Secret that proves to the members that the cluster accepted this node.
    pub key: ClusterKey,
    /// The founding nodes, this one included, if this node formed the cluster; otherwise empty.
    /// They are durable before the log is initialized, so that a node that crashes in between
    /// repeats the same step.
    pub founders: Vec<Founder>,
}

/// A founding node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Founder {
    /// Raft node id.
    pub node_id: u64,
    /// Instance id of its data directory when the cluster was formed.
    pub instance: InstanceId,
    /// Its peer address.
    pub address: String,
}

impl Founder {
    /// The address ends a line of the file, so it must contain no control character.
    fn can_be_stored(&self) -> bool {
        !self.address.contains(char::is_control)
    }
}

/// Why a node could not be bound to a cluster.
#[derive(Debug, Error)]
pub enum BindingError {
    /// The node belongs to another cluster.
    #[error(
        "this node belongs to cluster {ours} and cannot become part of cluster {theirs}; join \
         that cluster with an empty data directory and a new node id"
    )]
    OtherCluster {
        /// The node's cluster.
        ours: ClusterId,
        /// The requested cluster.
        theirs: ClusterId,
    },
    /// The node uses another issuer name in this cluster.
    #[error("this node belongs to issuer {ours:?} and cannot change to {theirs:?}")]
    OtherIssuer {
        /// The node's issuer name.
        ours: IssuerName,
        /// The requested issuer name.
        theirs: IssuerName,
    },
    /// The node was bound to this cluster with other founding nodes.
    #[error("this node already belongs to cluster {cluster}, with other founding nodes")]
    OtherFounders {
        /// The cluster.
        cluster: ClusterId,
    },
    /// An address contains a control character, which the file format does not allow.
    #[error("the address of node {node_id} in the founding list contains a control character")]
    BadAddress {
        /// The node with this address.
        node_id: u64,
    },
    /// Writing the identity failed.
    #[error(transparent)]
    Store(#[from] super::StoreError),
}

const HEAD: &str = "fencepost identity 1";

pub(super) const NAME: &str = "IDENTITY";

impl Identity {
    pub(super) fn encode(&self) -> String {
        use fmt::Write;
        let mut text = format!(
            "{HEAD}\nnode {}\ninstance {}\n",
            self.node_id, self.instance
        );
        let written = match &self.state {
            IdentityState::Forming => writeln!(text, "state forming"),
            IdentityState::Ready(binding) => binding.encode(self.retired, &mut text),
        };
        written.expect("writing to a string cannot fail");
        let checksum = crc32c::crc32c(text.as_bytes());
        writeln!(text, "checksum {checksum:08x}").expect("writing to a string cannot fail");
        text
    }

    /// Returns the lines before the checksum, if they match it. All formats end with this checksum.
    fn verify(text: &str) -> Option<&str> {
        let body_bytes = text.trim_end_matches('\n').rfind('\n')? + 1;
        let (body, last) = text.split_at_checked(body_bytes)?;
        let checksum = u32::from_str_radix(last.strip_prefix("checksum ")?.trim_end(), 16).ok()?;
        (crc32c::crc32c(body.as_bytes()) == checksum).then_some(body)
    }

    /// Describes the format of a file that [`Self::decode`] refused. Returns `None` if the file is damaged.
    pub(super) fn unknown_format(text: &str) -> Option<String> {
        Some(match Self::verify(text)?.lines().next()? {
            HEAD => format!("{NAME} has unknown fields"),
            head => format!("{NAME} has format {head:?} instead of {HEAD:?}"),
        })
    }

    /// Parses the file. Returns `None` if it is damaged or has an unknown format.
    pub(super) fn decode(text: &str) -> Option<Self> {
        let mut lines = Self::verify(text)?.lines();
        if lines.next()? != HEAD {
            return None;
        }
        let node_id = lines.next()?.strip_prefix("node ")?.parse().ok()?;
        let instance = lines.next()?.strip_prefix("instance ")?.parse().ok()?;
        let name = lines.next()?.strip_prefix("state ")?;
        let state = match name {
            "forming" => IdentityState::Forming,
            "ready" | "retired" => IdentityState::Ready(ClusterBinding::decode(lines)?),
            _ => return None,
        };
        Some(Self {
            node_id,
            instance,
            state,
            retired: name == "retired",
        })
    }
}

impl ClusterBinding {
    fn encode(&self, retired: bool, text: &mut String) -> fmt::Result {
        use fmt::Write;
        let state = if retired { "retired" } else { "ready" };
        writeln!(text, "state {state}\ncluster {}", self.cluster)?;
        writeln!(text, "issuer {}\nkey {}", self.issuer, self.key)?;
        for Founder {
            node_id,
            instance,
            address,
        } in &self.founders
        {
            writeln!(text, "founder {node_id} {instance} {address}")?;
        }
        Ok(())
    }

    fn decode<'a>(lines: impl Iterator<Item = &'a str>) -> Option<Self> {
        let mut lines = lines.peekable();
        let cluster: ClusterId = lines.next()?.strip_prefix("cluster ")?.parse().ok()?;
        let issuer = lines.next()?.strip_prefix("issuer ")?;
        let issuer = IssuerName::new(issuer).ok()?;
        let key = match lines.next_if(|line| line.starts_with("key ")) {
            Some(line) => line.strip_prefix("key ")?.parse().ok()?,
            // Older files have no key. All members of such a cluster use the cluster id instead.
            None => ClusterKey::new(cluster.get()),
        };
        let founders = lines.map(|line| {
            let mut words = line.strip_prefix("founder ")?.splitn(3, ' ');
            let node_id = words.next()?.parse().ok()?;
            let instance = words.next()?.parse().ok()?;
            let founder = Founder {
                node_id,
                instance,
                address: words.next()?.to_owned(),
            };
            founder.can_be_stored().then_some(founder)
        });
        Some(Self {
            cluster,
            issuer,
            key,
            founders: founders.collect::<Option<_>>()?,
        })
    }

    /// Checks whether a node bound to `current` may be bound to `requested`. Returns `true` if nothing
    /// changes.
    pub(super) fn check(current: Option<&Self>, requested: &Self) -> Result<bool, BindingError> {
        let broken = |founder: &&Founder| !founder.can_be_stored();
        if let Some(Founder { node_id, .. }) = requested.founders.iter().find(broken) {
            return Err(BindingError::BadAddress { node_id: *node_id });
        }
        let Some(current) = current else {
            return Ok(false);
        };
        if current.cluster != requested.cluster {
            return Err(BindingError::OtherCluster {
                ours: current.cluster,
                theirs: requested.cluster,
            });
        }
        if current.issuer != requested.issuer {
            return Err(BindingError::OtherIssuer {
                ours: current.issuer.clone(),
                theirs: requested.issuer.clone(),
            });
        }
        // A node that joins a cluster has no founding list, even if it founded this very cluster.
        if !requested.founders.is_empty() && requested.founders != current.founders {
            return Err(BindingError::OtherFounders {
                cluster: current.cluster,
            });
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn founder() -> Identity {
        let founders = (1..=2_u8).map(|n| Founder {
            node_id: n.into(),
            instance: InstanceId::from_bytes([n; 16]),
            address: format!("http://10.0.0.{n}:7101"),
        });
        let binding = ClusterBinding {
            cluster: ClusterId::from_bytes([0xab; 16]),
            issuer: IssuerName::new("orders").unwrap(),
            key: ClusterKey::from_bytes([0xcd; 16]),
            founders: founders.collect(),
        };
        Identity {
            node_id: 1,
            instance: InstanceId::from_bytes([1; 16]),
            state: IdentityState::Ready(binding),
            retired: false,
        }
    }

    #[test]
    fn the_encoding_of_the_file_is_stable() {
        assert_eq!(
            founder().encode(),
            "fencepost identity 1\n\
             node 1\n\
             instance 01010101010101010101010101010101\n\
             state ready\n\
             cluster abababababababababababababababab\n\
             issuer orders\n\
             key cdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcd\n\
             founder 1 01010101010101010101010101010101 http://10.0.0.1:7101\n\
             founder 2 02020202020202020202020202020202 http://10.0.0.2:7101\n\
             checksum 4a7524a6\n"
        );
    }

    #[test]
    fn a_file_without_a_key_uses_the_cluster_id_as_key() {
        let text = "fencepost identity 1\n\
                    node 1\n\
                    instance 01010101010101010101010101010101\n\
                    state ready\n\
                    cluster abababababababababababababababab\n\
                    issuer orders\n\
                    founder 1 01010101010101010101010101010101 http://10.0.0.1:7101\n\
                    founder 2 02020202020202020202020202020202 http://10.0.0.2:7101\n\
                    checksum b8d497f9\n";
        let mut expected = founder();
        if let IdentityState::Ready(binding) = &mut expected.state {
            binding.key = ClusterKey::from_bytes([0xab; 16]);
        }
        assert_eq!(Identity::decode(text), Some(expected));
    }

    #[test]
    fn a_valid_file_is_read_and_a_damaged_one_is_not() {
        let forming = Identity {
            state: IdentityState::Forming,
            ..founder()
        };
        let retired = Identity {
            retired: true,
            ..founder()
        };
        for identity in [founder(), retired, forming] {
            let text = identity.encode();
            assert_eq!(Identity::decode(&text).as_ref(), Some(&identity));
            for cut in 0..text.len() - 1 {
                assert_eq!(Identity::decode(&text[..cut]), None, "cut at {cut}");
            }
            for bit in 0..text.len() * 8 {
                let mut bytes = text.clone().into_bytes();
                bytes[bit / 8] ^= 1 << (bit % 8);
                let damaged = String::from_utf8_lossy(&bytes);
                // Only the case of a checksum digit and the final line break may differ.
                if let Some(read) = Identity::decode(&damaged) {
                    assert_eq!(read, identity, "bit {bit}");
                }
            }
        }
    }

    #[test]
    fn an_address_with_a_control_character_is_not_read() {
        for end in ["\r\r", "\t"] {
            let mut identity = founder();
            if let IdentityState::Ready(binding) = &mut identity.state {
                binding.founders[0].address.push_str(end);
            }
            assert_eq!(Identity::decode(&identity.encode()), None, "{end:?}");
        }
    }

    #[test]
    fn a_node_is_bound_once() {
        let identity = founder();
        let binding = identity.binding().unwrap();
        let adopted = ClusterBinding {
            founders: Vec::new(),
            ..binding.clone()
        };
        assert!(!ClusterBinding::check(None, binding).unwrap());
        assert!(ClusterBinding::check(Some(binding), binding).unwrap());
        assert!(ClusterBinding::check(Some(binding), &adopted).unwrap());
        let other = ClusterBinding {
            cluster: ClusterId::from_bytes([1; 16]),
            ..binding.clone()
        };
        let refused = ClusterBinding::check(Some(binding), &other)
            .unwrap_err()
            .to_string();
        assert!(
            refused.contains("abababab") && refused.contains("01010101"),
            "{refused}"
        );
        let renamed = ClusterBinding {
            issuer: IssuerName::new("invoices").unwrap(),
            ..binding.clone()
        };
        let refused = ClusterBinding::check(Some(binding), &renamed).unwrap_err();
        assert!(matches!(refused, BindingError::OtherIssuer { .. }));
        let mut longer = binding.clone();
        longer.founders.pop();
        let refused = ClusterBinding::check(Some(binding), &longer).unwrap_err();
        assert!(matches!(refused, BindingError::OtherFounders { .. }));
        longer.founders[0].address.push('\n');
        let refused = ClusterBinding::check(None, &longer).unwrap_err();
        assert!(matches!(refused, BindingError::BadAddress { node_id: 1 }));
    }
}
