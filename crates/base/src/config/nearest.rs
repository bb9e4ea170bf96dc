//! The known word nearest to a misspelt one.

/// The word of `known` nearest to `word`; the first of several.
pub(super) fn nearest<'a>(word: &str, known: &[&'a str]) -> Option<&'a str> {
    known.iter().copied().min_by_key(|candidate| strsim::levenshtein(word, candidate))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_word_that_was_meant() {
        let known = ["listen", "replicas", "partitions"];
        assert_eq!(nearest("lisen", &known), Some("listen"));
        assert_eq!(nearest("partition", &known), Some("partitions"));
    }
}
