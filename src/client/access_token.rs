//! The access token that identifies a client without a certificate.

use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Request, Status};

/// A channel whose calls carry the access token, if there is one.
pub(crate) type AuthorizedChannel = InterceptedService<Channel, AccessToken>;

#[derive(Clone, Default)]
pub(crate) struct AccessToken(Option<MetadataValue<Ascii>>);

impl AccessToken {
    #[cfg(feature = "tls")]
    pub(crate) fn read(path: &std::path::Path) -> Result<Self, String> {
        use fencepost_core::{input_file, limits::SMALL_FILE_BYTES_MAX};

        let cannot_use = |why: &str| match path.exists() {
            true => format!("cannot use the access token in {}: {why}", path.display()),
            // The path may be the token itself, which can have any form.
            false => format!(
                "cannot open the access token file: {why}; its path is not shown, because it may be a token"
            ),
        };
        let text = input_file::read_text(path, SMALL_FILE_BYTES_MAX)
            .map_err(|error| cannot_use(&error.to_string()))?;
        let token = text.trim();
        if token.is_empty() || token.contains(char::is_whitespace) {
            return Err(cannot_use(
                "the file must contain one token and nothing else",
            ));
        }
        let mut value: MetadataValue<Ascii> = format!("Bearer {token}")
            .parse()
            .map_err(|_| cannot_use("it has characters that no token has"))?;
        value.set_sensitive(true);
        Ok(Self(Some(value)))
    }

    pub(crate) fn authorize(&self, channel: Channel) -> AuthorizedChannel {
        InterceptedService::new(channel, self.clone())
    }
}

impl Interceptor for AccessToken {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(value) = &self.0 {
            request
                .metadata_mut()
                .insert("authorization", value.clone());
        }
        Ok(request)
    }
}
