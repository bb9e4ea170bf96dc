//! Password verifiers and the server's side of SCRAM-SHA-256 (RFC 5802, RFC 7677), without channel binding.

use super::secret::random;
use super::{Digest, Problem, ProblemKind, TokenText};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use ring::pbkdf2;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::num::NonZeroU32;
use std::ops::RangeInclusive;

/// Eight times Postgres's default. Its clients repeat the work for each connection, and some refuse over 100,000.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(32_768).unwrap();
const PASSWORD_BYTES: RangeInclusive<usize> = 8..=1_024;
const SALT_BYTES: usize = 16;
const MAX_MESSAGE_BYTES: usize = 2_048;

/// What is stored of a password. It can check the password, but is not enough to log in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verifier {
    iterations: NonZeroU32,
    salt: [u8; SALT_BYTES],
    stored_key: Digest,
    server_key: Digest,
}

impl Verifier {
    /// Hashes a new password with a random salt. Slow by design.
    ///
    /// # Errors
    /// If the password is too short or too long, or has the form of a token.
    pub fn new(password: &str) -> Result<Self, Problem> {
        if !PASSWORD_BYTES.contains(&password.len()) {
            let cause = if password.len() < *PASSWORD_BYTES.start() { "too short" } else { "too long" };
            let remedy = format!("use {} to {} bytes", PASSWORD_BYTES.start(), PASSWORD_BYTES.end());
            return Err(Problem::new(ProblemKind::Invalid, format!("the password is {cause}"), remedy));
        }
        if TokenText::parse(password).is_some() {
            return Err(Problem::new(ProblemKind::Invalid, "the password has the form of a token", "choose another"));
        }
        Ok(Verifier::derive(password, random()?, ITERATIONS))
    }

    pub(super) fn derive(password: &str, salt: [u8; SALT_BYTES], iterations: NonZeroU32) -> Self {
        // As in Postgres, a password that SASLprep rejects is used as it is.
        let prepared = stringprep::saslprep(password).unwrap_or(Cow::Borrowed(password));
        let mut salted = Digest([0; 32]);
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, iterations, &salt, prepared.as_bytes(), &mut salted.0);
        let stored_key = Digest::of(&salted.sign(b"Client Key").0);
        Verifier { iterations, salt, stored_key, server_key: salted.sign(b"Server Key") }
    }

    /// Stands in for a user without a password, so that a login does not reveal which names exist. Its salt is stable
    /// and no password matches it.
    pub(super) fn decoy(key: &Digest, user: &str) -> Self {
        let seed = key.sign(user.as_bytes());
        let salt = std::array::from_fn(|at| seed.0[at]);
        Verifier { iterations: ITERATIONS, salt, stored_key: seed.sign(b"stored"), server_key: seed.sign(b"server") }
    }

    /// Whether this is the password. Slow by design.
    pub fn matches(&self, password: &str) -> bool {
        password.len() <= *PASSWORD_BYTES.end()
            && Verifier::derive(password, self.salt, self.iterations).stored_key == self.stored_key
    }

    /// A fast hash of a password under this verifier. It must never be stored.
    pub(super) fn fingerprint(&self, password: &str) -> Digest {
        self.server_key.sign(password.as_bytes())
    }
}

/// A login between the server's first message and the client's proof.
#[derive(Debug)]
pub struct ScramExchange {
    verifier: Verifier,
    /// How the client's final message must begin: its header again, and both nonces.
    expected: [String; 2],
    /// The messages so far, which the proof signs.
    transcript: String,
}

fn malformed(cause: &str) -> Problem {
    Problem::new(
        ProblemKind::Invalid,
        format!("the SCRAM message {cause}"),
        "use SCRAM-SHA-256 without channel binding",
    )
}

fn text(message: &[u8]) -> Result<&str, Problem> {
    if message.len() > MAX_MESSAGE_BYTES {
        return Err(malformed("is too long"));
    }
    std::str::from_utf8(message).map_err(|_| malformed("is not UTF-8"))
}

impl ScramExchange {
    /// Answers the client's first message. The name in it is ignored, because Postgres sends the user beforehand.
    ///
    /// # Errors
    /// If the message is malformed, or asks for channel binding or another identity.
    pub fn start(verifier: Verifier, client_first: &[u8]) -> Result<(Self, Vec<u8>), Problem> {
        ScramExchange::start_with(verifier, text(client_first)?, &BASE64.encode(random::<18>()?))
    }

    fn start_with(verifier: Verifier, client_first: &str, server_nonce: &str) -> Result<(Self, Vec<u8>), Problem> {
        let (header, bare) = match client_first.split_at_checked(3) {
            Some((header @ ("n,," | "y,,"), bare)) => (header, bare),
            _ if client_first.starts_with("p=") => return Err(malformed("asks for channel binding")),
            _ => return Err(malformed("has an unsupported header")),
        };
        let mut attributes = bare.split(',');
        attributes.next().filter(|name| name.starts_with("n=")).ok_or_else(|| malformed("has no name"))?;
        let is_nonce = |nonce: &&str| !nonce.is_empty() && nonce.bytes().all(|byte| byte.is_ascii_graphic());
        let nonce = attributes.next().and_then(|nonce| nonce.strip_prefix("r=")).filter(is_nonce);
        let nonce = format!("r={}{server_nonce}", nonce.ok_or_else(|| malformed("has no nonce"))?);
        let server_first = format!("{nonce},s={},i={}", BASE64.encode(verifier.salt), verifier.iterations);
        let expected = [format!("c={}", BASE64.encode(header)), nonce];
        let transcript = format!("{bare},{server_first}");
        Ok((ScramExchange { verifier, expected, transcript }, server_first.into_bytes()))
    }

