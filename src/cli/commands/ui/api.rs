//! The queries of the page, and how often each may reach the cluster.

use std::sync::Arc;
use std::time::Duration;

use fencepost::Client;
use fencepost_core::limits::RESOURCE_NAME_CHARS_MAX;
use fencepost_core::resource::ResourceName;
use tokio::time::sleep;

use super::reading::now;
use super::shared_reads::{SharedReads, Slot};
use super::{cluster, events, locks};

pub(super) enum BadRequest {
    Path,
    Field(String),
}

#[derive(Clone, PartialEq, Eq)]
enum Query {
    Cluster,
    Caller,
    Usage,
    Locks {
        prefix: String,
        page: Option<String>,
    },
    Oldest {
        prefix: String,
    },
    Lock(ResourceName),
    History(ResourceName),
    Events {
        prefix: String,
    },
}

impl Query {
    fn parse(path: &str, query: &str) -> Result<Self, BadRequest> {
        let field = |name: &str| {
            let mut fields = form_urlencoded::parse(query.as_bytes());
            let found = fields.find(|(key, _)| key == name);
            found.map_or_else(String::new, |(_, value)| value.into_owned())
        };
        let prefix = || match field("prefix") {
            prefix if prefix.chars().count() <= RESOURCE_NAME_CHARS_MAX => Ok(prefix),
            _ => Err(BadRequest::Field(format!(
                "the prefix is longer than {RESOURCE_NAME_CHARS_MAX} characters"
            ))),
        };
        let resource = || {
            let name = ResourceName::new(field("resource").as_str());
            name.map_err(|error| BadRequest::Field(error.to_string()))
        };
        Ok(match path {
            "/api/cluster" => Self::Cluster,
            "/api/caller" => Self::Caller,
            "/api/usage" => Self::Usage,
            "/api/locks" => Self::Locks {
                prefix: prefix()?,
                page: Some(field("page")).filter(|token| !token.is_empty()),
            },
            "/api/oldest" => Self::Oldest { prefix: prefix()? },
            "/api/lock" => Self::Lock(resource()?),
            "/api/history" => Self::History(resource()?),
            "/api/events" => Self::Events { prefix: prefix()? },
            _ => return Err(BadRequest::Path),
        })
    }

    /// The least time between two reads. It is a little less than the interval at which the page polls.
    fn pause(&self) -> Duration {
        Duration::from_millis(match self {
            Self::Locks { .. } | Self::Lock(_) | Self::Events { .. } => 900,
            Self::Cluster | Self::Caller | Self::Usage => 1900,
            Self::History(_) | Self::Oldest { .. } => 2900,
        })
    }

    /// The age from which a reading is stale.
    fn age_max(&self) -> Duration {
        Duration::from_secs(match self {
            Self::Locks { .. } | Self::Lock(_) | Self::Events { .. } => 4,
            Self::History(_) | Self::Oldest { .. } | Self::Usage => 7,
            // The check of the members waits for those that hang.
            Self::Cluster | Self::Caller => 10,
        })
    }

    async fn read(self, client: Client, slot: Arc<Slot>) {
        let result = match &self {
            Self::Cluster => cluster::members(&client).await,
            Self::Caller => cluster::caller(&client).await,
            Self::Usage => cluster::usage(&client).await,
            Self::Locks { prefix, page } => locks::list(&client, prefix, page.as_deref()).await,
            Self::Oldest { prefix } => locks::oldest(&client, prefix).await,
            Self::Lock(resource) => locks::details(&client, resource).await,
            Self::History(resource) => locks::history(&client, resource).await,
            Self::Events { prefix } => match events::follow(&client, prefix, &slot).await {
                Ok(()) => return,
                Err(error) => Err(error),
            },
        };
        slot.reading.send_modify(|reading| match result {
            Ok(data) => reading.set(data, now()),
            Err(error) => reading.fail(&error),
        });
        sleep(self.pause()).await;
    }
}

pub(super) struct Api {
    client: Client,
    reads: SharedReads<Query>,
}

impl Api {
    pub(super) fn new(client: Client) -> Self {
        let reads = SharedReads::new();
        Self { client, reads }
    }

    /// Returns a reading as JSON. A failure of the cluster is a part of the reading.
    pub(super) async fn get(&self, path: &str, query: &str) -> Result<String, BadRequest> {
        let query = Query::parse(path, query)?;
        let read = |slot| query.clone().read(self.client.clone(), slot);
        let slot = self.reads.get(&query, read).await;
        let json = slot.reading.borrow().to_json(query.age_max(), now());
        Ok(json)
    }
}
