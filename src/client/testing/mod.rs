//! A cluster in memory, for the tests of an application. It needs the feature `testing`.
//!
//! Its one [`node`] runs the state machine of a real node, and answers the [`calls`] and [`watch`]es of real clients. They
//! reach it through [a connection](transport) that opens no socket.

mod calls;
mod messages;
mod node;
mod transport;
mod watch;

use std::fmt;
use std::sync::Arc;

use fencepost_core::resource::{Holder, ResourceName};
use fencepost_core::sequencer::IssuerName;
use fencepost_core::token::Token;

use crate::api::{Client, Environment};
use crate::base::settings::{Options, SettingsError};
use node::Node;

/// A cluster inside this process, which can simulate a busy lock, a lost lease or an outage. Clones share it.
///
/// ```
/// use fencepost::{HoldError, Options, testing::MemoryCluster};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let cluster = MemoryCluster::isolated();
/// let client = cluster.client(Options::default())?;
/// let resource = "reports".parse()?;
///
/// let lock = client.hold(&resource).await?;
/// cluster.occupy(&resource, &"another holder".parse()?);
/// assert!(lock.check().is_err());
/// assert!(matches!(client.hold(&resource).await, Err(HoldError::HeldByOther { .. })));
/// # Ok(())
/// # }
/// ```
///
/// It has every kind of hold, tickets, `inspect`, `list`, watches and the guard register. It refuses the calls of
/// operators, such as `history`. Leases expire on the real clock, so do not pause that of tokio.
///
/// Its tokens are below all real ones. They increase across all such clusters, so a guarded table can outlast one.
#[derive(Clone)]
pub struct MemoryCluster(Arc<Node>);

impl MemoryCluster {
    /// Creates an empty cluster with the issuer `memory`.
    #[must_use]
    pub fn isolated() -> Self {
        Self::with_issuer(IssuerName::new("memory").expect("this is a valid name"))
    }

    /// Creates an empty cluster with the issuer that your guard accepts.
    #[must_use]
    pub fn with_issuer(issuer: IssuerName) -> Self {
        Self(Arc::new(Node::new(issuer)))
    }

    /// Creates a client of this cluster. Of the `options`, it uses only the timeout and the listener.
    ///
    /// # Errors
    ///
    /// If the operating system cannot start the thread for the listener.
    pub fn client(&self, options: Options) -> Result<Client, SettingsError> {
        let options = Options {
            timeout: options.timeout,
            listener: options.listener,
            ..Options::default().single_calls(true).follow_members(false)
        };
        let environment = Environment {
            connector: transport::connector(&self.0),
            ..Environment::default()
        };
        let client = Client::connect_with(environment, [node::ADDRESS], options)?;
        self.0.state().add_client(&client.renewer);
        Ok(client)
    }

    /// Grants `resource` to `holder` for 24 h, or until you [revoke](Self::revoke) it, and returns the token. The present
    /// holder has lost its lock when this returns, and waiters join the queue again.
    ///
    /// # Panics
    ///
    /// If the cluster is at a limit of grants.
    pub fn occupy(&self, resource: &ResourceName, holder: &Holder) -> Token {
        self.0.state().occupy(resource, holder)
    }

    /// Ends the grant of `resource`, if it has one. Its holder has lost the lock when this returns.
    pub fn revoke(&self, resource: &ResourceName) {
        self.0.state().revoke(resource);
    }

    /// Begins or ends an outage, in which the cluster answers no call. Waiters lose their positions. Calls and leases fail
    /// only at their deadlines, so choose a short timeout and TTL.
    pub fn set_available(&self, is_available: bool) {
        self.0.state().set_available(is_available);
    }
}

impl fmt::Debug for MemoryCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryCluster").finish_non_exhaustive()
    }
}
