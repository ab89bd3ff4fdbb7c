//! The access token that identifies a client without a certificate.

#[cfg(feature = "tls")]
mod file;

use tokio::sync::watch;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Request, Status};

/// A channel whose calls carry the access token, if there is one.
pub(crate) type AuthorizedChannel = InterceptedService<Channel, AccessToken>;

/// The value of `authorization`.
type Header = MetadataValue<Ascii>;

#[derive(Clone, Default)]
pub(crate) struct AccessToken {
    /// With its version.
    current: Option<watch::Receiver<(Header, u64)>>,
    /// Locked during a read after a refusal, so that a disk that hangs blocks only one thread.
    #[cfg(feature = "tls")]
    file: Option<std::sync::Arc<tokio::sync::Mutex<file::TokenFile>>>,
    #[cfg(feature = "tls")]
    _reloader: Option<std::sync::Arc<fencepost_tls::reload::Reloader>>,
}

impl AccessToken {
    /// Increases when the token is replaced. Streams from before still use the old one.
    pub(crate) fn version(&self) -> u64 {
        self.current.as_ref().map_or(0, |token| token.borrow().1)
    }

    /// Without TLS, there is no token.
    #[cfg(not(feature = "tls"))]
    pub(crate) async fn reread(&self) {}

    pub(crate) fn authorize(&self, channel: Channel) -> AuthorizedChannel {
        InterceptedService::new(channel, self.clone())
    }
}

impl Interceptor for AccessToken {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(token) = &self.current {
            let header = token.borrow().0.clone();
            request.metadata_mut().insert("authorization", header);
        }
        Ok(request)
    }
}
