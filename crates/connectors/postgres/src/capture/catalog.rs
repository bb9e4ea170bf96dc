//! A table's definition, whether it can be captured, and which of its changes the log does not show.

use super::session::{Row, Session, identifier, literal};
use super::versions::{self, Versions};
use super::{fatal, unavailable};
use keystead_connectors::change::{Capture, Cell, Column, Identity, Notation};
use keystead_connectors::errors::{listed, quoted};
use keystead_stream::Result;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// What the capture of a table depends on. It is part of checkpoints.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Definition {
    pub(super) id: u32,
    /// The capture's columns, then the rest of the key.
    pub(super) attributes: Vec<Attribute>,
    /// Indexes into `attributes`, in the order of the key's index. Empty without a key.
    pub(super) key: Vec<usize>,
    pub(super) is_partitioned: bool,
    /// Whether the log has whole old rows.
    pub(super) is_full: bool,
    /// For the table or each partition, by object id: its file number, and the transactions that attached it.
    pub(super) files: BTreeMap<u32, (u32, String)>,
    /// The text of its [`Versions`].
    pub(super) column_versions: String,
    /// Changes when the publication may have left out changes.
    pub(super) publication_version: String,
    pub(super) estimated_rows: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Attribute {
    pub(super) column: Column,
    pub(super) number: i16,
    pub(super) type_id: u32,
    /// What follows `::` for a literal that compares as the column does.
    pub(super) cast: String,
}

pub(super) fn table_name(capture: &Capture) -> String {
    format!("{}.{}", identifier(&capture.schema), identifier(&capture.table))
}

/// The table itself, then its partitions.
const TABLES: &str = "SELECT c.oid, c.relkind, c.relreplident, c.relfilenode, c.relpersistence = 'p', \
    greatest(c.reltuples, 0)::int8, EXISTS (SELECT FROM pg_inherits WHERE inhparent = c.oid), row_security_active(c.oid), \
    (SELECT string_agg(xmin::text, ',' ORDER BY inhrelid) FROM pg_inherits \
        WHERE inhrelid = ANY (ARRAY(SELECT pg_partition_ancestors(c.oid)::oid))), \
    nullif(c.reltoastrelid, 0), (SELECT string_agg(oid::text, ',') FROM pg_publication_rel WHERE prrelid = c.oid) \
    FROM (SELECT 0, $1 UNION ALL SELECT 1, relid FROM pg_partition_tree($1) WHERE isleaf AND level > 0) t(n, id) \
    JOIN pg_class c ON c.oid = t.id ORDER BY n";

/// A domain has the output function of its base type. An index's `INCLUDE` columns are not part of its key.
const COLUMNS: &str = "SELECT a.attname, a.attnum, a.atttypid, \
    format_type(a.atttypid, -1) || coalesce(' COLLATE ' || nullif(a.attcollation, 0)::regcollation, ''), \
    coalesce(e.typoutput, t.typoutput), e.oid IS NOT NULL, a.attgenerated <> '', a.xmin, \
    array_position((i.indkey::int2[])[0:i.indnkeyatts - 1], a.attnum), i.indimmediate, c.relfilenode \
    FROM pg_class c JOIN pg_attribute a ON a.attrelid = c.oid JOIN pg_type t ON t.oid = a.atttypid \
    LEFT JOIN pg_type e ON e.typarray = coalesce(nullif(t.typbasetype, 0), t.oid) AND e.typdelim = ',' \
    LEFT JOIN pg_index i ON i.indrelid = c.oid \
        AND CASE c.relreplident WHEN 'i' THEN i.indisreplident ELSE i.indisprimary END \
    WHERE c.oid = $1 AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum";

fn attribute(row: &Row, capture: &Capture) -> Result<Attribute> {
    let name = row.text(0).to_owned();
    if row.flag(6) {
        let cause = format!("the log lacks the generated column {} of {}", quoted(&name), capture.name());
        return Err(fatal(cause, "leave it out, and compute it from the other columns"));
    }
    let notation = match row.text(4) {
        "boolout" => Notation::Boolean,
        "int2out" | "int4out" | "int8out" | "float4out" | "float8out" | "numeric_out" => Notation::Number,
        "timestamp_out" | "timestamptz_out" => Notation::Timestamp,
        "byteaout" => Notation::Bytes,
        "json_out" | "jsonb_out" => Notation::Json,
        _ => Notation::Other,
    };
    let column = Column { name, notation, is_array: row.flag(5) };
    Ok(Attribute { column, number: row.number(1)?, type_id: row.number(2)?, cast: row.text(3).to_owned() })
}

