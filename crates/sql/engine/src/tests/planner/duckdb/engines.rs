//! The same tables as streams and as maps.

use super::grid::{Grid, User};
use crate::session::{DEFAULT_MEMORY_BYTES, Engine, Entry, Reply, Request, Result, Session};
use crate::tests::planner::{Script, result_columns, run};
use futures::TryStreamExt;
use keystead_sql_planner::catalog::Entry as Object;
use keystead_sql_streaming::tables::MapFormat;
use keystead_sql_syntax as syntax;
use keystead_sql_types::budget::{Budget, within};
use keystead_sql_types::data::{Column, Row, json};
use keystead_sql_types::functions::Functions;
use keystead_stream::engine::{Cancellation, MapCodec, contain};
use keystead_stream::testing::Setup;
use serde::Deserialize;
use serde_json::Value as Json;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Its first column is its key.
#[derive(Deserialize)]
pub(super) struct Table {
    pub(super) name: String,
    pub(super) columns: String,
    /// Changes, as the connector `values` takes them.
    pub(super) data: String,
}

pub(super) struct Engines {
    streams: Script,
    engine: Engine,
    /// The statements that declare the maps, and a session that has run them.
    script: String,
    session: String,
}

impl Engines {
    pub(super) fn new(tables: &[Table]) -> Engines {
        let (mut streams, mut maps, mut script) = (Script::default(), BTreeMap::new(), String::new());
        for Table { name, columns, data } in tables {
            let options = format!("'connector' = 'values', 'data' = '{data}', 'changelog' = '{}'", data.contains("-D"));
            streams.execute(&format!("CREATE TABLE {name} ({columns}) WITH ({options})"), &[]).unwrap();
            let create = format!("CREATE TEMPORARY TABLE {name} ({columns}) WITH ('connector' = 'keystead');");
            let rows = run(&streams.plan(&format!("TABLE {name}")).unwrap(), Setup::batched()).unwrap();
            maps.insert(name.clone(), entries(&create, &rows));
            script += &create;
        }
        let engine = Engine::new(Arc::new(Grid(maps)), Functions::default(), DEFAULT_MEMORY_BYTES);
        let mut engines = Engines { streams, engine, script: script.clone(), session: String::new() };
        for reply in engines.replies(&script).unwrap() {
            if let Reply::Start(start) = reply {
                engines.session = start.session.unwrap();
            }
        }
        engines
    }

    /// The final rows, sorted.
    pub(super) fn streaming(&self, query: &str, setup: Setup) -> Result<Vec<String>> {
        let plan = self.streams.plan(query)?;
        let rows = contain(|| run(&plan, setup))?;
        let mut lines: Vec<String> = rows.iter().map(|row| line(&cells(row, result_columns(&plan)))).collect();
        lines.sort();
        Ok(lines)
    }

    pub(super) fn batch(&self, query: &str) -> Result<Vec<String>> {
        let replies = self.replies(query)?.into_iter();
        let rows = replies.flat_map(|reply| if let Reply::Rows(rows) = reply { rows } else { Vec::new() });
        Ok(rows.map(|(_, row)| line(&serde_json::from_str::<Vec<Json>>(&row).unwrap())).collect())
    }

    /// Runs a statement with a budget of its own, for a user who has roles only on maps.
    pub(super) fn batch_under(&self, cancellation: &Cancellation, bytes: usize, text: &str) -> Result<Vec<String>> {
        let mut session = Session::open(self.engine.admit(Arc::new(User { is_admin: false }))?);
        let (creates, statements) = (syntax::parse(&self.script)?, syntax::parse(text)?);
        let lines = async {
            for create in &creates {
                session.execute(create, &[]).await?;
            }
            let budget = cancellation.run(|| Budget::new(bytes));
            let rows = within(budget, session.execute(&statements[0], &[])).await?.rows.unwrap();
            let changes = rows.changes.try_concat().await?;
            Ok(changes.iter().map(|(_, row)| line(&cells(row, &rows.columns))).collect())
        };
        let run = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(lines);
        std::thread::scope(|scope| {
            std::thread::Builder::new().stack_size(64 << 20).spawn_scoped(scope, run).unwrap().join().unwrap()
        })
    }

    fn replies(&self, script: &str) -> Result<Vec<Reply>> {
        let request = Request { script: script.to_owned(), session: self.session.clone(), ..Request::default() };
        futures::executor::block_on(self.engine.run(request, Arc::new(User { is_admin: true }))?.try_collect())
    }
}

fn entries(create: &str, rows: &[Row]) -> Vec<Entry> {
    let mut script = Script::default();
    script.execute(create, &[]).unwrap();
    let Some(Object::Table(declared)) = script.catalog.entries.values().next() else { panic!("not a table: {create}") };
    let (format, columns) = (MapFormat::new(&declared.table).unwrap(), &declared.table.columns);
    let entry = |row: &Row| {
        let mut key = Vec::new();
        format.write_key(&row[..1], &mut key).unwrap();
        let value: Json = columns.iter().map(|column| column.name.clone()).zip(cells(row, columns)).skip(1).collect();
        Entry { key: key.into(), codec: MapCodec::Json, value: value.to_string().into() }
    };
    rows.iter().map(entry).collect()
}

fn cells(row: &Row, columns: &[Column]) -> Vec<Json> {
    let cell = |(value, column): (_, &Column)| {
        let mut text = Vec::new();
        json::write_json(&mut text, value, &column.ty);
        serde_json::from_slice(&text).unwrap()
    };
    row.iter().zip(columns).map(cell).collect()
}

/// Numbers lose their trailing zeros, because DuckDB gives decimals other scales.
fn line(cells: &[Json]) -> String {
    let text = |cell: &Json| {
        let text = cell.as_str().map_or_else(|| cell.to_string(), str::to_owned);
        if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.').to_owned() } else { text }
    };
    cells.iter().map(text).collect::<Vec<_>>().join(",")
}
