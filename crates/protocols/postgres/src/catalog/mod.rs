//! The grid's objects as Postgres' catalogue describes them.

mod cell;
mod definitions;
mod names;
mod tables;

pub(crate) use cell::Cell;
pub(crate) use definitions::{Definition, YIELDING, definition, definitions};
pub(crate) use names::qualified;
pub use tables::has_collation;

use crate::Type;
use crate::functions::patterns::Patterns;
use crate::query::rows::Rows;
use crate::settings::Settings;
use keystead_sql_streaming::data::{Column, Row};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

/// The name of the only database.
pub const DATABASE: &str = "keystead";
pub(crate) const UTF8: i64 = 6;
const PG_CATALOG: i64 = 11;
pub(crate) const PUBLIC: i64 = 2_200;
pub(crate) const INFORMATION_SCHEMA: i64 = 13_000;
const SCHEMAS: [(i64, &str); 3] =
    [(PG_CATALOG, "pg_catalog"), (PUBLIC, "public"), (INFORMATION_SCHEMA, "information_schema")];
/// Objects have no owners, so the connection's user is the only role and owns them all.
const OWNER: i64 = 10;

/// The ids of the grid's objects. Some clients read them as signed 32-bit numbers.
const OIDS: std::ops::Range<i64> = 16_384..1 << 31;
/// An object has a block of ids: its own, then those of its key's index and constraint.
const BLOCK: i64 = 4;
const INDEX: i64 = 1;
const CONSTRAINT: i64 = 2;

/// What a row of `pg_class` is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Kind {
    /// A table or map.
    #[default]
    Table,
    /// A view.
    View,
    /// A materialized view.
    MaterializedView,
    /// The index of a primary key, or a secondary one.
    Index,
}

/// One of the grid's tables, maps or views.
#[derive(Clone, Debug, Default)]
pub struct Object {
    /// What it is.
    pub kind: Kind,
    /// Its columns, with the expressions of the computed ones.
    pub columns: Vec<(Column, Option<String>)>,
    /// The expressions of the columns that have a default, by their names.
    pub defaults: BTreeMap<String, String>,
    /// The columns that are numbered by default.
    pub identities: Vec<String>,
    /// The timestamps that have a time zone.
    pub zoned: Vec<String>,
    /// The columns of its primary key.
    pub key: Vec<String>,
    /// Its secondary indexes, each with its name and columns.
    pub indexes: Vec<(String, Vec<String>)>,
    /// A view's query.
    pub query: Option<String>,
    /// Whether the user may write to it.
    pub is_writable: bool,
}

