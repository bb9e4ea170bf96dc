//! Reads the views and computed columns of 0.1.1, whose planner gave some queries other columns than today's does.

use crate::catalog::ViewEntry;
use keystead_sql_syntax::Query;
use keystead_sql_types::data::{Column, SqlType};

/// Where a stored column of a view comes from.
pub(crate) struct Selected {
    /// Its position in today's result of the query.
    pub(crate) position: usize,
    /// Whether it is cast to its stored type.
    pub(crate) is_cast: bool,
}

/// Whether a stored text may have a cast to which 0.1.1 gave another type.
pub(crate) fn may_have_retyped_cast(sql: &str) -> bool {
    let sql = sql.to_lowercase().replace(char::is_whitespace, "");
    ["::float", "::numeric", "::decimal", "asfloat(", "numeric[]"].iter().any(|cast| sql.contains(cast))
}

/// Takes a view's stored columns from those that its query has today. `None` if no correction of the planner explains
/// the difference, which means that the view's tables have changed.
pub(crate) fn select_stored_columns(view: &ViewEntry, found: &[Column]) -> Option<Vec<Selected>> {
    let query = Query::parse(&view.query).ok()?;
    let has_any = |words: &[&str]| words.iter().any(|word| query.has_word(word));
    let joins_by_name = has_any(&["USING", "NATURAL"]);
    let mixes_types = joins_by_name || has_any(&["UNION", "INTERSECT", "EXCEPT", "VALUES"]);
    let has_retyped_cast = may_have_retyped_cast(&view.query);

    let mut selected = Vec::new();
    for (at, stored) in view.columns.iter().enumerate() {
        let position = if found.len() == view.columns.len() {
            at
        } else {
            // A join by name could lose a column.
            found.iter().position(|column| joins_by_name && column.name == stored.name)?
        };
        let is_cast = match (&found[position].ty, &stored.ty) {
            (now, then) if now.to_arrow() == then.to_arrow() => false,
            (now, then) if has_retyped_cast && has_fraction(now) && has_fraction(then) => true,
            // A float beside a decimal became a decimal.
            (SqlType::Double, SqlType::Decimal(..)) if mixes_types => true,
            // A key had the type of one side, which may be too narrow for the other side's values.
            (now, then) if joins_by_name => now.common(then)? == *then && now.is_numeric(),
            // `ARRAY(query)` was empty, and so its elements had no type.
            (SqlType::Array(_), SqlType::Array(element)) if **element == SqlType::Null && has_any(&["ARRAY"]) => false,
            _ => return None,
        };
        selected.push(Selected { position, is_cast });
    }
    Some(selected)
}

fn has_fraction(ty: &SqlType) -> bool {
    match ty {
        SqlType::Array(element) => has_fraction(element),
        other => other.is_numeric() && !other.is_integer(),
    }
}
