//! The rows of the catalogue's tables. A table of things that a grid does not have is empty.

use super::{
    Attribute, CONSTRAINT, Catalog, Cell, Class, DATABASE, Definition, Kind, OWNER, PG_CATALOG, PUBLIC, SCHEMAS, UTF8,
    definition,
};
use crate::codec::text;
use crate::query::Query;
use crate::query::rows::Rows;
use crate::syntax::Parser;
use crate::types::PG_TYPE;
use crate::{Error, Result, Type, Value, settings};
use std::rc::Rc;

const HEAP: i64 = 2;
const BTREE: i64 = 403;
const DATABASE_OID: i64 = 5;
const TABLESPACE: i64 = 1_663;
/// Each with its oid and provider. All of them compare bytes.
const COLLATIONS: [(i64, &str, &str); 3] = [(100, "default", "d"), (950, "C", "c"), (951, "POSIX", "c")];

/// Whether `COLLATE` takes this name.
pub fn has_collation(name: &str) -> bool {
    COLLATIONS.iter().any(|(_, known, _)| *known == name)
}

/// Some of a row's columns. The others are `NULL`, or zero, false or empty where they cannot be.
type Cells<'a> = Vec<(&'a str, Value)>;

macro_rules! row {
    ($($column:ident: $value:expr),* $(,)?) => { vec![$((stringify!($column), Cell::value($value))),*] };
}

impl Definition {
    fn position(&self, name: &str) -> Result<usize> {
        self.class
            .columns
            .iter()
            .position(|column| column.name == name)
            .ok_or_else(|| Error::missing("XX000", "column", name))
    }

    /// All rows must name the same columns.
    fn filled<'a>(&self, rows: impl IntoIterator<Item = Cells<'a>>) -> Result<Rc<Rows>> {
        let blank = |column: &Attribute| match column.ty {
            _ if !column.is_required => Value::Null,
            Type::BOOL => Value::Bool(false),
            ty if ty.is_integer() => Value::Int(0),
            ty if ty.is_float() => Value::Float(0.0),
            ty if ty.element().is_some() => Value::List(Vec::new()),
            ty => if ty.is_text() { "" } else { "0" }.value(),
        };
        let (blanks, mut rows) = (Vec::from_iter(self.class.columns.iter().map(blank)), rows.into_iter().peekable());
        let positions =
            rows.peek().into_iter().flatten().map(|(name, _)| self.position(name)).collect::<Result<Vec<_>>>()?;
        Rows::of(rows.map(|cells| {
            let mut row = blanks.clone();
            positions.iter().zip(cells).for_each(|(at, (_, value))| row[*at] = value);
            Ok(row)
        }))
    }

    /// Reads a file of the folder `data`.
    fn listed(&self, file: &str) -> Result<Rc<Rows>> {
        let names = file.lines().take(1).flat_map(|line| line.split('|'));
        let columns = names.map(|name| Ok(&self.class.columns[self.position(name)?])).collect::<Result<Vec<_>>>()?;
        let rows = file.lines().skip(1).map(|line| {
            let cells = columns.iter().zip(line.split('|'));
            cells
                .map(|(Attribute { name, ty, .. }, cell)| {
                    Ok((&**name, text::read(cell, if ty.is_oid() { Type::OID } else { *ty })?.0))
                })
                .collect()
        });
        self.filled(rows.collect::<Result<Vec<_>>>()?)
    }
}

impl Catalog {
    pub(crate) fn rows(self: &Rc<Self>, table: &Definition) -> Result<Rc<Rows>> {
        self.once(table, || {
            let Some(query) = &table.class.query else { return self.fill(table) };
            let plan = Query::parse(Parser::new(query))?.plan(self, Vec::new())?;
            let fields = plan.fields();
            let (rows, _held) = plan.run(&fields)?;
            table.filled(rows.into_iter().map(|row| fields.iter().map(|field| field.name.as_str()).zip(row).collect()))
        })
    }

    /// A column of the first row that has a value in another.
    pub(crate) fn look_up(&self, table: &str, (key, value): (&str, &Value), wanted: &str) -> Result<Option<Value>> {
        let table = definition("pg_catalog", table).ok_or_else(|| Error::missing("XX000", "relation", table))?;
        let (key, wanted) = (table.position(key)?, table.position(wanted)?);
        Ok(self.once(table, || self.fill(table))?.find(key, value)?.first().map(|row| row[wanted].clone()))
    }

    fn once(&self, table: &Definition, fill: impl FnOnce() -> Result<Rc<Rows>>) -> Result<Rc<Rows>> {
        let known = self.filled.borrow().get(&table.class.oid).cloned();
        let rows = known.map_or_else(fill, Ok)?;
        self.filled.borrow_mut().insert(table.class.oid, rows.clone());
        Ok(rows)
    }

