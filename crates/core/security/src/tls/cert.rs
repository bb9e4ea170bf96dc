//! Creates and describes certificates. Keys are ECDSA P-256, which every TLS library and browser supports.

use super::error::RENEW;
use super::{Error, Result, files};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use std::fmt;
use std::net::IpAddr;
use std::ops::Range;
use time::OffsetDateTime;
use x509_parser::extensions::GeneralName;
use x509_parser::x509::X509Name;

/// The longest validity, in days.
pub const MAX_DAYS: u32 = 36_500;
/// The most hosts in one certificate.
pub const MAX_HOSTS: usize = 256;
/// X.509's limit for a common name, in characters.
const MAX_NAME: usize = 64;
/// A new certificate is valid from this many seconds ago, because clocks differ.
const BACKDATE: i64 = 3600;
const DAY: i64 = 86_400;
/// Part of every peer certificate, so that a client on the peer's own machine can connect.
const LOCAL_HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// A certificate and its private key, both in PEM.
#[derive(Clone)]
pub struct Identity {
    /// The certificate.
    pub certificate: String,
    /// The private key.
    pub key: String,
}

impl fmt::Debug for Identity {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Identity").field("certificate", &self.certificate).finish_non_exhaustive()
    }
}

/// What a certificate states. The texts are its author's: escape them before showing them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Description {
    /// The subject's common name, or else its whole distinguished name.
    pub subject: String,
    /// The issuer, likewise.
    pub issuer: String,
    /// The DNS names and IP addresses for which it is valid.
    pub hosts: Vec<String>,
    /// The start of its validity, in seconds since 1970.
    pub not_before: i64,
    /// The end of its validity, in seconds since 1970.
    pub not_after: i64,
    /// Whether it may sign certificates.
    pub is_ca: bool,
    /// Whether it has the usage of a peer certificate: both server and client authentication.
    pub is_peer: bool,
    /// Its SHA-256 digest in hexadecimal.
    pub fingerprint: String,
}

impl Description {
    /// Whether its validity has ended.
    pub fn has_expired(&self) -> bool {
        self.not_after < now()
    }
}

/// The current time as rustls reads it, in seconds since 1970.
pub fn now() -> i64 {
    UnixTime::now().as_secs().cast_signed()
}

/// Seconds since 1970 as `2030-01-31T12:00:00Z`.
pub fn format_time(seconds: i64) -> String {
    match OffsetDateTime::from_unix_timestamp(seconds) {
        Ok(time) => format!("{}T{:02}:{:02}:{:02}Z", time.date(), time.hour(), time.minute(), time.second()),
        Err(_) => seconds.to_string(),
    }
}

/// Creates a self-signed CA.
///
/// # Errors
/// If the name or the number of days is out of range.
pub fn create_ca(name: &str, days: u32) -> Result<Identity> {
    let mut params = params(name, "Keystead CA", Vec::new(), validity(days)?)?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let key = KeyPair::generate().map_err(failed)?;
    Ok(Identity { certificate: params.self_signed(&key).map_err(failed)?.pem(), key: key.serialize_pem() })
}

/// Creates a peer certificate for these hosts and for `localhost`, `127.0.0.1` and `::1`. A host is a DNS name, which
/// may start with `*.`, or an IP address. The certificate expires no later than its CA.
///
/// # Errors
/// If an argument is invalid, or `ca` is not a current CA with its key.
pub fn create_peer(ca: &Identity, name: &str, hosts: &[impl AsRef<str>], days: u32) -> Result<Identity> {
    create_peer_between(ca, name, hosts, validity(days)?)
}

/// As [`create_peer`], with the validity in seconds since 1970.
///
/// # Errors
/// As [`create_peer`].
pub fn create_peer_between(
    ca: &Identity,
    name: &str,
    hosts: &[impl AsRef<str>],
    validity: Range<i64>,
) -> Result<Identity> {
    let usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    issue(ca, name, host_list(hosts)?, validity, usages)
}

pub(super) fn issue(
    ca: &Identity,
    name: &str,
    hosts: Vec<String>,
    validity: Range<i64>,
    usages: Vec<ExtendedKeyUsagePurpose>,
) -> Result<Identity> {
    let (issuer, ca_expires) = issuer(ca)?;
    let mut params = params(name, "Keystead peer", hosts, validity.start..validity.end.min(ca_expires))?;
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = usages;
    params.use_authority_key_identifier_extension = true;
    let key = KeyPair::generate().map_err(failed)?;
    Ok(Identity { certificate: params.signed_by(&key, &issuer).map_err(failed)?.pem(), key: key.serialize_pem() })
}

