//! Random bytes, and hashes that are compared in constant time.

use super::{Problem, ProblemKind};
use ring::rand::{SecureRandom, SystemRandom};
use ring::{digest, hmac};
use serde::{Deserialize, Serialize};
use std::fmt;
use subtle::ConstantTimeEq;

/// A SHA-256 hash or HMAC, stored as hex.
#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Digest(pub(super) [u8; 32]);

impl Digest {
    pub(super) fn of(bytes: &[u8]) -> Self {
        Digest::copied(digest::digest(&digest::SHA256, bytes).as_ref())
    }

    /// The HMAC of a message, with this as the key.
    pub(super) fn sign(&self, message: &[u8]) -> Self {
        Digest::copied(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &self.0), message).as_ref())
    }

    fn copied(bytes: &[u8]) -> Self {
        Digest(std::array::from_fn(|at| bytes[at]))
    }
}

impl PartialEq for Digest {
    fn eq(&self, other: &Self) -> bool {
        self.0[..].ct_eq(&other.0[..]).into()
    }
}

impl Eq for Digest {}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Digest(..)")
    }
}

impl From<Digest> for String {
    fn from(digest: Digest) -> String {
        hex::encode(digest.0)
    }
}

impl TryFrom<String> for Digest {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let bytes = hex::FromHex::from_hex(&text).ok().filter(|_| is_hex(&text, 64));
        bytes.map(Digest).ok_or("a hash must have 64 hex digits")
    }
}

pub(super) fn is_hex(text: &str, digits: usize) -> bool {
    text.len() == digits && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

pub(super) fn random<const N: usize>() -> Result<[u8; N], Problem> {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).map(|()| bytes).map_err(|_| {
        Problem::new(ProblemKind::Internal, "the system gives no random numbers", "allow the system call getrandom")
    })
}

/// 16 random hex digits.
///
/// # Errors
/// If the system gives no random numbers.
pub fn random_id() -> Result<String, Problem> {
    random::<8>().map(hex::encode)
}
