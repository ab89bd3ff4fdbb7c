//! TLS for connections to nodes. Without the feature `tls`, all connections are plain.

use tonic::Status;

#[cfg(feature = "tls")]
mod enabled {
    use std::error::Error;
    use std::path::PathBuf;
    use std::time::Duration;

    use fencepost_core::{grant::ClusterId, secrets, switch};
    use fencepost_tls::{HandshakeError, TlsFiles};

    use crate::base::error::Error as CallError;
    use crate::base::settings::{Options, PreloadedCredentials, SettingsError};
    use crate::transport::credentials::access_token::AccessToken;

    pub(crate) use fencepost_tls::ClientTls;

    /// A change of a file is in use after two such intervals, well within the promised 20 s.
    const CHECK_INTERVAL: Duration = Duration::from_secs(5);

    /// Reads a variable that turns something on or off.
    fn switch(variable: &'static str, default: bool) -> Result<bool, SettingsError> {
        let Some(value) = text_of(variable) else {
            return Ok(default);
        };
        switch::parse(&value).ok_or_else(|| SettingsError::Switch {
            variable,
            value: quote(&value),
        })
    }

    fn cluster_id() -> Option<Result<ClusterId, SettingsError>> {
        let value = text_of("FENCEPOST_CLUSTER_ID")?;
        let id = value.parse();
        Some(id.map_err(|_| SettingsError::ClusterId(quote(&value))))
    }

    /// Returns a variable without the spaces around it, unless it is unset or blank.
    fn text_of(variable: &str) -> Option<String> {
        let value = std::env::var_os(variable)?;
        Some(value.to_string_lossy().trim().to_owned()).filter(|text| !text.is_empty())
    }

    fn quote(value: &str) -> String {
        secrets::hide(&format!("{value:?}"))
    }

    impl Options {
        /// The default options, with the files that the variables `FENCEPOST_CA`, `FENCEPOST_CERT`, `FENCEPOST_KEY`
        /// and `FENCEPOST_ACCESS_TOKEN_FILE` name: see [`ca`](Self::ca), [`certificate`](Self::certificate) and
        /// [`access_token`](Self::access_token). Connections are plain if none of them is set.
        ///
        /// `FENCEPOST_CLUSTER_ID` pins the [`cluster`](Self::cluster). `FENCEPOST_SINGLE_CALLS` sets
        /// [`single_calls`](Self::single_calls), and `FENCEPOST_FOLLOW_MEMBERS` sets [`follow_members`](Self::follow_members):
        /// `true` or `1`, `false` or `0`. An invalid value is an error when the client is created.
        #[must_use]
        pub fn from_env() -> Self {
            let path = |name| std::env::var_os(name).filter(|path| !path.is_empty());
            let path = |name| path(name).map(PathBuf::from);
            let certificate = match (path("FENCEPOST_CERT"), path("FENCEPOST_KEY")) {
                (None, None) => None,
                // An empty path is an error when the client is created.
                (certificate, key) => {
                    Some((certificate.unwrap_or_default(), key.unwrap_or_default()))
                }
            };
            let cluster = cluster_id();
            Self {
                cluster: cluster.clone().and_then(Result::ok),
                cluster_error: cluster.and_then(Result::err),
                ca: path("FENCEPOST_CA"),
                certificate,
                access_token: path("FENCEPOST_ACCESS_TOKEN_FILE"),
                single_calls: switch("FENCEPOST_SINGLE_CALLS", false),
                follow_members: switch("FENCEPOST_FOLLOW_MEMBERS", true),
                ..Self::default()
            }
        }

        /// Connects with TLS, and only to nodes whose certificates come from a CA in this PEM file. The client notices
        /// when the file changes.
        #[must_use]
        pub fn ca(mut self, ca: impl Into<PathBuf>) -> Self {
            self.ca = Some(ca.into());
            self
        }

        /// Identifies this client by the certificate in a PEM file, with its key in another one. The client notices when
        /// the files change. Needs a [`ca`](Self::ca).
        #[must_use]
        pub fn certificate(
            mut self,
            certificate: impl Into<PathBuf>,
            key: impl Into<PathBuf>,
        ) -> Self {
            self.certificate = Some((certificate.into(), key.into()));
            self
        }

        /// Identifies this client by the access token in a file, as `fencepost token` writes it. The client notices
        /// when the file changes. Needs a [`ca`](Self::ca).
        #[must_use]
        pub fn access_token(mut self, file: impl Into<PathBuf>) -> Self {
            self.access_token = Some(file.into());
            self
        }