/// Who asks, and when.
#[derive(Clone, Debug, Default)]
pub struct Connection {
    /// The user's name.
    pub user: String,
    /// Whether the user may create stored objects.
    pub is_admin: bool,
    /// Whether any name would have been let in without credentials.
    pub is_trusted: bool,
    /// The number that the client has for cancellations.
    pub process: i32,
    /// The start of the statement, since 1970.
    pub now_micros: i64,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Attribute {
    pub(crate) name: String,
    pub(crate) ty: Type,
    modifier: i32,
    is_required: bool,
    is_computed: bool,
    is_identity: bool,
    /// What computes it, or its default.
    expression: Option<String>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Class {
    oid: i64,
    pub(crate) schema: i64,
    pub(crate) name: String,
    pub(crate) kind: Kind,
    pub(crate) columns: Vec<Attribute>,
    /// For an index: its table, and the numbers of its columns there, from 1.
    indexed: Option<(i64, Vec<usize>)>,
    has_index: bool,
    pub(crate) query: Option<String>,
    pub(crate) is_writable: bool,
}

/// Some columns of a table, and their rows, by the table's name.
type Supplied = BTreeMap<&'static str, Arc<(Vec<Column>, Vec<Row>)>>;

/// The objects that a user sees at one moment.
#[derive(Clone, Debug)]
pub struct Snapshot {
    classes: Arc<BTreeMap<i64, Class>>,
    connection: Connection,
    settings: Settings,
    supplied: Supplied,
}

/// A snapshot as one query reads it. Its tables are filled when they are first read.
pub struct Catalog {
    classes: Arc<BTreeMap<i64, Class>>,
    pub(crate) connection: Connection,
    /// The connection's settings, which `set_config` changes.
    pub settings: RefCell<Settings>,
    pub(crate) patterns: Patterns,
    supplied: Supplied,
    filled: RefCell<BTreeMap<i64, Rc<Rows>>>,
}

impl Snapshot {
    /// Gives ids to the objects. An id is a hash of the name, so all peers and connections agree on it.
    pub fn new(objects: BTreeMap<String, Object>, connection: Connection, settings: Settings) -> Snapshot {
        let (mut classes, mut names) = (BTreeMap::new(), BTreeSet::from_iter(objects.keys().cloned()));
        names.extend(objects.values().flat_map(|object| object.indexes.iter().map(|(name, _)| name.clone())));
        let free_block = |name: &str, classes: &BTreeMap<i64, Class>| {
            let hash = (xxhash_rust::xxh3::xxh3_64(name.as_bytes()) >> 32) as i64;
            let mut blocks = (hash..).map(|block| OIDS.start + block * BLOCK % (OIDS.end - OIDS.start));
            blocks.find(|oid| !classes.contains_key(oid)).unwrap_or_default()
        };
        for (name, object) in objects {
            let (key, indexes) = (object.key.clone(), object.indexes.clone());
            let table = Class::new(free_block(&name, &classes), name, object);
            classes.insert(table.oid, table.clone());
            if !key.is_empty() {
                let mut name = format!("{}_pkey", table.name);
                while !names.insert(name.clone()) {
                    name.push('1');
                }
                classes.insert(table.oid + INDEX, table.index(table.oid + INDEX, name, &key));
            }
            for (name, columns) in indexes {
                let oid = free_block(&name, &classes);
                classes.insert(oid, table.index(oid, name, &columns));
            }
        }
        Snapshot { classes: Arc::new(classes), connection, settings, supplied: Supplied::new() }
    }

    /// Gives rows to a table that would be empty. Its other columns are `NULL`, and those that it lacks are left out.
    pub fn supply(&mut self, table: &'static str, columns: Vec<Column>, rows: Vec<Row>) {
        self.supplied.insert(table, Arc::new((columns, rows)));
    }

    /// Opens it for a query.
    pub fn open(&self) -> Rc<Catalog> {
        let (Snapshot { classes, connection, settings, supplied }, (patterns, filled)) =
            (self.clone(), Default::default());
        Rc::new(Catalog { classes, connection, settings: settings.into(), patterns, supplied, filled })
    }
}

impl Class {
    fn new(oid: i64, name: String, object: Object) -> Class {
        let Object { kind, columns, mut defaults, identities, zoned, key, indexes, query, is_writable } = object;
        let attribute = |(column, computed): (Column, Option<String>)| Attribute {
            ty: if zoned.contains(&column.name) { Type::TIMESTAMPTZ } else { Type::of(&column.ty) },
            modifier: Type::modifier(&column.ty),
            is_required: !column.nullable || key.contains(&column.name),
            is_computed: computed.is_some(),
            is_identity: identities.contains(&column.name),
            expression: computed.or_else(|| defaults.remove(&column.name)),
            name: column.name,
        };
        let columns: Vec<Attribute> = columns.into_iter().map(attribute).collect();
        let has_index = !key.is_empty() || !indexes.is_empty();
        Class { oid, schema: PUBLIC, name, kind, columns, indexed: None, has_index, query, is_writable }
    }

    fn index(&self, oid: i64, name: String, columns: &[String]) -> Class {
        let column = |name: &String| {
            let at = self.columns.iter().position(|column| column.name == *name)?;
            let Attribute { name, ty, modifier, .. } = self.columns[at].clone();
            Some((at + 1, Attribute { name, ty, modifier, ..Attribute::default() }))
        };
        let (numbers, columns) = columns.iter().filter_map(column).collect();
        Class {
            oid,
            schema: PUBLIC,
            name,
            kind: Kind::Index,
            columns,
            indexed: Some((self.oid, numbers)),
            ..Class::default()
        }
    }

    /// Whether it is the index of a primary key.
    pub(crate) fn is_primary(&self) -> bool {
        self.indexed.as_ref().is_some_and(|(table, _)| table + INDEX == self.oid)
    }

    fn numbers(&self) -> Vec<usize> {
        self.indexed.as_ref().map(|(_, numbers)| numbers.clone()).unwrap_or_default()
    }
}

impl Catalog {
    fn classes(&self) -> impl Iterator<Item = &Class> {
        definitions().map(|table| &table.class).chain(self.classes.values())
    }

    pub(crate) fn class(&self, oid: i64) -> Option<&Class> {
        self.classes.get(&oid).or_else(|| definitions().map(|table| &table.class).find(|class| class.oid == oid))
    }

    /// An index, behind its table.
    pub(crate) fn index(&self, oid: i64) -> Option<(&Class, &Class)> {
        let index = self.classes.get(&oid)?;
        Some((self.classes.get(&index.indexed.as_ref()?.0)?, index))
    }

    pub(crate) fn index_of_constraint(&self, constraint: i64) -> Option<&Class> {
        self.classes.get(&(constraint - CONSTRAINT + INDEX)).filter(|index| index.is_primary())
    }

    pub(crate) fn roles(&self) -> impl Iterator<Item = (i64, &str)> {
        [(OWNER, self.connection.user.as_str())].into_iter()
    }
}
