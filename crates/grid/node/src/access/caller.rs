//! Callers, where they come from, and the credentials that they present.

use super::Denial;
use super::refusal::unauthenticated;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use keystead_net::Remote;
use keystead_security::access::{TokenText, Verifier};
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

/// Room for the longest name and password in base64.
const MAX_AUTHORIZATION_BYTES: usize = 4_096;

/// The connection that a request came over.
#[derive(Clone, Debug)]
pub struct Origin {
    /// The protocol's name in the audit log.
    pub protocol: &'static str,
    pub remote: Remote,
}

/// What a caller presents.
#[derive(Clone)]
pub enum Credentials {
    None,
    Token(String),
    /// A token is also accepted as the password, with any name.
    Password {
        user: String,
        password: String,
    },
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credentials(..)")
    }
}

impl Credentials {
    /// Reads the header `authorization`.
    ///
    /// # Errors
    /// `Unauthorized` unless it is a well-formed `Bearer` or `Basic`.
    pub fn from_authorization(header: Option<&[u8]>) -> Result<Credentials, Denial> {
        let Some(header) = header else { return Ok(Credentials::None) };
        Credentials::parse(header).ok_or_else(|| {
            let remedy = "send `Bearer TOKEN`, or `Basic` and the base64 of USER:PASSWORD";
            unauthenticated("the authorization header is malformed", remedy)
        })
    }

    fn parse(header: &[u8]) -> Option<Credentials> {
        let text = std::str::from_utf8(header).ok().filter(|text| text.len() <= MAX_AUTHORIZATION_BYTES)?;
        let (scheme, value) = text.trim().split_once(' ')?;
        if scheme.eq_ignore_ascii_case("bearer") {
            return Some(Credentials::Token(value.trim().to_owned()));
        }
        let pair = scheme.eq_ignore_ascii_case("basic").then(|| BASE64.decode(value.trim()).ok())??;
        let (user, password) = std::str::from_utf8(&pair).ok()?.split_once(':')?;
        Some(Credentials::Password { user: user.to_owned(), password: password.to_owned() })
    }
}

/// What a caller has proved.
#[derive(Debug)]
pub(super) enum Identity {
    Anonymous,
    /// The embedding program, inside this process.
    Internal,
    /// The holder of a peer certificate.
    Certificate,
    /// The program that embeds a member, over the network. The token is verified at each check.
    Peer(TokenText),
    Password {
        user: String,
        verifier: Verifier,
    },
    Token {
        user: String,
        id: String,
    },
}

#[derive(Debug)]
struct Inner {
    identity: Identity,
    origin: Origin,
    is_local: bool,
}

/// An identified caller. Clones are cheap.
#[derive(Clone, Debug)]
pub struct Caller {
    inner: Arc<Inner>,
    action: Option<&'static str>,
}

impl Caller {
    pub(super) fn new(identity: Identity, origin: Origin) -> Self {
        let address = origin.remote.address.parse::<SocketAddr>();
        let is_loopback = address.is_ok_and(|address| address.ip().to_canonical().is_loopback());
        let is_local = is_loopback || origin.remote.peer_certificate;
        Caller { inner: Arc::new(Inner { identity, origin, is_local }), action: None }
    }

    /// A caller without credentials. A peer certificate identifies it nevertheless.
    pub fn anonymous(origin: Origin) -> Self {
        Caller::new(if origin.remote.peer_certificate { Identity::Certificate } else { Identity::Anonymous }, origin)
    }

    /// The embedding program, which may do everything.
    pub fn internal() -> Self {
        Caller::new(Identity::Internal, Origin { protocol: "embedded", remote: Remote::default() })
    }

    /// Names what the caller is trying, for refusals in the audit log.
    #[must_use]
    pub fn doing(self, action: &'static str) -> Self {
        Caller { action: Some(action), ..self }
    }

    pub fn action(&self) -> Option<&'static str> {
        self.action
    }

    /// Its user.
    pub fn name(&self) -> Option<&str> {
        match self.identity() {
            Identity::Password { user, .. } | Identity::Token { user, .. } => Some(user),
            _ => None,
        }
    }

    /// The id of the user's token, if it logged in with one.
    pub fn token_id(&self) -> Option<&str> {
        match self.identity() {
            Identity::Token { id, .. } => Some(id),
            _ => None,
        }
    }

    /// How it was identified.
    pub fn method(&self) -> &'static str {
        match self.identity() {
            Identity::Anonymous => "anonymous",
            Identity::Internal | Identity::Peer(_) => "internal",
            Identity::Certificate => "certificate",
            Identity::Password { .. } => "password",
            Identity::Token { .. } => "token",
        }
    }

    pub(super) fn identity(&self) -> &Identity {
        &self.inner.identity
    }

    pub(super) fn origin(&self) -> &Origin {
        &self.inner.origin
    }

    /// Whether it is an admin whatever the users are.
    pub(super) fn is_trusted(&self) -> bool {
        matches!(self.identity(), Identity::Internal | Identity::Certificate)
    }

    /// Whether it is on this machine or holds a peer certificate.
    pub(super) fn is_local(&self) -> bool {
        self.inner.is_local
    }
}
