//! A blocking client for the HTTP ports of nodes with TLS.

use std::{fs, path::Path};

use ureq::{
    Agent,
    tls::{Certificate, TlsConfig},
};

use crate::waiting::TIMEOUT;

/// Returns a client that trusts only the CA in the file `ca`. It treats no status as an error.
pub fn agent(ca: &Path) -> Agent {
    let ca = Certificate::from_pem(&fs::read(ca).unwrap()).unwrap();
    let tls = TlsConfig::builder()
        .unversioned_rustls_crypto_provider(fencepost_tls::provider())
        .root_certs([ca].into())
        .build();
    Agent::config_builder()
        .tls_config(tls)
        .proxy(None)
        .http_status_as_error(false)
        .timeout_global(Some(TIMEOUT))
        .build()
        .new_agent()
}
