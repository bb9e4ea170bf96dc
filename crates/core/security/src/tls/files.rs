//! Reads and parses PEM files. The parser's messages are not passed on, because they may quote a line of a key.

use super::cert::{describe_der, format_time};
use super::{Error, Result, provider};
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use std::fs::File;
use std::io::Read;
use std::path::Path;

/// The largest PEM file. A bundle of all public CAs has about a quarter of this.
const MAX_FILE_BYTES: u64 = 1 << 20;

const PEM_CERTIFICATE: &str = "give a complete file that starts with -----BEGIN CERTIFICATE-----";

pub(super) fn read(path: &Path) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let error = match File::open(path).and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)) {
        Ok(length) if length as u64 <= MAX_FILE_BYTES => return Ok(bytes),
        Ok(_) => Error::new(format!("the file is larger than {} MiB", MAX_FILE_BYTES >> 20), "give a PEM file"),
        Err(error) => Error::new(format!("the file cannot be read: {error}"), "check its path and permissions"),
    };
    Err(error.at(path.display()))
}

/// The certificates in a PEM text: at least one.
pub(super) fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>> {
    match CertificateDer::pem_slice_iter(pem).collect::<std::result::Result<Vec<_>, _>>() {
        Ok(found) if found.is_empty() => Err(Error::new("it holds no certificate in PEM format", PEM_CERTIFICATE)),
        Ok(found) => Ok(found),
        Err(_) => Err(Error::new("its PEM text is incomplete or malformed", PEM_CERTIFICATE)),
    }
}

/// A chain, leaf first, with the leaf's private key.
pub(super) fn certified_key(chain: Vec<CertificateDer<'static>>, key_pem: &[u8]) -> Result<CertifiedKey> {
    const REMEDY: &str = "give the certificate's own key: unencrypted PEM, of type ECDSA, Ed25519 or RSA";
    let key = PrivateKeyDer::from_pem_slice(key_pem)
        .map_err(|_| Error::new("it holds no unencrypted private key in PEM format", REMEDY))?;
    CertifiedKey::from_der(chain, key, &provider()).map_err(|error| match error {
        rustls::Error::InconsistentKeys(_) => Error::new("the key does not match the certificate", REMEDY),
        rustls::Error::InvalidCertificate(_) => super::error::explain(&error, "the key's certificate"),
        other => Error::new(format!("the key cannot be used: {other}"), REMEDY),
    })
}

/// The CAs in a PEM text, without the expired ones: rustls does not check the validity of a root.
pub(super) fn roots(pem: &[u8]) -> Result<RootCertStore> {
    const REMEDY: &str = "give the certificate of a current CA, such as the one from `keystead cert ca`";
    let mut roots = RootCertStore::empty();
    let mut expired_at = 0;
    for certificate in certificates(pem)? {
        let description = describe_der(&certificate)?;
        if description.has_expired() {
            expired_at = description.not_after;
        } else {
            roots.add(certificate).map_err(|error| Error::new(format!("a CA cannot be used: {error}"), REMEDY))?;
        }
    }
    if roots.is_empty() {
        return Err(Error::new(format!("the CA expired at {}", format_time(expired_at)), REMEDY));
    }
    Ok(roots)
}
