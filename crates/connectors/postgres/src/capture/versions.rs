//! The traces in the catalogue of what changes a table's values without a word in the log.
//!
//! They are persisted as one text: the fields of [`Versions`] with `;` between them, and `,` within each.

use super::session::Session;
use keystead_stream::Result;
use std::collections::BTreeSet;

/// Types below this id are built in.
const FIRST_USER_ID: u32 = 16_384;

/// The labels of enums and the fields of composite types, at any depth. A label's `xmin` also shows a rename that was
/// undone. Multiranges exist from version 14 on.
const TYPES: &str = "WITH RECURSIVE used(id) AS (SELECT unnest('{$1}'::oid[]) \
        UNION SELECT part FROM used JOIN pg_type t ON t.oid = id, LATERAL (VALUES (t.typelem), (t.typbasetype) \
            UNION ALL SELECT atttypid FROM pg_attribute WHERE attrelid = t.typrelid \
            UNION ALL SELECT rngsubtype FROM pg_range r \
                WHERE t.oid IN (rngtypid, (to_jsonb(r) ->> 'rngmultitypid')::oid)) parts(part)) \
    SELECT string_agg(version, ','), pg_stat_get_tuples_updated('pg_enum'::regclass) FROM ( \
        SELECT concat(oid, ':', xmin) FROM pg_enum WHERE enumtypid = ANY (ARRAY(TABLE used)) \
        UNION ALL SELECT concat(t.oid, ':', string_agg(attnum::text, '.' ORDER BY attnum)) \
            FROM pg_type t JOIN pg_attribute ON attrelid = typrelid \
            WHERE t.oid = ANY (ARRAY(TABLE used)) AND attnum > 0 AND NOT attisdropped GROUP BY t.oid) versions(version)";

pub(super) struct Versions<'a> {
    /// Changes when a captured column is altered.
    pub(super) columns: &'a str,
    types: BTreeSet<&'a str>,
    /// The server's count of changed labels, in all enums of the database.
    renames: &'a str,
    /// `table:object`, for the objects that a table cannot keep through `SET UNLOGGED`: its TOAST table, which is
    /// replaced, and an entry in a publication, which forbids it. Both outlast `TRUNCATE`, `VACUUM FULL` and `CLUSTER`.
    witnesses: BTreeSet<&'a str>,
}

/// The text of a table's versions. `witnesses` has the table or each partition, with lists of those objects' ids.
pub(super) fn read<'a>(
    session: &Session,
    columns: impl Iterator<Item = &'a str>,
    types: impl Iterator<Item = u32>,
    witnesses: impl Iterator<Item = (&'a str, [Option<&'a str>; 2])>,
) -> Result<String> {
    let own = Vec::from_iter(types.filter(|id| *id >= FIRST_USER_ID).map(|id| id.to_string())).join(",");
    let found = (!own.is_empty()).then(|| session.row(TYPES.replace("$1", &own))).transpose()?;
    let (types, renames) = found.as_ref().map_or(("", ""), |row| (row.text(0), row.text(1)));
    let witnesses = witnesses.flat_map(|(table, lists)| {
        lists.into_iter().flatten().flat_map(|list| list.split(',')).map(move |id| format!("{table}:{id}"))
    });
    Ok(format!("{};{types};{renames};{}", Vec::from_iter(columns).join(","), Vec::from_iter(witnesses).join(",")))
}

impl<'a> Versions<'a> {
    pub(super) fn parse(text: &'a str) -> Self {
        let mut fields = text.split(';');
        let [columns, types, renames, witnesses] = std::array::from_fn(|_| fields.next().unwrap_or_default());
        let set = |list: &'a str| list.split_terminator(',').collect();
        Versions { columns, types: set(types), renames, witnesses: set(witnesses) }
    }

    /// Whether every value still has its text. Only the count shows that a new label has had another name.
    pub(super) fn has_types_of(&self, new: &Versions<'a>) -> bool {
        self.types == new.types || self.types.is_subset(&new.types) && self.renames == new.renames
    }

    /// Whether a table that has got a new file cannot have been unlogged meanwhile.
    pub(super) fn stayed_logged(&self, new: &Versions<'a>, table: u32) -> bool {
        let prefix = format!("{table}:");
        self.witnesses.intersection(&new.witnesses).any(|witness| witness.starts_with(&prefix))
    }
}
