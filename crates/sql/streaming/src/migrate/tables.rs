//! The tables in plans of formats 1 and 2.
//!
//! An insert without a writer id needs no conversion: the keys of its rows have no suffix.

use crate::plan::Op;
use crate::tables::Table;

pub(super) fn convert(op: &mut Op) {
    if let Op::Scan(scan) = op {
        keep_skipping_arrays(&mut scan.table);
    }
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
