//! The connector `values`, for tests: its rows and their change kinds are in its options.

use crate::data::{Column, Row, Value};
use crate::tables::{Capabilities, Table};
use keystead_connectors::sql::source::{BATCH_ROWS, Batch, BatchReader, Source};
use keystead_connectors::sql::{Connector, names};
use keystead_formats::sql::columns::Columns;
use keystead_formats::sql::scalar;
use keystead_stream::engine::Kind;
use keystead_stream::{Next, Result, Timestamp};
use std::sync::Arc;

const KINDS: [(&str, Kind); 4] =
    [("+I", Kind::Insert), ("-U", Kind::UpdateBefore), ("+U", Kind::UpdateAfter), ("-D", Kind::Delete)];

/// A table with these changes.
pub fn values(name: &str, columns: Vec<Column>, rows: Vec<(Kind, Row)>) -> Table {
    let is_changelog = rows.iter().any(|(kind, _)| *kind != Kind::Insert).to_string();
    let rows: Vec<(usize, Row)> = rows.into_iter().map(|(kind, row)| (kind as usize, row)).collect();
    let rows = serde_json::to_string(&rows).unwrap();
    let options = [("connector", "values"), ("changelog", &is_changelog), ("rows", &rows)];
    let options = options.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    Table { name: name.to_owned(), columns, options, ..Table::default() }
}

fn changes(table: &Table) -> Result<Vec<(Kind, Row)>> {
    let rows: Vec<(usize, Row)> = serde_json::from_str(table.option("rows").unwrap_or("[]"))?;
    let mut changes: Vec<(Kind, Row)> = rows.into_iter().map(|(kind, row)| (KINDS[kind].1, row)).collect();
    let lines = table.option("data").unwrap_or_default().split(['\n', ';']).map(str::trim);
    for line in lines.filter(|line| !line.is_empty()) {
        let mut cells = line.split(',').map(str::trim).peekable();
        let kind = KINDS.iter().find(|(name, _)| cells.next_if_eq(name).is_some()).map_or(Kind::Insert, |kind| kind.1);
        let value = |column: &Column| match cells.next().unwrap_or_default() {
            "" => Ok(Value::Null),
            cell => scalar::parse(cell.as_bytes(), &column.ty),
        };
        changes.push((kind, table.columns.iter().map(value).collect::<Result<_>>()?));
    }
    Ok(changes)
}

pub(super) struct Values;

impl Connector for Values {
    fn options(&self, _: &Table) -> Result<Vec<String>> {
        Ok(names(&["data", "rows", "changelog", "upserts"]))
    }

    fn capabilities(&self, table: &Table) -> Result<Capabilities> {
        let upserts = table.flag("upserts")?.unwrap_or(false);
        let updating = upserts || table.flag("changelog")?.unwrap_or(false);
        Ok(Capabilities { scan: true, bounded: true, updating, upserts, ..Capabilities::default() })
    }

    fn source(&self, table: &Table, read: &[usize]) -> Result<Source> {
        let project = |(kind, row): (Kind, Row)| (kind, read.iter().map(|at| row[*at].clone()).collect());
        let changes: Arc<[(Kind, Row)]> = changes(table)?.into_iter().map(project).collect();
        let columns: Vec<Column> = read.iter().map(|at| table.columns[*at].clone()).collect();
        Ok(Source::new("values".to_owned(), 1, move |_, checkpoint| {
            let first = checkpoint.map_or(Ok(0), serde_json::from_slice)?;
            Ok(Reader { changes: Arc::clone(&changes), columns: Columns::new(columns.clone()), first, end: first })
        }))
    }
}

struct Reader {
    changes: Arc<[(Kind, Row)]>,
    columns: Columns,
    /// The range of the last batch.
    first: usize,
    end: usize,
}

impl BatchReader for Reader {
    fn next(&mut self, _: Timestamp) -> Result<Next<Batch>> {
        self.first = self.end;
        for (kind, row) in &self.changes[self.first..] {
            row.iter().enumerate().for_each(|(slot, value)| self.columns.set(slot, value.clone()));
            self.columns.end_unchecked_row(*kind);
            self.end += 1;
            if self.columns.rows() >= BATCH_ROWS && *kind != Kind::UpdateBefore {
                break;
            }
        }
        if self.first == self.end { Ok(Next::End) } else { self.columns.finish().map(Next::Event) }
    }

    fn checkpoint(&self, taken: usize) -> Result<Vec<u8>> {
        Ok(serde_json::to_vec(&self.end.min(self.first + taken))?)
    }

    fn location(&self, row: usize) -> String {
        format!("row {}", self.first + row + 1)
    }
}