/// The column with this name, or with the name in lower case, as an unquoted name would find it.
fn find(columns: &[Row], name: &str, capture: &Capture) -> Result<usize> {
    let find = |name: &str| columns.iter().position(|row| row.text(0) == name);
    find(name).or_else(|| find(&name.to_lowercase())).ok_or_else(|| {
        let remedy = format!("its columns are {}", listed(columns.iter().map(|row| row.text(0))));
        fatal(format!("the table {} has no column {}", capture.name(), quoted(name)), remedy)
    })
}

/// The columns by which the log identifies a row. A deferrable key may repeat within a transaction, so it is none.
fn key_of(tables: &[Row], columns: &[Row], capture: &Capture) -> Result<Vec<usize>> {
    let mut key = Vec::from_iter((0..columns.len()).filter(|at| columns[*at].get(8).is_some()));
    key.sort_by_key(|at| columns[*at].number::<i32>(8).ok());
    let is_deferrable = key.first().is_some_and(|at| !columns[*at].flag(9));
    if let Identity::Key(names) = &capture.identity {
        let declared: BTreeSet<usize> = names.iter().map(|name| find(columns, name, capture)).collect::<Result<_>>()?;
        if is_deferrable || key.is_empty() {
            let remedy = "set its REPLICA IDENTITY to FULL, and declare no PRIMARY KEY";
            return Err(fatal(
                format!("the table {} has no key in PostgreSQL, or a deferrable one", capture.name()),
                remedy,
            ));
        } else if declared != key.iter().copied().collect() {
            let remedy = format!("declare {} as the PRIMARY KEY", listed(key.iter().map(|at| columns[*at].text(0))));
            return Err(fatal(format!("the table {} has another key in PostgreSQL", capture.name()), remedy));
        }
    }
    let logs_key = |row: &Row| matches!(row.text(2), "d" | "f") || row.text(2) == "i" && tables.len() == 1;
    Ok(if is_deferrable || !tables.iter().all(logs_key) { Vec::new() } else { key })
}

fn check_kinds(tables: &[Row], capture: &Capture) -> Result<()> {
    let name = capture.name();
    if tables.is_empty() {
        Err(fatal(format!("PostgreSQL has no table {name}"), "give its exact name; patterns are not supported"))
    } else if tables.iter().any(|row| !matches!(row.text(1), "r" | "p") || !row.flag(4)) {
        let remedy = "capture a table that is not a view, and has no foreign or unlogged part";
        Err(fatal(format!("PostgreSQL does not log the changes of {name}"), remedy))
    } else if tables.iter().any(|row| row.text(1) == "r" && row.flag(6)) {
        Err(fatal(format!("other tables inherit from {name}"), "capture those tables, or use partitions"))
    } else if tables[0].flag(7) {
        Err(fatal(format!("row security hides rows of {name} that the log has"), "connect as a user with BYPASSRLS"))
    } else {
        Ok(())
    }
}

