//! The statement that applies a sink's changes.

use super::table::{Documents, Schema, identifier};
use keystead_stream::{Error, ErrorKind, Result};

/// The statement that applies the changes in `$1`. Of several changes to one key only the last counts.
pub(super) fn statement(
    schema: &Schema,
    columns: &[String],
    key: &[String],
    documents: &Documents,
    has_deletes: bool,
) -> Result<String> {
    let list = |items: Vec<String>| items.join(", ");
    let (mut fields, mut values, mut targets) = (Vec::new(), Vec::new(), Vec::new());
    for (at, name) in columns.iter().enumerate() {
        let column = schema.column(name)?;
        // Text that goes into a JSON column is a document, not a JSON string.
        let ty = documents.text_type(name, column).unwrap_or(if column.is_plain_json() { "text" } else { &column.ty });
        fields.push(format!("{} {ty}", identifier(name)));
        values.push(format!("r.{}::{} AS c{at}", identifier(name), column.ty));
        targets.push(identifier(&column.name));
    }
    let index = |name: &String| {
        let missing = || Error::new(ErrorKind::Fatal, format!("the rows have no member {name:?}, which is in the key"));
        columns.iter().position(|column| column == name).ok_or_else(missing)
    };
    let key = key.iter().map(index).collect::<Result<Vec<usize>>>()?;
    let rows = format!(
        "SELECT e.n, (e.change->>0)::bool AS deletes, {} \
        FROM json_array_elements($1::json) WITH ORDINALITY e(change, n), json_to_record(e.change->1) r({})",
        list(values),
        list(fields)
    );
    let (table, all) = (&schema.name, list((0..columns.len()).map(|at| format!("c{at}")).collect()));
    let insert = format!("INSERT INTO {table} ({}) SELECT {all} FROM changes WHERE NOT deletes", targets.join(", "));
    if key.is_empty() {
        return Ok(format!("WITH changes AS ({rows}) {insert} ORDER BY n"));
    }
    let of_key = |item: &dyn Fn(usize) -> String| list(key.iter().map(|at| item(*at)).collect());
    let (sources, keys) = (of_key(&|at| format!("c{at}")), of_key(&|at| targets[at].clone()));
    let others = (0..columns.len()).filter(|at| !key.contains(at));
    let action = match list(others.map(|at| format!("{0} = excluded.{0}", targets[at])).collect()) {
        assignments if assignments.is_empty() => "NOTHING".to_owned(),
        assignments => format!("UPDATE SET {assignments}"),
    };
    // Reading `deleted` makes the deletes run first, so that they free their values in other unique indexes.
    let (returning, after_deletes) = match has_deletes && !schema.has_delete_rule {
        true => (" RETURNING 1", " AND (SELECT count(*) FROM deleted) >= 0"),
        false => ("", ""),
    };
    // Without deletes the statement needs no permission for them.
    let delete = match has_deletes {
        true => format!(
            ", deleted AS (DELETE FROM {table} t USING changes c WHERE c.deletes AND ({}) = ({}){returning})",
            of_key(&|at| format!("t.{}", targets[at])),
            of_key(&|at| format!("c.c{at}"))
        ),
        false => String::new(),
    };
    let changes = format!("SELECT DISTINCT ON ({sources}) * FROM ({rows}) s ORDER BY {sources}, n DESC");
    Ok(format!(
        "WITH changes AS ({changes}){delete} {insert}{after_deletes} ORDER BY n ON CONFLICT ({keys}) DO {action}"
    ))
}
