//! Reads Postgres' templates in `TO_TIMESTAMP` and `TO_DATE`, where they cannot be Java's patterns.

/// Postgres' codes and Java's. A code precedes those that it starts with.
const CODES: [(&str, &str); 14] = [
    ("YYYY", "yyyy"),
    ("MONTH", "MMMM"),
    ("MON", "MMM"),
    ("MM", "MM"),
    ("DD", "dd"),
    ("HH24", "HH"),
    ("HH12", "hh"),
    ("HH", "hh"),
    ("MI", "mm"),
    ("SS", "ss"),
    ("MS", "SSS"),
    ("AM", "a"),
    ("PM", "a"),
    ("\"T\"", "'T'"),
];

/// `None` if it may be Java's, or has a code without a counterpart.
pub(super) fn java_pattern(template: &str) -> Option<String> {
    let template = template.to_ascii_uppercase();
    let (mut pattern, mut rest) = (String::new(), template.as_str());
    while let Some(first) = rest.chars().next() {
        let separator = " -/.,:".contains(first).then(|| (&rest[..1], &rest[..1]));
        let (code, java) = separator.or_else(|| CODES.into_iter().find(|(code, _)| rest.starts_with(code)))?;
        pattern.push_str(java);
        rest = &rest[code.len()..];
    }
    // `SSSS` counts from midnight.
    (template.contains(['I', 'O']) && !template.contains("SSSS")).then_some(pattern)
}