    fn fill(&self, table: &Definition) -> Result<Rc<Rows>> {
        let indexes = self.classes.keys().filter_map(|oid| self.index(*oid));
        let columns =
            self.classes().flat_map(|class| class.columns.iter().zip(1..).map(move |(column, at)| (class, column, at)));
        match table.name {
            "pg_type" => table.listed(PG_TYPE),
            "pg_proc" => table.listed(include_str!("../../data/pg_proc.txt")),
            "pg_class" => table.filled(self.classes().map(pg_class)),
            "pg_attribute" => table.filled(columns.filter_map(pg_attribute)),
            "pg_attrdef" => table.filled(columns.filter_map(|(class, column, at)| {
                Some(row! { adrelid: class.oid, adnum: at, adbin: column.expression.as_ref()? })
            })),
            "pg_index" => table.filled(indexes.map(pg_index)),
            "pg_constraint" => table.filled(indexes.filter(|(_, index)| index.is_primary()).map(pg_constraint)),
            "pg_namespace" => {
                table.filled(SCHEMAS.map(|(oid, name)| row! { oid: oid, nspname: name, nspowner: OWNER }))
            }
            "pg_am" => table.filled([
                row! { oid: HEAP, amname: "heap", amtype: "t" },
                row! { oid: BTREE, amname: "btree", amtype: "i" },
            ]),
            "pg_tablespace" => table.filled([row! { oid: TABLESPACE, spcname: "pg_default", spcowner: OWNER }]),
            "pg_collation" => table.filled(COLLATIONS.map(pg_collation)),
            "pg_database" => table.filled([row! {
                oid: DATABASE_OID, datname: DATABASE, datdba: OWNER, encoding: UTF8, datlocprovider: "c",
                datallowconn: true, datconnlimit: -1, dattablespace: TABLESPACE, datcollate: "C", datctype: "C",
            }]),
            "pg_authid" => table.filled([row! {
                oid: OWNER, rolname: &self.connection.user, rolsuper: self.connection.is_admin, rolinherit: true,
                rolcanlogin: true, rolconnlimit: -1,
            }]),
            "pg_settings" => table.filled(settings::defaults().map(|(name, default)| {
                row! { name: name, setting: self.settings.borrow().get(name).ok(), boot_val: default }
            })),
            name => {
                let Some((columns, rows)) = self.supplied.get(name).map(|given| &**given) else {
                    return Ok(Rc::default());
                };
                let mut known = Vec::from_iter(columns.iter().enumerate());
                known.retain(|(_, column)| table.position(&column.name).is_ok());
                // `information_schema` has no booleans.
                let cell = |value: &Value| match value {
                    Value::Bool(truth) => Value::Text(if *truth { "YES" } else { "NO" }.to_owned()),
                    other => other.clone(),
                };
                table.filled(
                    rows.iter()
                        .map(|row| known.iter().map(|(at, column)| (column.name.as_str(), cell(&row[*at]))).collect()),
                )
            }
        }
    }
}

fn pg_class(class: &Class) -> Cells<'_> {
    let (kind, method) = match class.kind {
        Kind::Table => ("r", HEAP),
        Kind::View => ("v", 0),
        Kind::MaterializedView => ("m", HEAP),
        Kind::Index => ("i", BTREE),
    };
    row! {
        oid: class.oid, relname: &class.name, relnamespace: class.schema, relowner: OWNER, relam: method,
        reltuples: -1.0, relhasindex: class.has_index, relpersistence: "p", relkind: kind,
        relnatts: class.columns.len(), relispopulated: true,
        relreplident: if method == HEAP && class.schema == PUBLIC { "d" } else { "n" },
    }
}

fn pg_attribute((class, column, at): (&Class, &Attribute, i32)) -> Option<Cells<'static>> {
    let ty = column.ty.properties()?;
    Some(row! {
        attrelid: class.oid, attname: &column.name, atttypid: column.ty, attstattarget: -1, attlen: column.ty.length(),
        attnum: at, attndims: i32::from(column.ty.element().is_some()), attcacheoff: -1, atttypmod: column.modifier,
        attbyval: ty.is_by_value, attalign: ty.alignment, attstorage: ty.storage, attnotnull: column.is_required,
        atthasdef: column.expression.is_some(), attgenerated: if column.is_computed { "s" } else { "" },
        attidentity: if column.is_identity { "d" } else { "" }, attislocal: true, attcollation: ty.collation,
    })
}

fn pg_index((table, index): (&Class, &Class)) -> Cells<'static> {
    let collations = index.columns.iter().map(|column| column.ty.properties().map(|ty| ty.collation));
    let (count, is_primary) = (index.columns.len(), index.is_primary());
    row! {
        indexrelid: index.oid, indrelid: table.oid, indnatts: count, indnkeyatts: count, indisunique: is_primary,
        indisprimary: is_primary, indimmediate: true, indisvalid: true, indisready: true, indislive: true,
        indkey: index.numbers(), indcollation: Vec::from_iter(collations), indclass: vec![0; count],
        indoption: vec![0; count],
    }
}

fn pg_constraint((table, index): (&Class, &Class)) -> Cells<'static> {
    row! {
        oid: table.oid + CONSTRAINT, conname: &index.name, connamespace: PUBLIC, contype: "p", convalidated: true,
        conrelid: table.oid, conindid: index.oid, confupdtype: " ", confdeltype: " ", confmatchtype: " ",
        conislocal: true, connoinherit: true, conkey: index.numbers(),
    }
}

fn pg_collation((oid, name, provider): (i64, &str, &str)) -> Cells<'static> {
    row! {
        oid: oid, collname: name, collnamespace: PG_CATALOG, collowner: OWNER, collprovider: provider,
        collisdeterministic: true, collencoding: -1,
    }
}
