//! Reads the metrics of the nodes from their HTTP ports.

use std::io;
use std::path::Path;
use std::time::Duration;

use ureq::http::{StatusCode, Uri, uri::Scheme};
use ureq::tls::{Certificate, RootCerts, TlsConfig};
use ureq::{Agent, Error};

use super::error::BenchError;
use crate::certificates::files::read_certificates;
use crate::output::exit::Failure;

/// How long a node under full load may take to return its metrics.
const TIMEOUT: Duration = Duration::from_secs(5);

/// More than the metrics of all callers in the largest access file. They usually take some ten kilobytes.
const BYTES_MAX: u64 = 64 << 20;

/// The HTTP ports of `--metrics`.
pub(super) struct MetricsPorts {
    addresses: Vec<String>,
    agent: Agent,
    has_tls: bool,
}

impl MetricsPorts {
    /// With `ca`, requests use TLS, and trust only the authorities in that file.
    pub(super) fn new(addresses: Vec<String>, ca: Option<&Path>) -> Result<Self, Failure> {
        let trusted = match ca {
            Some(ca) if !addresses.is_empty() => read_certificates(ca)?,
            _ => Vec::new(),
        };
        let roots = trusted
            .iter()
            .map(|der| Certificate::from_der(der).to_owned());
        let config = Agent::config_builder()
            // The calls of the load do not use the proxies of the environment either.
            .proxy(None)
            .max_redirects(0)
            // A node closes idle connections, and samples can be hours apart.
            .max_idle_connections(0)
            .tls_config(
                TlsConfig::builder()
                    .unversioned_rustls_crypto_provider(fencepost_tls::provider())
                    .root_certs(RootCerts::from(roots))
                    .build(),
            )
            .timeout_global(Some(TIMEOUT))
            .build();
        Ok(Self {
            addresses,
            agent: Agent::from(config),
            has_tls: ca.is_some(),
        })
    }

    /// Returns the metrics of each node, in the order of the addresses.
    pub(super) async fn read(&self) -> Result<Vec<String>, BenchError> {
        let mut pages = Vec::new();
        for address in &self.addresses {
            pages.push(
                self.read_node(address)
                    .await
                    .map_err(|error| BenchError::Metrics {
                        address: address.clone(),
                        error,
                    })?,
            );
        }
        Ok(pages)
    }

    /// Waits on another thread, because the workers of the load share this one.
    async fn read_node(&self, address: &str) -> io::Result<String> {
        let (agent, has_tls, address) = (self.agent.clone(), self.has_tls, address.to_owned());
        let page = tokio::task::spawn_blocking(move || match has_tls {
            true => get_preferring_tls(&agent, &address),
            false => get(&agent, Scheme::HTTP, &address),
        });
        page.await?.map_err(Error::into_io)
    }
}

/// Also tries plain HTTP, because the clients may use TLS only up to a proxy. If both fail, returns the error of TLS.
fn get_preferring_tls(agent: &Agent, address: &str) -> Result<String, Error> {
    get(agent, Scheme::HTTPS, address).or_else(|error| match error {
        Error::Timeout(_) => Err(error),
        _ => get(agent, Scheme::HTTP, address).or(Err(error)),
    })
}

fn url(scheme: Scheme, address: &str) -> io::Result<Uri> {
    let url = Uri::builder()
        .scheme(scheme)
        .authority(address)
        .path_and_query("/metrics")
        .build();
    url.ok()
        .filter(|url| url.port().is_some())
        .ok_or_else(|| io::Error::other("the address is not host:port"))
}

fn get(agent: &Agent, scheme: Scheme, address: &str) -> Result<String, Error> {
    let mut response = agent.get(url(scheme, address)?).call()?;
    match response.status() {
        StatusCode::OK => response
            .body_mut()
            .with_config()
            .limit(BYTES_MAX)
            .read_to_string(),
        status => Err(Error::StatusCode(status.as_u16())),
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    const CHUNKED: &str =
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\na \r\n2\r\n1\n\r\n0\r\n\r\n";

    /// Starts a server without TLS that always sends `response`, and returns its address.
    async fn serve(response: &'static str) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            loop {
                let (mut stream, _) = listener.accept().await.unwrap();
                assert_ne!(stream.read(&mut [0; 4096]).await.unwrap(), 0);
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        });
        address
    }

    fn ports(address: &str) -> MetricsPorts {
        MetricsPorts::new(vec![address.to_owned()], None).unwrap()
    }

    async fn error(address: &str) -> String {
        ports(address).read().await.unwrap_err().to_string()
    }

    #[tokio::test]
    async fn a_chunked_response_is_decoded() {
        let ports = ports(&serve(CHUNKED).await);
        assert_eq!(ports.read().await.unwrap(), ["a 1\n"]);
    }

    #[tokio::test]
    async fn a_port_without_tls_is_read_although_the_clients_use_tls() {
        let ports = MetricsPorts {
            has_tls: true,
            ..ports(&serve(CHUNKED).await)
        };
        assert_eq!(ports.read().await.unwrap(), ["a 1\n"]);
    }

    #[tokio::test]
    async fn an_error_names_the_status() {
        for (response, status) in [
            (
                "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n",
                "status: 404",
            ),
            (
                "HTTP/1.1 302 Found\r\nLocation: /\r\nContent-Length: 0\r\n\r\n",
                "status: 302",
            ),
        ] {
            let error = error(&serve(response).await).await;
            assert!(error.contains(status), "{error}");
        }
    }

    #[test]
    fn an_address_needs_a_port_and_no_scheme() {
        assert_eq!(
            url(Scheme::HTTPS, "[::1]:7300").unwrap(),
            "https://[::1]:7300/metrics"
        );
        for address in ["", "node-1", "http://node-1:7300", "node-1:7300/metrics"] {
            assert!(url(Scheme::HTTP, address).is_err(), "{address}");
        }
    }

    #[tokio::test]
    async fn a_silent_node_causes_a_timeout() {
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let error = error(&silent.local_addr().unwrap().to_string()).await;
        assert!(error.contains("timeout"), "{error}");
    }
}
