//! The catalogue: the definitions of tables and views, as plain data.

pub mod alter;
pub mod databases;
pub(crate) mod spelled;

use keystead_connectors::sql::Table;
use keystead_sql_streaming::tables::secrets;
use keystead_sql_syntax::{Name, ObjectKind, quoted, string, unknown};
use keystead_sql_types::data::{Column, DefaultValue, SqlType};
use keystead_stream::Result;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The connector whose tables are maps.
pub const MAP_CONNECTOR: &str = "keystead";

/// The tables and views that a statement can name.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Catalog {
    /// The entries by name.
    pub entries: BTreeMap<String, Entry>,
}

/// A table or view.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Entry {
    /// A table of a connector.
    Table(TableEntry),
    /// A named query.
    View(ViewEntry),
    /// A query whose result a pipeline keeps up to date.
    MaterializedView(ViewEntry),
}

/// The definition of a table.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TableEntry {
    /// What its connector knows.
    pub table: Table,
    /// All columns in their declared order, with the expressions of the computed ones. `table` has their details.
    pub columns: Vec<(Column, Option<String>)>,
    /// The column with the event time, and the watermark's expression.
    pub watermark: Option<(String, String)>,
    /// The name that `CONSTRAINT` gave its primary key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_name: Option<String>,
}

/// The definition of a view.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ViewEntry {
    /// The text of its query.
    pub query: String,
    /// Its columns when it was created.
    pub columns: Vec<Column>,
}

impl Catalog {
    /// The entry with this name, or an error that suggests the nearest one.
    pub fn find(&self, name: &Name) -> Result<&Entry> {
        self.entries.get(&name.text).ok_or_else(|| {
            unknown("table or view", &name.text, self.entries.keys().map(String::as_str)).at(name.location())
        })
    }

    /// The entry that a possibly qualified name stands for.
    pub fn resolve(&self, parts: &[String]) -> Option<&Entry> {
        self.entries.get(&databases::key_of(parts)?)
    }
}

impl Entry {
    /// What it is.
    pub fn kind(&self) -> ObjectKind {
        match self {
            Entry::Table(_) => ObjectKind::Table,
            Entry::View(_) => ObjectKind::View,
            Entry::MaterializedView(_) => ObjectKind::MaterializedView,
        }
    }

    /// The columns that `SELECT *` gives.
    pub fn columns(&self) -> Vec<Column> {
        match self {
            Entry::Table(table) => table.columns.iter().map(|(column, _)| column.clone()).collect(),
            Entry::View(view) | Entry::MaterializedView(view) => view.columns.clone(),
        }
    }

    /// The rows of `DESCRIBE`: name, type, null, key, extras and watermark.
    pub fn describe(&self) -> Vec<[String; 6]> {
        let row = |column: Column| {
            let (mut key, mut extras, mut watermark) = (String::new(), String::new(), String::new());
            if let Entry::Table(table) = self {
                let primary_key = table.primary_key();
                if primary_key.contains(&column.name.as_str()) {
                    key = format!("PRI({})", primary_key.join(", "));
                }
                extras = table.extras(&column.name).unwrap_or_default();
                watermark
                    .extend(table.watermark.iter().filter(|(time, _)| *time == column.name).map(|(_, sql)| &**sql));
            }
            [column.name, column.ty.to_string(), column.nullable.to_string(), key, extras, watermark]
        };
        self.columns().into_iter().map(row).collect()
    }

    /// The statement that creates it, with secrets redacted.
    pub fn to_sql(&self, name: &str) -> String {
        match self {
            Entry::Table(table) => table.to_sql(name),
            Entry::View(view) | Entry::MaterializedView(view) => {
                let columns: Vec<String> = view.columns.iter().map(|column| quoted(&column.name)).collect();
                let kind = self.kind().to_string().to_uppercase();
                format!("CREATE {kind} {} ({}) AS\n{}", quoted(name), columns.join(", "), view.query)
            }
        }
    }
}

