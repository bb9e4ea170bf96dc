//! How a client encrypts its connections and identifies itself.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use keystead_base::error::{Code, Error, Result};
use keystead_net::invalid_tls;
use keystead_security::tls::ClientTls;
use std::fmt;
use std::path::PathBuf;
use tonic::metadata::{Ascii, MetadataValue};

/// The longest token, user name or password. With more, a call would exceed gRPC's limit on metadata.
const MAX_CREDENTIAL_BYTES: usize = 1024;

/// TLS and credentials, for [`ClientBuilder::options`](crate::ClientBuilder::options). The default is
/// plaintext without credentials.
///
/// ```no_run
/// # mod keystead { pub use keystead_base::error::Result; pub mod client { pub use keystead_client::*; } }
/// # async fn connect(token: String) -> keystead::Result<()> {
/// use keystead::client::{Client, ConnectOptions};
///
/// let options = ConnectOptions::new().tls_ca("certs/ca.crt").token(token);
/// let client = Client::builder().options(options).connect(vec!["grid.example.com:7401".into()]).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ConnectOptions {
    tls: bool,
    ca: Option<PathBuf>,
    identity: Option<(PathBuf, PathBuf)>,
    credentials: Option<Credentials>,
    allow_plaintext: bool,
}

#[derive(Clone)]
enum Credentials {
    Token(String),
    Password { user: String, password: String },
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Credentials::Token(_) => f.write_str("Token(..)"),
            Credentials::Password { user, .. } => {
                f.debug_struct("Password").field("user", user).finish_non_exhaustive()
            }
        }
    }
}

impl ConnectOptions {
    /// Plaintext without credentials.
    pub fn new() -> Self {
        Self::default()
    }

    /// Uses TLS, and trusts the operating system's certificate authorities unless [`Self::tls_ca`] names others.
    #[must_use]
    pub fn tls(mut self) -> Self {
        self.tls = true;
        self
    }

    /// Uses TLS, and trusts only the certificate authorities in this PEM file.
    #[must_use]
    pub fn tls_ca(mut self, file: impl Into<PathBuf>) -> Self {
        self.ca = Some(file.into());
        self.tls()
    }

    /// Uses TLS, and presents this certificate and key (PEM files). A peer's certificate without other credentials
    /// has the role admin.
    #[must_use]
    pub fn tls_identity(mut self, certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        self.identity = Some((certificate.into(), key.into()));
        self.tls()
    }

    /// Authenticates with a token. Replaces earlier credentials.
    #[must_use]
    pub fn token(mut self, token: impl Into<String>) -> Self {
        self.credentials = Some(Credentials::Token(token.into()));
        self
    }

    /// Authenticates with a user's name and password. Replaces earlier credentials.
    #[must_use]
    pub fn password(mut self, user: impl Into<String>, password: impl Into<String>) -> Self {
        self.credentials = Some(Credentials::Password { user: user.into(), password: password.into() });
        self
    }

    /// Lets tokens and passwords travel without TLS to addresses other than loopback, for a network that is encrypted
    /// by other means.
    #[must_use]
    pub fn allow_plaintext(mut self) -> Self {
        self.allow_plaintext = true;
        self
    }

    /// Whether secrets may be sent to any address.
    pub(super) fn allows_remote_secrets(&self) -> bool {
        self.tls || self.allow_plaintext
    }

    /// Reads the certificates; `None` without TLS.
    pub(super) fn client_tls(&self) -> Result<Option<ClientTls>> {
        if !self.tls {
            return Ok(None);
        }
        let identity = self.identity.as_ref().map(|(certificate, key)| (certificate.as_path(), key.as_path()));
        Ok(Some(ClientTls::from_files(self.ca.as_deref(), identity).map_err(invalid_tls)?))
    }

    /// The value of the metadata `authorization`; `None` without credentials.
    pub(crate) fn authorization(&self) -> Result<Option<MetadataValue<Ascii>>> {
        let fits = |text: &str| (1..=MAX_CREDENTIAL_BYTES).contains(&text.len());
        let text = match &self.credentials {
            None => return Ok(None),
            Some(Credentials::Token(token)) => {
                // A token that was read from a file usually ends in a newline.
                let token = token.trim();
                if !fits(token) || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
                    let what = format!("a token is one word of 1 to {MAX_CREDENTIAL_BYTES} ASCII characters");
                    return Err(Error::new(Code::InvalidConfig, what)
                        .remedy("use the token exactly as `keystead token create` printed it"));
                }
                format!("Bearer {token}")
            }
            Some(Credentials::Password { user, password }) => {
                if !fits(user) || user.contains(':') || !fits(password) {
                    let what = format!(
                        "a name and a password have 1 to {MAX_CREDENTIAL_BYTES} bytes each, and a name has no ':'"
                    );
                    return Err(Error::new(Code::InvalidConfig, what).remedy("check the name and the password"));
                }
                format!("Basic {}", STANDARD.encode(format!("{user}:{password}")))
            }
        };
        let mut value = MetadataValue::try_from(text).map_err(|_| Error::internal("credentials are not ASCII"))?;
        // Keeps it out of Debug output and of HTTP/2's compression table.
        value.set_sensitive(true);
        Ok(Some(value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(options: ConnectOptions) -> Result<String> {
        Ok(options.authorization()?.expect("credentials").to_str().expect("ASCII").to_owned())
    }

    #[test]
    fn credentials_become_bearer_or_basic() {
        assert!(ConnectOptions::new().authorization().expect("valid").is_none());
        assert_eq!(header(ConnectOptions::new().token("ks_1_a\n")).expect("valid"), "Bearer ks_1_a");
        assert_eq!(header(ConnectOptions::new().password("ann", "k:ä")).expect("valid"), "Basic YW5uOms6w6Q=");
    }

    #[test]
    fn secrets_are_in_no_error_and_no_debug_output() {
        let new = ConnectOptions::new;
        for options in [
            new().token("secret one"),
            new().token("secret\u{e4}"),
            new().token("secret".repeat(200)),
            new().token(""),
            new().password("ann:secret", "secret"),
            new().password("ann", "secret".repeat(200)),
        ] {
            let error = header(options.clone()).expect_err("invalid");
            assert_eq!(error.code, Code::InvalidConfig);
            assert!(!error.to_string().contains("secret"), "{error}");
        }
        for options in [new().token("secret"), new().password("ann", "secret")] {
            let shown = format!("{options:?} {:?}", options.authorization());
            assert!(!shown.contains("secret") && !shown.contains("Basic"), "{shown}");
        }
    }
}
