//! The tables in plans of formats 1 and 2, and in definitions of format 1.
//!
//! An insert without a writer id needs no conversion: the keys of its rows have no suffix.

use crate::data::{DefaultValue, Details};
use crate::plan::{LookupJoin, Op, Scan};
use crate::tables::Table;

pub(super) fn convert(op: &mut Op) {
    if let Op::Scan(scan) = op {
        keep_skipping_arrays(&mut scan.table);
    }
    if let Op::Scan(Scan { table: stored, .. })
    | Op::LookupJoin(LookupJoin { table: stored, .. })
    | Op::Insert(stored) = op
    {
        table(stored);
    }
}

/// Moves to their fields the facts that releases up to 0.1.2 kept among a table's options.
pub fn table(table: &mut Table) {
    let is_map = table.connector() == "keystead";
    let options = &mut table.options;
    table.distribution = options.remove("distribution");
    if is_map {
        table.is_managed = options.remove("managed").is_some_and(|value| value == "true");
        let is_unenforced = options.remove("key.enforced").is_some_and(|value| value == "false");
        table.enforces_key = table.is_managed && !is_unenforced;
        table.is_single_row = options.remove("sink.single-row").is_some_and(|value| value == "true");
    }
    for column in &mut table.columns {
        let mut take = |prefix: &str| options.remove(&format!("{prefix}{}", column.name));
        let mask = take("zoned.").unwrap_or_default();
        column.details = Details::with_instants(if mask == "true" { "1" } else { &mask });
        if table.is_managed {
            column.details.max_length = take("length.").and_then(|digits| digits.trim().parse().ok());
            column.details.default = take("default.").map(|text| match text.as_str() {
                "SERIAL" => DefaultValue::Serial,
                _ => DefaultValue::Expression(text),
            });
        }
    }
    // Those that are left name no column, and had no effect.
    let prefixes: &[&str] = if table.is_managed { &["zoned.", "length.", "default."] } else { &["zoned."] };
    options.retain(|name, _| !prefixes.iter().any(|prefix| name.starts_with(prefix)));
}

/// A table that ignored errors skipped JSON arrays, unless its plan said `'read-arrays' = 'true'`. It must go on doing
/// so: reading them would change the numbers of its events, by which a replay drops duplicates.
fn keep_skipping_arrays(table: &mut Table) {
    let is_true = |value: &String| value.eq_ignore_ascii_case("true");
    for format in ["json", "value.json"] {
        if !table.options.get(&format!("{format}.ignore-parse-errors")).is_some_and(is_true) {
            continue;
        }
        let option = format!("{format}.read-arrays");
        match table.options.get(&option).map(is_true) {
            None => drop(table.options.insert(option, "false".to_owned())),
            // The planner added it, and it is the default now.
            Some(true) => drop(table.options.remove(&option)),
            Some(false) => {}
        }
    }
}
