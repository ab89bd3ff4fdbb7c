//! The two keys of a resource.

use fencepost_core::resource::ResourceName;

use super::RedisError;
use crate::redis_script::check_prefix;

/// Builds the keys of resources below a prefix.
#[derive(Debug, Clone)]
pub(super) struct Keys {
    prefix: String,
}

impl Keys {
    pub(super) fn new(prefix: &str) -> Result<Self, RedisError> {
        check_prefix(prefix).map_err(|reason| {
            let prefix = prefix.chars().take(80).collect();
            RedisError::Prefix { prefix, reason }
        })?;
        let prefix = prefix.to_owned();
        Ok(Self { prefix })
    }

    pub(super) fn value(&self, resource: &ResourceName) -> String {
        format!("{}{}", self.prefix, resource.percent_encoded())
    }

    /// A cluster hashes only the part in braces, which is the value's whole key, so that both keys are in one
    /// slot. (Empty braces would not count, but a name is never empty.)
    pub(super) fn mark(&self, resource: &ResourceName) -> String {
        format!("{{{}}}:fencing", self.value(resource))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_readable_and_cannot_leave_their_slot() {
        let keys = Keys::new("app:").unwrap();
        let plain = "jobs-1".parse().unwrap();
        assert_eq!(keys.value(&plain), "app:jobs-1");
        assert_eq!(keys.mark(&plain), "{app:jobs-1}:fencing");
        let odd = "a}b{c d".parse().unwrap();
        assert_eq!(keys.value(&odd), "app:a%7Db%7Bc%20d");
    }

    #[test]
    fn a_prefix_is_checked() {
        for (prefix, complaint) in [
            ("{a}".to_owned(), "braces"),
            ("a".repeat(201), "200 bytes"),
            ("a\nb".to_owned(), "control"),
        ] {
            let message = Keys::new(&prefix).unwrap_err().to_string();
            assert!(message.contains(complaint), "{message}");
            assert!(message.len() < 250);
        }
    }
}
