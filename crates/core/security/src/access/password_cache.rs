//! Remembers verified passwords in RAM, because gRPC and HTTP clients send theirs with every call.

use super::{Digest, Verifier};
use std::collections::BTreeMap;

/// Each table is emptied at this size, which costs its clients one slow hash.
const MAX_ENTRIES: usize = 8_192;

/// Fast hashes of the passwords that were verified. A new verifier invalidates them.
#[derive(Default)]
pub struct PasswordCache {
    by_user: BTreeMap<String, Digest>,
    by_connection: BTreeMap<String, Digest>,
}

impl PasswordCache {
    /// Whether this password was verified for the user. The limiter must be asked first, or this would allow unlimited
    /// guesses.
    pub fn knows(&self, user: &str, verifier: &Verifier, password: &str) -> bool {
        self.by_user.get(user) == Some(&verifier.fingerprint(password))
    }

    /// Whether the connection from this address and port logged in with this password last. Such a connection is
    /// exempt from the limiter, and loses that with its first other password.
    pub fn continues(&mut self, address: &str, verifier: &Verifier, password: &str) -> bool {
        let continues = self.by_connection.get(address) == Some(&verifier.fingerprint(password));
        if !continues {
            self.by_connection.remove(address);
        }
        continues
    }

    /// Records a verified password.
    pub fn remember(&mut self, user: &str, address: &str, verifier: &Verifier, password: &str) {
        for (table, key) in [(&mut self.by_user, user), (&mut self.by_connection, address)] {
            if table.len() >= MAX_ENTRIES {
                table.clear();
            }
            table.insert(key.to_owned(), verifier.fingerprint(password));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_verified_password_under_the_same_verifier_is_known() {
        let [old, new] = ["old", "new"].map(|name| Verifier::decoy(&Digest([1; 32]), name));
        let mut cache = PasswordCache::default();
        cache.remember("ann", "a:1", &old, "right");
        assert!(cache.knows("ann", &old, "right"));
        assert!(!cache.knows("ann", &old, "wrong") && !cache.knows("ann", &new, "right"));
        assert!(cache.continues("a:1", &old, "right") && !cache.continues("a:2", &old, "right"));
        assert!(!cache.continues("a:1", &old, "wrong"));
        assert!(!cache.continues("a:1", &old, "right"), "a connection that guesses is no longer exempt");
    }
}