impl Definition {
    /// Reads a table's definition, apart from its publication.
    pub(super) fn read(session: &Session, capture: &Capture) -> Result<Definition> {
        let id = format!("to_regclass({})", literal(&table_name(capture)));
        let tables = session.rows(TABLES.replace("$1", &id))?;
        check_kinds(&tables, capture)?;
        let columns = session.rows(COLUMNS.replace("$1", tables[0].text(0)))?;
        if columns.iter().any(|row| row.text(10) != tables[0].text(3)) {
            return Err(unavailable(format!("the table {} is being rewritten", capture.name())));
        }
        let mut read: Vec<usize> = match &capture.columns {
            Some(names) => names.iter().map(|name| find(&columns, name, capture)).collect::<Result<_>>()?,
            None => (0..columns.len()).collect(),
        };
        let key = key_of(&tables, &columns, capture)?;
        read.extend(Vec::from_iter(key.iter().filter(|at| !read.contains(at))));
        let stored = || tables.iter().filter(|row| row.text(1) == "r");
        let is_full = tables.iter().all(|row| row.text(2) == "f");
        if capture.identity == Identity::Row && !is_full && !key.is_empty() {
            let remedy = "declare its PRIMARY KEY, or set its REPLICA IDENTITY to FULL in PostgreSQL";
            return Err(fatal(format!("the log has only the keys of the old rows of {}", capture.name()), remedy));
        } else if key.is_empty() && !is_full {
            // PostgreSQL would refuse the application's updates and deletes once the table is published.
            let remedy = format!("run ALTER TABLE {} REPLICA IDENTITY FULL, also for any partitions", capture.name());
            return Err(fatal(format!("the table {} has no key that the log would give", capture.name()), remedy));
        }
        let attributes: Vec<_> = read.iter().map(|at| attribute(&columns[*at], capture)).collect::<Result<_>>()?;
        let column_versions = versions::read(
            session,
            read.iter().map(|at| columns[*at].text(7)),
            attributes.iter().map(|attribute| attribute.type_id),
            stored().map(|row| (row.text(0), [row.get(9), row.get(10)])),
        )?;
        Ok(Definition {
            id: tables[0].number(0)?,
            attributes,
            key: key.iter().filter_map(|key| read.iter().position(|at| at == key)).collect(),
            is_partitioned: tables[0].text(1) == "p",
            is_full,
            files: stored()
                .map(|row| Ok((row.number(0)?, (row.number(3)?, row.text(8).to_owned()))))
                .collect::<Result<_>>()?,
            column_versions,
            publication_version: String::new(),
            estimated_rows: stored().map(|row| row.number::<u64>(5)).sum::<Result<_>>()?,
        })
    }

    /// Whether the log has had every write between this definition and a newer one, and its values still mean the same.
    pub(super) fn is_logged_until(&self, new: &Definition) -> bool {
        let (before, after) = (Versions::parse(&self.column_versions), Versions::parse(&new.column_versions));
        let mut rewritten = self.files.iter().filter(|(id, old)| new.files.get(id).is_some_and(|new| new.0 != old.0));
        // Its new file most likely comes from a TRUNCATE. With snapshots, the table is read again in any case.
        let is_untraced_partition = |id| self.is_partitioned && !before.stayed_logged(&before, id);
        (self.id, &self.publication_version) == (new.id, &new.publication_version)
            && before.has_types_of(&after)
            && rewritten.all(|(id, _)| before.stayed_logged(&after, *id) || is_untraced_partition(*id))
    }

    /// Whether the log has had every change to the rows between this definition and a newer one.
    pub(super) fn continues_as(&self, new: &Definition, session: &Session) -> Result<bool> {
        let has_files = self.files.iter().all(|(id, file)| new.files.get(id) == Some(file));
        // The log has a table's TRUNCATE, but not a partition's, nor the rewrite for a changed column.
        let is_altered =
            Versions::parse(&self.column_versions).columns != Versions::parse(&new.column_versions).columns;
        let is_rewritten = !has_files && (self.is_partitioned || is_altered);
        if is_rewritten || (&self.attributes, &self.key) != (&new.attributes, &new.key) || !self.is_logged_until(new) {
            return Ok(false);
        }
        for attached in new.files.keys().filter(|id| !self.files.contains_key(id)) {
            let was_always_empty =
                format!("pg_relation_size({attached}) = 0 AND pg_relation_filenode({attached}) = {attached}");
            if !session.row(format!("SELECT {was_always_empty}"))?.flag(0) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Some of its columns, for a statement.
    pub(super) fn names(&self, columns: impl IntoIterator<Item = usize>) -> String {
        Vec::from_iter(columns.into_iter().map(|at| identifier(&self.attributes[at].column.name))).join(", ")
    }

    pub(super) fn key_names(&self) -> String {
        self.names(self.key.iter().copied())
    }

    pub(super) fn key_of(&self, row: &[Cell]) -> Vec<String> {
        let text = |at: &usize| match &row[*at] {
            Cell::Text(text) => String::from_utf8_lossy(text).into_owned(),
            _ => String::new(),
        };
        self.key.iter().map(text).collect()
    }

    /// A key's values, for a statement.
    pub(super) fn key_literals(&self, key: &[String]) -> String {
        let value = |(at, text): (&usize, &String)| format!("{}::{}", literal(text), self.attributes[*at].cast);
        Vec::from_iter(self.key.iter().zip(key).map(value)).join(", ")
    }
}
