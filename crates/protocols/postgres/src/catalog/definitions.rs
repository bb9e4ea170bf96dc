//! The names and columns of the catalogue's own tables and views.

use super::{Attribute, Class, Kind, SCHEMAS};
use crate::Type;
use std::sync::LazyLock;

pub(crate) struct Definition {
    pub(crate) schema: &'static str,
    pub(crate) name: &'static str,
    pub(crate) class: Class,
}

/// Without a schema, these names mean the grid's object if there is one.
pub(crate) const YIELDING: [&str; 12] = [
    "pg_available_extensions",
    "pg_indexes",
    "pg_parameter_acl",
    "pg_policies",
    "pg_prepared_xacts",
    "pg_publication_tables",
    "pg_rules",
    "pg_sequences",
    "pg_stats",
    "pg_transform",
    "pg_ts_config_map",
    "pg_user",
];

static DEFINITIONS: LazyLock<Vec<Definition>> =
    LazyLock::new(|| include_str!("../../data/relations.txt").lines().skip(1).filter_map(read).collect());

fn read(line: &'static str) -> Option<Definition> {
    let [oid, schema, name, kind, columns] = Vec::from_iter(line.split('|')).try_into().ok()?;
    let attribute = |column: &str| {
        let (name, ty) = column.trim_end_matches('!').split_once(':')?;
        Some(Attribute {
            name: name.to_owned(),
            ty: Type::named(ty)?,
            modifier: -1,
            is_required: column.ends_with('!'),
            ..Attribute::default()
        })
    };
    let view = include_str!("views.sql").split_once(&format!("CREATE VIEW {name} AS\n"));
    let class = Class {
        oid: oid.parse().ok()?,
        schema: SCHEMAS.iter().find(|(_, name)| *name == schema)?.0,
        name: name.to_owned(),
        kind: if kind == "v" { Kind::View } else { Kind::Table },
        columns: columns.split(' ').map(attribute).collect::<Option<_>>()?,
        query: view.and_then(|(_, rest)| rest.split(';').next()).map(str::to_owned),
        ..Class::default()
    };
    Some(Definition { schema, name, class })
}

pub(crate) fn definitions<'a>() -> impl Iterator<Item = &'a Definition> {
    DEFINITIONS.iter()
}

pub(crate) fn definition(schema: &str, name: &str) -> Option<&'static Definition> {
    definitions().find(|table| table.name == name && table.schema == schema)
}