impl TableEntry {
    /// A table whose columns are all stored.
    pub fn of_stored(table: Table) -> Self {
        TableEntry {
            columns: table.columns.iter().map(|column| (column.without_details(), None)).collect(),
            table,
            watermark: None,
            key_name: None,
        }
    }

    pub fn primary_key(&self) -> Vec<&str> {
        let columns = self.table.primary_key.iter().filter_map(|index| self.table.columns.get(*index));
        columns.map(|column| column.name.as_str()).collect()
    }

    /// The key of a metadata column, and whether the column is virtual.
    pub(crate) fn metadata(&self, name: &str) -> Option<&(String, bool)> {
        let columns = self.table.columns.iter().skip(self.table.physical().len());
        columns.zip(&self.table.metadata).find(|(column, _)| column.name == name).map(|(_, metadata)| metadata)
    }

    /// The clause that makes a column computed or metadata, or gives its default.
    fn extras(&self, name: &str) -> Option<String> {
        if let Some((key, is_virtual)) = self.metadata(name) {
            return Some(format!("METADATA FROM {}{}", string(key), if *is_virtual { " VIRTUAL" } else { "" }));
        }
        match self.table.column(name).and_then(|column| column.details.default.as_ref()) {
            Some(DefaultValue::Serial) => return Some("GENERATED BY DEFAULT AS IDENTITY".to_owned()),
            Some(DefaultValue::Expression(value)) => return Some(format!("DEFAULT {value}")),
            None => {}
        }
        let (_, computed) = self.columns.iter().find(|(column, _)| column.name == name)?;
        computed.as_ref().map(|sql| format!("AS {sql}"))
    }

    fn to_sql(&self, name: &str) -> String {
        let (mut elements, mut options) = (Vec::new(), self.table.redacted().options);
        for (column, computed) in &self.columns {
            let mut words = vec![quoted(&column.name)];
            if computed.is_none() {
                let is_real = column.ty == SqlType::Float && self.table.is_managed;
                let ty = if is_real { "REAL".to_owned() } else { column.ty.to_string() };
                let has_instants = self.table.column(&column.name).is_some_and(|it| !it.details.instants.is_empty());
                let is_instant = has_instants && !column.ty.is_nested();
                let ty = if is_instant { ty.replace("TIMESTAMP", "TIMESTAMP_LTZ") } else { ty };
                words.push(format!("{ty}{}", if column.nullable { "" } else { " NOT NULL" }));
            }
            words.extend(self.extras(&column.name));
            elements.push(words.join(" "));
        }
        elements.extend(self.watermark.iter().map(|(time, sql)| format!("WATERMARK FOR {} AS {sql}", quoted(time))));
        let key: Vec<String> = self.primary_key().into_iter().map(quoted).collect();
        if !key.is_empty() {
            let mode = if self.table.enforces_key { "" } else { " NOT ENFORCED" };
            let named = self.key_name.as_ref().map(|name| format!("CONSTRAINT {} ", quoted(name))).unwrap_or_default();
            elements.push(format!("{named}PRIMARY KEY ({}){mode}", key.join(", ")));
        }
        if self.table.is_managed {
            options.remove("connector");
        }
        options.extend(spelled::options(&self.table));
        if options.is_empty() {
            return format!("CREATE TABLE {} (\n  {}\n)", quoted(name), elements.join(",\n  "));
        }
        let options = options.iter().map(|(key, value)| match key.strip_prefix(secrets::PREFIX) {
            Some(option) => format!("{} = SECRET {}", string(option), quoted(value)),
            None => format!("{} = {}", string(key), string(value)),
        });
        let [elements, options] = [elements, options.collect()].map(|lines| lines.join(",\n  "));
        format!("CREATE TABLE {} (\n  {elements}\n) WITH (\n  {options}\n)", quoted(name))
    }
}