/// The CA as a signer, and its expiry time.
fn issuer(ca: &Identity) -> Result<(Issuer<'static, KeyPair>, i64)> {
    const REMEDY: &str = "use the two files that `keystead cert ca` wrote";
    let chain = files::certificates(ca.certificate.as_bytes())?;
    let description = describe_der(&chain[0])?;
    if !description.is_ca {
        return Err(Error::new("the CA's certificate may not sign certificates", REMEDY));
    }
    if description.has_expired() {
        let what = format!("the CA expired at {}", format_time(description.not_after));
        return Err(Error::new(what, "create a new CA with `keystead cert ca`"));
    }
    let key = KeyPair::from_pem(&ca.key)
        .map_err(|_| Error::new("the CA's key is not an unencrypted PKCS #8 key in PEM format", REMEDY))?;
    let issuer = Issuer::from_ca_cert_der(&chain[0], key).map_err(failed)?;
    files::certified_key(chain, ca.key.as_bytes())
        .map_err(|_| Error::new("the CA's key does not match its certificate", REMEDY))?;
    Ok((issuer, description.not_after))
}

fn validity(days: u32) -> Result<Range<i64>> {
    if !(1..=MAX_DAYS).contains(&days) {
        return Err(Error::new(format!("{days} days is not within 1 to {MAX_DAYS}"), "choose another number of days"));
    }
    let now = now();
    Ok(now - BACKDATE..now + i64::from(days) * DAY)
}

fn host_list(hosts: &[impl AsRef<str>]) -> Result<Vec<String>> {
    if hosts.len() > MAX_HOSTS {
        return Err(Error::new(format!("more than {MAX_HOSTS} hosts"), "use a wildcard, as *.grid.example.com"));
    }
    let mut list: Vec<String> = Vec::new();
    for host in hosts.iter().map(AsRef::as_ref).chain(LOCAL_HOSTS) {
        let valid = match host.strip_prefix("*.") {
            Some(domain) => matches!(ServerName::try_from(domain), Ok(ServerName::DnsName(_))),
            None => ServerName::try_from(host).is_ok(),
        };
        if !valid {
            let what = format!("{host:?} is neither a DNS name nor an IP address");
            return Err(Error::new(what, "give the host without a scheme, port or brackets"));
        }
        if !list.iter().any(|known| known == host) {
            list.push(host.to_owned());
        }
    }
    Ok(list)
}

/// `unit` keeps a peer's subject distinct from its CA's; OpenSSL would otherwise take it for self-signed.
fn params(name: &str, unit: &str, hosts: Vec<String>, validity: Range<i64>) -> Result<CertificateParams> {
    if !(1..=MAX_NAME).contains(&name.chars().count()) || name.chars().any(char::is_control) {
        let what = format!("a certificate's name has 1 to {MAX_NAME} printable characters");
        return Err(Error::new(what, "choose another name"));
    }
    let time = |seconds| OffsetDateTime::from_unix_timestamp(seconds).map_err(failed);
    let mut params = CertificateParams::new(hosts).map_err(failed)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationalUnitName, unit);
    params.distinguished_name.push(DnType::CommonName, name);
    (params.not_before, params.not_after) = (time(validity.start)?, time(validity.end)?);
    Ok(params)
}

fn failed(error: impl fmt::Display) -> Error {
    Error::new(format!("the certificate cannot be created: {error}"), "check the name, the hosts and the CA")
}

/// Describes every certificate in a PEM text, in order.
///
/// # Errors
/// If it holds no certificate, or a malformed one.
pub fn describe(pem: impl AsRef<[u8]>) -> Result<Vec<Description>> {
    files::certificates(pem.as_ref())?.iter().map(describe_der).collect()
}

pub(super) fn describe_der(der: &CertificateDer<'_>) -> Result<Description> {
    let (_, parsed) =
        x509_parser::parse_x509_certificate(der).map_err(|_| Error::new("a certificate is malformed", RENEW))?;
    let names = parsed.subject_alternative_name().ok().flatten();
    let usage = parsed.extended_key_usage().ok().flatten();
    let digest = ring::digest::digest(&ring::digest::SHA256, der);
    Ok(Description {
        subject: common_name(parsed.subject()),
        issuer: common_name(parsed.issuer()),
        hosts: names.iter().flat_map(|names| &names.value.general_names).filter_map(host).collect(),
        not_before: parsed.validity().not_before.timestamp(),
        not_after: parsed.validity().not_after.timestamp(),
        is_ca: parsed.is_ca(),
        is_peer: !parsed.is_ca() && usage.is_some_and(|usage| usage.value.server_auth && usage.value.client_auth),
        fingerprint: hex::encode(digest),
    })
}

fn common_name(name: &X509Name<'_>) -> String {
    name.iter_common_name().find_map(|name| name.as_str().ok()).map_or_else(|| name.to_string(), str::to_owned)
}

fn host(name: &GeneralName<'_>) -> Option<String> {
    match *name {
        GeneralName::DNSName(name) => Some(name.to_owned()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok().map(|address| address.to_string())
        }
        _ => None,
    }
}
