//! The text of a token: `ks_ID_SECRET`, with 16 and 64 hex digits. The secret has 256 random bits, so a fast hash
//! protects it.

use super::secret::{is_hex, random};
use super::{Digest, Problem};

/// Who a token belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenKind {
    /// A user.
    User,
    /// The program that embeds a peer. Its id is the peer's, and it lasts as long as the process.
    Peer,
}

impl TokenKind {
    fn prefix(self) -> &'static str {
        match self {
            TokenKind::User => "ks",
            TokenKind::Peer => "ksp",
        }
    }
}

/// What is kept of a token's text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenText {
    /// Who it belongs to.
    pub kind: TokenKind,
    /// Its public part.
    pub id: String,
    /// The hash of the whole text.
    pub hash: Digest,
}

impl TokenText {
    /// A new token and its text. `id` has 16 hex digits.
    ///
    /// # Errors
    /// If the system gives no random numbers.
    pub fn generate(kind: TokenKind, id: String) -> Result<(Self, String), Problem> {
        let text = format!("{}_{id}_{}", kind.prefix(), hex::encode(random::<32>()?));
        Ok((TokenText { kind, id, hash: Digest::of(text.as_bytes()) }, text))
    }

    /// `None` if the text does not have the form of a token.
    pub fn parse(text: &str) -> Option<Self> {
        let (prefix, rest) = text.split_once('_')?;
        let (id, secret) = rest.split_once('_')?;
        let kind = [TokenKind::User, TokenKind::Peer].into_iter().find(|kind| kind.prefix() == prefix)?;
        let token = || TokenText { kind, id: id.to_owned(), hash: Digest::of(text.as_bytes()) };
        (is_hex(id, 16) && is_hex(secret, 64)).then(token)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    #[test]
    fn a_token_reads_back_and_differs_from_the_next() {
        let generate = |kind| TokenText::generate(kind, "00000000000000ab".to_owned()).unwrap();
        for kind in [TokenKind::User, TokenKind::Peer] {
            let (token, text) = generate(kind);
            assert_eq!(TokenText::parse(&text).as_ref(), Some(&token));
            assert_ne!(generate(kind).0.hash, token.hash);
        }
    }

    #[test]
    fn other_texts_are_not_tokens() {
        let good = format!("ks_{}_{}", "a".repeat(16), "0".repeat(64));
        assert!(TokenText::parse(&good).is_some());
        for bad in ["", "ks__", &good[..good.len() - 1], &good[1..], &good.to_uppercase(), &format!("{good}\n")] {
            assert_eq!(TokenText::parse(bad), None, "{bad:?}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn a_text_is_a_token_only_if_each_part_is_well_formed(
            prefix in "ksp?|[ksp_]{0,4}",
            id in "[0-9a-f]{16}|[0-9a-f]{15}[0aAgé_]{0,2}",
            secret in "[0-9a-f]{64}|[0-9a-f]{63}[0aAgé_]{0,2}"
        ) {
            let is_token = (prefix == "ks" || prefix == "ksp") && is_hex(&id, 16) && is_hex(&secret, 64);
            let parsed = TokenText::parse(&format!("{prefix}_{id}_{secret}")).map(|token| token.id);
            prop_assert_eq!(parsed, is_token.then_some(id));
        }
    }
}