    /// The verifier that the proof is checked against.
    pub fn verifier(&self) -> &Verifier {
        &self.verifier
    }

    /// Checks the client's proof. Returns the server's final message, or `None` if the password is wrong.
    ///
    /// # Errors
    /// If the message is malformed or belongs to another exchange.
    pub fn finish(&self, client_final: &[u8]) -> Result<Option<Vec<u8>>, Problem> {
        let (signed, proof) = text(client_final)?.rsplit_once(",p=").ok_or_else(|| malformed("has no proof"))?;
        if !signed.split(',').take(2).eq(self.expected.iter().map(String::as_str)) {
            return Err(malformed("belongs to another exchange"));
        }
        let proof = BASE64.decode(proof).ok().and_then(|proof| <[u8; 32]>::try_from(proof).ok());
        let proof = proof.ok_or_else(|| malformed("has a malformed proof"))?;
        let transcript = format!("{},{signed}", self.transcript);
        let signature = self.verifier.stored_key.sign(transcript.as_bytes());
        let client_key: [u8; 32] = std::array::from_fn(|at| proof[at] ^ signature.0[at]);
        let server_final = || format!("v={}", BASE64.encode(self.verifier.server_key.sign(transcript.as_bytes()).0));
        Ok((Digest::of(&client_key) == self.verifier.stored_key).then(|| server_final().into_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    // The example of RFC 7677, section 3.
    const FIRST: &str = "n,,n=user,r=rOprNGfwEbeRWgbNEkqO";
    const SERVER_NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
    const FINAL: &str =
        "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";

    fn verifier(password: &str) -> Verifier {
        let salt = BASE64.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap().try_into().unwrap();
        Verifier::derive(password, salt, NonZeroU32::new(4_096).unwrap())
    }

    #[test]
    fn the_exchange_of_rfc_7677() {
        let (exchange, first) = ScramExchange::start_with(verifier("pencil"), FIRST, SERVER_NONCE).unwrap();
        assert_eq!(first, b"r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096");
        let last = exchange.finish(FINAL.as_bytes()).unwrap().unwrap();
        assert_eq!(last, b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
    }

    #[test]
    fn a_proof_fits_only_its_password_and_its_exchange() {
        let finish = |password, first, nonce| {
            ScramExchange::start_with(verifier(password), first, nonce).unwrap().0.finish(FINAL.as_bytes())
        };
        assert_eq!(finish("pen", FIRST, SERVER_NONCE), Ok(None));
        assert!(finish("pencil", FIRST, "replayed").is_err());
        assert!(finish("pencil", "y,,n=user,r=rOprNGfwEbeRWgbNEkqO", SERVER_NONCE).is_err());
    }

    #[test]
    fn first_messages_of_real_clients_are_accepted_and_others_refused() {
        let start = |first: &str| ScramExchange::start(verifier("pencil"), first.as_bytes()).is_ok();
        assert!(start("n,,n=,r=abc") && start("y,,n=*,r=abc"));
        for bad in ["", "p=tls-server-end-point,,n=,r=a", "n,a=root,n=,r=a", "n,,m=x,n=,r=a", "n,,n=,r=", "n,,n="] {
            assert!(!start(bad), "{bad}");
        }
    }

    #[test]
    fn a_verifier_matches_only_its_password() {
        let stored = Verifier::new("corr\u{ad}ect horse").unwrap();
        assert!(stored.matches("correct horse"), "SASLprep removes the soft hyphen");
        assert!(!stored.matches("correct house"));
        assert_ne!(stored.salt, Verifier::new("correct horse").unwrap().salt);
        let token = format!("ks_{}_{}", "a".repeat(16), "0".repeat(64));
        for bad in ["1234567", &"x".repeat(1_025), &token] {
            assert!(!Verifier::new(bad).unwrap_err().to_string().contains(bad));
        }
    }

    proptest! {
        #[test]
        fn no_message_panics_or_logs_in(first in "(n,,)?(n=,r=)?\\PC{0,12}", last in "(c=biws,r=aN,p=)?\\PC{0,50}") {
            let decoy = Verifier::decoy(&Digest([1; 32]), "user");
            let _ = ScramExchange::start_with(decoy.clone(), &first, "N");
            let (exchange, _) = ScramExchange::start_with(decoy, "n,,n=,r=a", "N").unwrap();
            prop_assert!(!matches!(exchange.finish(last.as_bytes()), Ok(Some(_))));
        }
    }
}
