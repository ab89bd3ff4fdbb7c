//! TLS for clients.

use std::{sync::Arc, time::Duration};

use fencepost_dial::Dialer;
use tokio_rustls::rustls::{ClientConfig, client::Resumption, version::TLS13};
use tonic::transport::{Channel, Endpoint};

use crate::{
    TLS_13_EXPECTED, connect,
    files::{Credentials, TlsError, TlsFiles},
    provider,
    reloaded::Reloaded,
};

/// The CAs of a client, and its certificate if it has one. Clones share them.
#[derive(Clone)]
pub struct ClientTls(Arc<Reloaded<ClientConfig>>);

impl ClientTls {
    /// Reads the files, and from now on notices when they change.
    ///
    /// # Errors
    ///
    /// Which file cannot be used, and why.
    pub fn open(files: TlsFiles) -> Result<Self, TlsError> {
        let paths = files.clone();
        let make = move |credentials, _: Option<&ClientConfig>| client_config(&paths, credentials);
        Ok(Self(Arc::new(Reloaded::open(files, make, |_| {})?)))
    }

    /// Creates a channel to the node at `endpoint`, an `http://` address without a connect timeout. It connects on the
    /// first call. `timeout` includes the handshake, but not the DNS lookup.
    #[must_use]
    pub fn connect_lazy(&self, endpoint: Endpoint, timeout: Duration) -> Channel {
        let dialer = Dialer::new(&endpoint, timeout);
        self.connect_lazy_with(endpoint, &dialer)
    }

    /// Like [`Self::connect_lazy`], for the client library, which keeps the dialer.
    #[doc(hidden)]
    #[must_use]
    pub fn connect_lazy_with(&self, endpoint: Endpoint, dialer: &Dialer) -> Channel {
        let reloaded = Arc::clone(&self.0);
        connect::connect_lazy(endpoint, dialer, None, move || reloaded.get())
    }

    /// Increases when the files are replaced. Connections from before still use the old ones.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.0.version()
    }
}

fn client_config(files: &TlsFiles, credentials: Credentials) -> Result<ClientConfig, TlsError> {
    let builder = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .expect(TLS_13_EXPECTED)
        .with_root_certificates(credentials.roots);
    let mut config = match credentials.certificate {
        None => builder.with_no_client_auth(),
        Some(own) => builder
            .with_client_auth_cert(own.chain, own.key)
            .map_err(|error| files.certificate_error(&error.to_string()))?,
    };
    prepare(&mut config);
    Ok(config)
}

pub(crate) fn prepare(config: &mut ClientConfig) {
    config.alpn_protocols = vec![b"h2".to_vec()];
    config.resumption = Resumption::disabled();
}
