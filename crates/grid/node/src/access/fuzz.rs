//! Fuzz targets: the header `authorization`.

use super::{Credentials, DenialKind};
use base64::prelude::{BASE64_STANDARD, Engine};
use keystead_fuzz::Fuzz;
use keystead_security::access::TokenText;

#[test]
fn authorization_header() {
    let token = format!("Bearer ks_{}_{}", "a".repeat(16), "0".repeat(64));
    let seeds = [token, format!("Basic {}", BASE64_STANDARD.encode("ann:pass:wörd"))];
    Fuzz::new("authorization_header", seeds).words(&["bearer ", "BASIC ", "ksp_", "=", "\u{a0}"]).run(|input| {
        let text = String::from_utf8_lossy(input);
        match Credentials::from_authorization(Some(input)) {
            Ok(Credentials::None) => panic!("a header counts as absent"),
            Ok(Credentials::Token(token)) => {
                assert!(!token.is_empty() && text.trim_end().ends_with(token.as_str()));
                format!("token {:?}", TokenText::parse(&token).map(|parsed| parsed.kind))
            }
            Ok(Credentials::Password { user, password }) => {
                let encoded = BASE64_STANDARD.encode(format!("{user}:{password}"));
                assert!(!user.contains(':') && text.trim_end().ends_with(encoded.as_str()));
                "password".to_owned()
            }
            Err(denial) => {
                assert_eq!(denial.kind, DenialKind::Unauthenticated);
                denial.error.what
            }
        }
    });
}