        /// Reads and checks the files of the credentials now, so call it last. Clients with these options can then start
        /// even if they cannot read the files any more. This is for Python, whose forked children make new clients, and is
        /// not a stable interface.
        #[doc(hidden)]
        pub fn preload_credentials(mut self) -> Result<Self, CallError> {
            let Some(files) = self.tls_files() else {
                return Ok(self);
            };
            let tls = files.preload().map_err(|error| {
                let field = match &self.certificate {
                    _ if self.ca.as_ref().is_some_and(|ca| error.is_about(ca)) => "ca",
                    Some((_, key)) if error.is_about(key) => "key",
                    _ => "cert",
                };
                CallError::invalid("connect", field, error.to_string())
            })?;
            let access_token = self.access_token.as_deref().map(AccessToken::preload);
            let access_token = access_token
                .transpose()
                .map_err(|why| CallError::invalid("connect", "access_token_file", why))?;
            self.preloaded = Some(PreloadedCredentials { tls, access_token });
            Ok(self)
        }

        pub(crate) fn read_access_token(&self) -> Result<AccessToken, SettingsError> {
            let preloaded = self.preloaded.as_ref();
            let preloaded = preloaded.and_then(|it| it.access_token.as_deref());
            match (&self.access_token, &self.ca) {
                (None, _) => Ok(AccessToken::default()),
                (Some(_), None) => Err(SettingsError::AccessToken(
                    "an access token needs the CA file of the cluster, because it must stay secret"
                        .to_owned(),
                )),
                (Some(file), Some(_)) => AccessToken::open(file, self.check_interval(), preloaded),
            }
        }

        pub(crate) fn open_tls(&self) -> Result<Option<ClientTls>, SettingsError> {
            let Some(files) = self.tls_files() else {
                return match self.certificate {
                    Some(_) => Err(SettingsError::Tls(
                        "a certificate needs the CA file of the cluster".to_owned(),
                    )),
                    None => Ok(None),
                };
            };
            ClientTls::open(files)
                .map(Some)
                .map_err(|error| SettingsError::Tls(error.to_string()))
        }

        fn tls_files(&self) -> Option<TlsFiles> {
            if let Some(preloaded) = &self.preloaded {
                return Some(preloaded.tls.clone());
            }
            let mut files = TlsFiles::new(self.ca.as_ref()?);
            files.certificate.clone_from(&self.certificate);
            files.check_interval = self.check_interval();
            Some(files)
        }

        fn check_interval(&self) -> Duration {
            self.tls_check_interval.unwrap_or(CHECK_INTERVAL)
        }

        /// How often the client compares the files with those in use. For tests.
        #[doc(hidden)]
        #[must_use]
        pub fn tls_check_interval(mut self, interval: Duration) -> Self {
            self.tls_check_interval = Some(interval);
            self
        }
    }

    pub(super) fn handshake_error(error: &(dyn Error + 'static)) -> Option<String> {
        let error = error.downcast_ref::<HandshakeError>()?;
        Some(error.why.clone())
    }
}

#[cfg(not(feature = "tls"))]
mod enabled {
    use std::error::Error;

    use fencepost_dial::Dialer;
    use tonic::transport::{Channel, Endpoint};

    use crate::base::settings::{Options, SettingsError};
    use crate::transport::credentials::access_token::AccessToken;

    /// There is no value of this type.
    #[derive(Clone)]
    pub(crate) enum ClientTls {}

    impl ClientTls {
        pub(crate) fn connect_lazy_with(&self, _: Endpoint, _: &Dialer) -> Channel {
            match *self {}
        }

        pub(crate) fn version(&self) -> u64 {
            match *self {}
        }
    }

    impl Options {
        pub(crate) fn open_tls(&self) -> Result<Option<ClientTls>, SettingsError> {
            Ok(None)
        }

        pub(crate) fn read_access_token(&self) -> Result<AccessToken, SettingsError> {
            Ok(AccessToken::default())
        }
    }

    pub(super) fn handshake_error(_: &(dyn Error + 'static)) -> Option<String> {
        None
    }
}

pub(crate) use enabled::ClientTls;

/// What a node sends to a client without TLS, as the reason for closing the connection.
const TLS_REQUIRED: &str = "this port requires TLS";

/// Returns why no TLS connection is possible, and what to do, as the end of a sentence about the node. `None` if TLS is not
/// the cause of a failed call.
pub(crate) fn tls_failure(status: &Status) -> Option<String> {
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        if let Some(why) = enabled::handshake_error(error) {
            return Some(why);
        }
        if error.to_string().contains(TLS_REQUIRED) {
            return Some("requires TLS: connect with the CA file of its cluster".to_owned());
        }
        source = error.source();
    }
    None
}
