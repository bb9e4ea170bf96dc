//! Postgres' keywords, and the names that need quotes because of them.

use std::collections::BTreeMap;
use std::sync::LazyLock;

/// Each keyword with the other columns of `pg_get_keywords()`, of which the first is its category.
pub(crate) static KEYWORDS: LazyLock<BTreeMap<&str, [&str; 4]>> = LazyLock::new(|| {
    let category = |line: &'static str| {
        let (category, words) = line.rsplit_once('|')?;
        Some(words.split(' ').zip(std::iter::repeat(<[_; 4]>::try_from(Vec::from_iter(category.split('|'))).ok()?)))
    };
    include_str!("../../data/keywords.txt").lines().skip(1).filter_map(category).flatten().collect()
});

/// Whether it cannot name a column without quotes.
pub(super) fn is_reserved(word: &str) -> bool {
    matches!(KEYWORDS.get(word), Some(["R" | "T", ..]))
}

pub(crate) fn quote_ident(name: &str) -> String {
    let is_plain = name.starts_with(|first: char| !first.is_ascii_digit())
        && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'))
        && KEYWORDS.get(name).is_none_or(|[category, ..]| *category == "U");
    if is_plain { name.to_owned() } else { format!("\"{}\"", name.replace('"', "\"\"")) }
}
