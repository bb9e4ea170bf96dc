//! Strict percent-decoding. The library alone would pass a malformed escape through as text.

/// Decodes every `%XX`. `None` if a `%` is not followed by two hexadecimal digits.
pub fn percent_decoded(text: &str) -> Option<Vec<u8>> {
    let has_digits = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    text.split('%').skip(1).all(has_digits).then(|| percent_encoding::percent_decode_str(text).collect())
}

/// Like [`percent_decoded`], but also reads `%+X` as `%0X`, which released settings may rely on.
pub fn percent_decoded_setting(text: &str) -> Option<Vec<u8>> {
    percent_decoded(&text.replace("%+", "%0"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_are_decoded_once_and_malformed_ones_are_refused() {
        assert_eq!(percent_decoded("é+%2541%fF").unwrap(), b"\xC3\xA9+%41\xFF");
        for text in ["%", "%4", "%4g", "%%41", "%é", "%+", "%+g"] {
            assert_eq!([percent_decoded(text), percent_decoded_setting(text)], [None, None], "{text}");
        }
        assert_eq!([percent_decoded("%+a"), percent_decoded_setting("%+a")], [None, Some(vec![10])]);
    }
}
