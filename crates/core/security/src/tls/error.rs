//! Why a certificate or a handshake was rejected, in terms that an operator can act on.

use super::cert::format_time;
use rustls::pki_types::UnixTime;
use rustls::{AlertDescription, CertificateError};
use std::{fmt, io};

pub(super) const RENEW: &str = "issue a new certificate with `keystead cert peer`, or correct the clock";
pub(super) const SAME_CA: &str = "sign every peer's certificate with the grid's CA, and give that CA to --tls-ca";
pub(super) const PEER_USAGE: &str =
    "use a certificate from `keystead cert peer`, or one whose extended key usage is serverAuth and clientAuth";

/// The result of a TLS operation.
pub type Result<T> = std::result::Result<T, Error>;

/// A problem with a certificate, a key or a handshake. It never contains key material.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Error {
    /// The cause.
    pub what: String,
    /// The file or option at fault; may be empty.
    pub place: String,
    /// What to do about it.
    pub remedy: &'static str,
}

impl Error {
    pub(super) fn new(what: impl Into<String>, remedy: &'static str) -> Self {
        Error { what: what.into(), place: String::new(), remedy }
    }

    pub(super) fn at(self, place: impl fmt::Display) -> Self {
        Error { place: place.to_string(), ..self }
    }

    /// The TLS failure behind a connection's error; `None` if the network failed instead.
    pub fn within(error: &io::Error) -> Option<&Error> {
        error.get_ref()?.downcast_ref()
    }
}

impl fmt::Display for Error {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.place.as_str() {
            "" => formatter.write_str(&self.what),
            place => write!(formatter, "{place}: {}", self.what),
        }
    }
}

impl std::error::Error for Error {}

impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        io::Error::new(io::ErrorKind::InvalidData, error)
    }
}

/// Replaces an error of rustls with an [`Error`]. Other errors pass unchanged.
pub(super) fn explained(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
        Some(inner) => explain(inner, "the other side's certificate").into(),
        None => error,
    }
}

/// `certificate` is the subject of the sentence if a certificate failed verification.
pub(super) fn explain(error: &rustls::Error, certificate: &str) -> Error {
    match error {
        rustls::Error::InvalidCertificate(problem) => {
            let (what, remedy) = certificate_problem(problem);
            Error::new(format!("{certificate} {what}"), remedy)
        }
        rustls::Error::AlertReceived(alert) => explain_alert(*alert),
        rustls::Error::InvalidMessage(_) => Error::new(
            "the other side does not speak TLS",
            "start that peer with --tls-cert, --tls-key and --tls-ca, or connect without TLS (peers: --tls-mode allowed)",
        ),
        other => Error::new(format!("TLS failed: {other}"), "use TLS 1.2 or 1.3 with an ECDSA, Ed25519 or RSA key"),
    }
}

fn certificate_problem(problem: &CertificateError) -> (String, &'static str) {
    let time = |time: &UnixTime| format_time(time.as_secs().cast_signed());
    match problem {
        CertificateError::ExpiredContext { not_after, .. } => (format!("expired at {}", time(not_after)), RENEW),
        CertificateError::NotValidYetContext { not_before, .. } => {
            (format!("is not valid before {}", time(not_before)), RENEW)
        }
        CertificateError::Expired | CertificateError::NotValidYet => ("has expired or is not valid yet".into(), RENEW),
        // A foreign CA with the name of a trusted one fails at the signature.
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            ("is not signed by a trusted CA".into(), SAME_CA)
        }
        CertificateError::NotValidForNameContext { expected, presented } => {
            let names: Vec<_> = presented.iter().map(|name| bare_name(name)).collect();
            let names = if names.is_empty() { "no host".to_owned() } else { names.join(", ") };
            (
                format!("is not valid for the host {}; it names {names}", expected.to_str()),
                "connect by a name that it lists, or add the host with `keystead cert peer --host`",
            )
        }
        CertificateError::InvalidPurposeContext { required, .. } => {
            (format!("has the wrong usage: it is not for {required}"), PEER_USAGE)
        }
        CertificateError::InvalidPurpose => {
            ("has the wrong usage: a peer certificate is for both server and client authentication".into(), PEER_USAGE)
        }
        other => (format!("is not valid: {other}"), PEER_USAGE),
    }
}

/// The host in `DnsName("host")` or `IpAddress(host)`.
fn bare_name(name: &str) -> String {
    let inner = name.split_once('(').map_or(name, |(_, rest)| rest.trim_end_matches(')'));
    inner.trim_matches('"').escape_debug().to_string()
}

fn explain_alert(alert: AlertDescription) -> Error {
    let (why, remedy) = match alert {
        AlertDescription::CertificateExpired => ("it has expired or is not valid yet", RENEW),
        AlertDescription::UnknownCA | AlertDescription::DecryptError => {
            ("it is not signed by a CA that the other side trusts", SAME_CA)
        }
        AlertDescription::UnsupportedCertificate => ("it has the wrong usage", PEER_USAGE),
        AlertDescription::BadCertificate | AlertDescription::CertificateUnknown => (
            "it lacks the host name or is not trusted",
            "give the other side the CA, and let it connect by a name that `keystead cert show` lists",
        ),
        other => {
            return Error::new(
                format!("the other side ended TLS with the alert {other:?}"),
                "see the other side's log",
            );
        }
    };
    Error::new(format!("the other side refused our certificate: {why}"), remedy)
}
