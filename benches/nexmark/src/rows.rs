//! Compares results as multisets of rows.

use anyhow::Result;
use serde_json::Value;
use std::collections::BTreeMap;

/// Each row as JSON, with the number of times that it occurs.
pub(crate) type Rows = BTreeMap<String, i64>;

/// Applies a changelog of JSON lines. A line without `__op` is an insert.
pub(crate) fn apply(changelog: &str) -> Result<Rows> {
    let mut rows = Rows::new();
    for line in changelog.lines() {
        let mut row: BTreeMap<String, Value> = serde_json::from_str(line)?;
        let retracts = row.remove("__op").is_some_and(|op| op == "-U" || op == "-D");
        *rows.entry(serde_json::to_string(&row)?).or_default() += if retracts { -1 } else { 1 };
    }
    rows.retain(|_, count| *count != 0);
    Ok(rows)
}

/// The sum of a column: all that can be compared of a result that depends on processing time.
pub(crate) fn sum(rows: &Rows, column: &str) -> Result<i64> {
    rows.iter().map(|(row, count)| Ok(serde_json::from_str::<Value>(row)?[column].as_i64().unwrap_or(0) * count)).sum()
}

/// Describes one row that the two results do not have equally often.
pub(crate) fn difference(keystead: &Rows, flink: &Rows) -> Option<String> {
    let counts = |row| (keystead.get(row).unwrap_or(&0), flink.get(row).unwrap_or(&0));
    let row = keystead.keys().chain(flink.keys()).find(|row| counts(*row).0 != counts(*row).1)?;
    Some(format!("Keystead has {} and Flink {} of {row}", counts(row).0, counts(row).1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changelog_equals_its_final_rows_and_no_others() {
        let changelog = r#"{"__op":"+I","a":1,"b":2}
            {"__op":"-U","a":1,"b":2}
            {"__op":"+U","a":1,"b":3}"#;
        let flink = apply(changelog).unwrap();
        assert_eq!(difference(&apply(r#"{"b":3,"a":1}"#).unwrap(), &flink), None);
        assert_eq!(difference(&Rows::new(), &flink).unwrap(), r#"Keystead has 0 and Flink 1 of {"a":1,"b":3}"#);
        assert_eq!(sum(&flink, "b").unwrap(), 3);
    }
}
