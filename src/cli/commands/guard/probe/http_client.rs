//! Sends requests to the service under test.

use std::io::Read as _;
use std::time::Duration;

use ureq::http::{Request as Head, header::CONTENT_TYPE};
use ureq::tls::{RootCerts, TlsConfig};
use ureq::unversioned::transport::{Connector as _, DefaultConnector};
use ureq::{Agent, Error};

use super::backlog::{CountingConnector, SlowConnections};
use super::exchange::{BODY_BYTES_MAX, Exchange};
use super::header_case::{HeaderCase, HeaderCaseConnector};
use super::no_answer::{NameResolver, NoAnswer};
use super::options::{Header, is_tls};

/// The service cannot be reached, so there is no verdict.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{url}: {why}")]
pub(super) struct Unreachable {
    pub(super) url: String,
    pub(super) why: String,
}

/// A client that many threads can share.
///
/// A service may close a persistent connection at the moment of the next request, which looks like a mistake. Each request
/// therefore has a new connection. Only concurrent writers keep theirs, so that their writes arrive closer together; an
/// unanswered write there has an unknown outcome.
pub(super) struct HttpClient {
    title: Agent,
    lower: Agent,
    upper: Agent,
    /// Reuses its connections, unlike the other agents.
    persistent: Agent,
    slow_connections: SlowConnections,
    /// Time limit for each phase of a request.
    phase_timeout: Duration,
    /// Headers that the user added. They are never printed, because they may be credentials.
    extra_headers: Vec<Header>,
}

impl HttpClient {
    /// `writers` is the number of concurrent writers. `phase_timeout` limits each phase of a request separately, so that
    /// a failed connection differs from a missing response. `roots` are the trusted certificate authorities.
    pub(super) fn new(
        phase_timeout: Duration,
        writers: usize,
        extra_headers: Vec<Header>,
        roots: RootCerts,
    ) -> Self {
        let tls = TlsConfig::builder()
            .unversioned_rustls_crypto_provider(fencepost_tls::provider())
            .root_certs(roots)
            .build();
        let slow_connections = SlowConnections::default();
        let agent = |header_case, idle_connections| {
            // A proxy could merge or drop the tested headers.
            let config = Agent::config_builder()
                .http_status_as_error(false)
                .proxy(None)
                .tls_config(tls.clone())
                .max_redirects(0)
                .max_redirects_will_error(false)
                .timeout_resolve(Some(phase_timeout))
                .timeout_connect(Some(phase_timeout))
                .timeout_send_request(Some(phase_timeout))
                .timeout_send_body(Some(phase_timeout))
                .timeout_recv_response(Some(phase_timeout))
                .timeout_recv_body(Some(phase_timeout))
                .max_idle_connections(idle_connections)
                .max_idle_connections_per_host(idle_connections)
                .user_agent(concat!("fencepost-probe/", env!("CARGO_PKG_VERSION")))
                .build();
            let connector = CountingConnector {
                inner: DefaultConnector::new(),
                slow_connections: slow_connections.clone(),
            };
            let connector = connector.chain(HeaderCaseConnector(header_case));
            Agent::with_parts(config, connector, NameResolver::default())
        };
        Self {
            title: agent(HeaderCase::Title, 0),
            lower: agent(HeaderCase::Lower, 0),
            upper: agent(HeaderCase::Upper, 0),
            persistent: agent(HeaderCase::Title, writers),
            slow_connections,
            phase_timeout,
            extra_headers,
        }
    }

    /// The number of connections so far that were delayed as by a full listen backlog.
    pub(super) fn slow_connections(&self) -> u32 {
        self.slow_connections.count()
    }

    /// Sends a request with this case of header names and reads the response.
    ///
    /// # Errors
    ///
    /// [`Unreachable`] if there was no connection. Later errors are part of the exchange, because they may be the
    /// reaction of the service to this request.
    pub(super) fn exchange(
        &self,
        header_case: HeaderCase,
        mut exchange: Exchange,
    ) -> Result<Exchange, Unreachable> {
        let agent = match header_case {
            HeaderCase::Title => &self.title,
            HeaderCase::Lower => &self.lower,
            HeaderCase::Upper => &self.upper,
        };
        if let Err(no_answer) = self.send(agent, header_case, &mut exchange) {
            if !no_answer.was_connected {
                return Err(Unreachable {
                    url: exchange.url,
                    why: no_answer.why,
                });
            }
            exchange.no_answer = Some(no_answer.why);
        }
        Ok(exchange)
    }

    /// Like [`HttpClient::exchange`], but over a persistent connection, for concurrent writers.
    ///
    /// A failed connection counts as an unanswered request, because other writers may have succeeded.
    pub(super) fn exchange_concurrently(&self, mut exchange: Exchange) -> Exchange {
        let result = self.send(&self.persistent, HeaderCase::Title, &mut exchange);
        exchange.no_answer = result.err().map(|no_answer| no_answer.why);
        exchange
    }

    fn send(
        &self,
        agent: &Agent,
        header_case: HeaderCase,
        exchange: &mut Exchange,
    ) -> Result<(), NoAnswer> {
        for (name, _) in &mut exchange.headers {
            *name = header_case.name(name);
        }
        self.try_send(agent, exchange).map_err(|error| {
            NoAnswer::from_error(&error, is_tls(&exchange.url), self.phase_timeout)
        })
    }

    fn try_send(&self, agent: &Agent, exchange: &mut Exchange) -> Result<(), Error> {
        let mut head = Head::builder().method(exchange.method).uri(&exchange.url);
        for Header { name, value } in &self.extra_headers {
            head = head.header(name, value);
        }
        for (name, value) in &exchange.headers {
            head = head.header(*name, value.as_bytes());
        }
        // Fastify refuses a body without a type.
        let has_type = self
            .extra_headers
            .iter()
            .any(|header| header.name == CONTENT_TYPE);
        if !has_type && exchange.body.as_deref().is_some_and(is_json_object) {
            head = head.header(CONTENT_TYPE, "application/json");
        }
        let response = match &exchange.body {
            Some(body) => agent.run(head.body(body.as_str()).map_err(Error::Http)?)?,
            None => agent.run(head.body(()).map_err(Error::Http)?)?,
        };
        let (parts, body) = response.into_parts();
        let mut content = Vec::new();
        body.into_reader()
            .take(BODY_BYTES_MAX)
            .read_to_end(&mut content)?;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let headers = parts.headers.iter();
        exchange.status = Some(parts.status.as_u16());
        exchange.answer_headers = headers
            .map(|(name, value)| (name.as_str().to_owned(), text(value.as_bytes())))
            .collect();
        exchange.answer_body = Some(text(&content));
        Ok(())
    }
}

fn is_json_object(body: &str) -> bool {
    serde_json::from_str(body).is_ok_and(|value: serde_json::Value| value.is_object())
}
