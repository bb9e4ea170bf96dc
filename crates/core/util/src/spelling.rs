//! Finds the name that a user meant, for the remedy of an error.

/// Longer names are not compared, because the cost grows with the product of the lengths.
const MAX_COMPARED_BYTES: usize = 128;

/// The candidate that `name` is most likely a misspelling of, or `None` if none is close.
///
/// Letter case is ignored. The same name is closest, then the shortest that only adds a prefix ending in `.` or `-`,
/// then the one with the fewest edits, up to one for every three characters. Ties are broken alphabetically.
pub fn nearest<'a>(name: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    if name.len() > MAX_COMPARED_BYTES {
        return None;
    }
    let name = name.to_lowercase();
    let ranked = candidates.into_iter().filter_map(|candidate| Some((rank(&name, candidate)?, candidate)));
    ranked.min().map(|(_, candidate)| candidate)
}

/// The number of edits, and the length of a forgotten prefix: lower is closer. `name` is in lower case.
fn rank(name: &str, candidate: &str) -> Option<(usize, usize)> {
    if candidate.len() > MAX_COMPARED_BYTES {
        return None;
    }
    let candidate = candidate.to_lowercase();
    match candidate.strip_suffix(name) {
        Some("") => Some((0, 0)),
        Some(prefix) if prefix.ends_with(['.', '-']) => Some((0, prefix.len())),
        _ => {
            let edits = strsim::osa_distance(name, &candidate);
            (edits <= name.chars().count().div_ceil(3)).then_some((edits, 0))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_name_that_was_meant() {
        let known = ["listen", "partitions", "parquet", "FROM", "csv.field-delimiter", "delimited", "e.id", "ID"];
        let table = [
            ("lisen", Some("listen")),
            ("partition", Some("partitions")),
            ("parket", Some("parquet")),
            ("form", Some("FROM")),
            ("id", Some("ID")),
            ("delimiter", Some("csv.field-delimiter")),
            ("field-delimiter", Some("csv.field-delimiter")),
            ("colour", None),
            ("", None),
        ];
        for (name, meant) in table {
            assert_eq!(nearest(name, known), meant, "{name}");
        }
    }

    #[test]
    fn the_shortest_forgotten_prefix_is_closest() {
        let known = ["csv.array-element-delimiter", "csv.field-delimiter"];
        assert_eq!(nearest("delimiter", known), Some("csv.field-delimiter"));
    }

    #[test]
    fn a_tie_does_not_depend_on_the_order_of_the_candidates() {
        assert_eq!([nearest("ab", ["ac", "aa"]), nearest("ab", ["aa", "ac"])], [Some("aa"); 2]);
    }

    #[test]
    fn very_long_names_are_not_compared() {
        let (longest, too_long) = ("a".repeat(MAX_COMPARED_BYTES), "a".repeat(MAX_COMPARED_BYTES + 1));
        assert_eq!(nearest(&longest, [longest.as_str()]), Some(longest.as_str()));
        assert_eq!([nearest(&longest, [too_long.as_str()]), nearest(&too_long, [longest.as_str()])], [None; 2]);
    }
}
