//! Keystead's TLS, certificates, credentials and access policy.

pub mod access;
pub mod tls;
