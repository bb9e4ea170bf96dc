//! The fingerprint of a job: a hash of all that its plan is made from. A job with its saved fingerprint is unchanged.
//!
//! Fingerprints are stored, so the hash takes in only what users wrote, and this crate's own printing of definitions. If
//! that printing changes, saved jobs count as changed: they are planned and compared.

use super::Result;
use keystead_sql_planner::catalog::databases::key_of;
use keystead_sql_planner::catalog::{Catalog, Entry};
use keystead_sql_planner::{Parameter, Settings};
use keystead_sql_streaming::tables::holds_secret;
use keystead_sql_syntax::{Create, Definition, Name, Query, Statement, compact, on_large_stack};
use keystead_sql_types::data::{Column, codec};
use keystead_sql_types::functions::Functions;
use std::collections::{BTreeMap, BTreeSet};
use xxhash_rust::xxh3::Xxh3;

/// A statement with the definitions that it uses.
pub(crate) struct Job<'a> {
    pub(crate) statement: &'a Statement,
    pub(crate) parameters: &'a [Parameter],
    catalog: &'a Catalog,
    /// The tables and views that it writes or reads, also through views, by name.
    pub(crate) entries: BTreeMap<String, &'a Entry>,
    /// The declarations of the users' functions whose names occur in it or in those entries.
    pub(crate) functions: Vec<String>,
}

impl<'a> Job<'a> {
    pub(crate) fn new(
        statement: &'a Statement,
        parameters: &'a [Parameter],
        catalog: &'a Catalog,
        functions: &Functions,
    ) -> Result<Self> {
        let entries = on_large_stack(|| entries_used(statement, catalog))?;
        let mut texts = Vec::from_iter(statement.queries().into_iter().map(|query| query.text.clone()));
        texts.extend(entries.iter().map(|(name, entry)| entry.to_sql(name)));
        Ok(Job { statement, parameters, catalog, entries, functions: declarations(&texts, functions) })
    }

    /// The job that has only a part of this one's statement. It counts as using all of this one's functions.
    pub(crate) fn part<'b>(&'b self, statement: &'b Statement) -> Result<Job<'b>> {
        let entries = on_large_stack(|| entries_used(statement, self.catalog))?;
        let functions = self.functions.clone();
        Ok(Job { statement, parameters: self.parameters, catalog: self.catalog, entries, functions })
    }

    pub(super) fn fingerprint(&self, settings: &Settings) -> String {
        let mut hash = Hash(Xxh3::new());
        hash.statement(self.statement);
        for (value, ty) in self.parameters {
            // Different values can have the same text.
            let mut bytes = Vec::new();
            codec::put_value(&mut bytes, value);
            hash.add(&["parameter", &ty.to_string()]);
            hash.add_bytes(&bytes);
        }
        for (name, entry) in &self.entries {
            hash.entry(name, entry);
        }
        for declaration in &self.functions {
            hash.add(&["function", declaration]);
        }
        for (name, value) in settings.that_shape_nodes() {
            hash.add(&["setting", name, &value]);
        }
        format!("{:032x}", hash.0.digest128())
    }
}

/// A name that the catalogue lacks is left out. The statement cannot be planned then, so no saved job is like that.
fn entries_used<'a>(
    statement: &Statement,
    catalog: &'a Catalog,
) -> keystead_stream::Result<BTreeMap<String, &'a Entry>> {
    let names_in = |query: &Query| Vec::from_iter(query.tables().iter().filter_map(|parts| key_of(parts)));
    let mut open = Vec::from_iter(statement.queries().into_iter().flat_map(names_in));
    if let Statement::Insert(inserts) = statement {
        open.extend(inserts.iter().map(|insert| insert.table.text.clone()));
    }
    let mut entries = BTreeMap::new();
    while let Some(name) = open.pop() {
        let Some(entry) = catalog.entries.get(&name) else { continue };
        let is_new = entries.insert(name, entry).is_none();
        if let Entry::View(view) | Entry::MaterializedView(view) = entry
            && is_new
        {
            open.extend(names_in(&Query::parse(&view.query)?));
        }
    }
    Ok(entries)
}

/// The declarations of the embedder's and the workers' functions whose names are words of these texts.
fn declarations(texts: &[String], functions: &Functions) -> Vec<String> {
    let words = texts.iter().flat_map(|text| text.split(|letter: char| !letter.is_alphanumeric() && letter != '_'));
    let words: BTreeSet<String> = words.map(str::to_lowercase).collect();
    let mut declarations = Vec::new();
    for name in &words {
        if let Some((arguments, result)) = functions.registered_types(name) {
            let arguments = Vec::from_iter(arguments.iter().map(ToString::to_string)).join(", ");
            declarations.push(format!("{name}({arguments}) {result}"));
        }
    }
    for (key, function) in functions.declared() {
        // The key of a function for `FROM` has its kind in front of its name.
        if key.rsplit(':').next().is_some_and(|name| words.contains(name)) {
            let parameters = list(&function.parameters);
            let results = list(&function.results);
            declarations.push(format!("{key} {}({parameters}) ({results}) {}", function.name, function.retracts));
        }
    }
    declarations
}

fn list(columns: &[Column]) -> String {
    Vec::from_iter(columns.iter().map(|column| format!("{} {}", column.name, column.ty))).join(", ")
}

struct Hash(Xxh3);

impl Hash {
    fn add(&mut self, parts: &[&str]) {
        for part in parts {
            self.add_bytes(part.as_bytes());
        }
    }

    /// Each part has its length in front, so that no two lists of parts give the same bytes.
    fn add_bytes(&mut self, part: &[u8]) {
        self.0.update(&(part.len() as u64).to_le_bytes());
        self.0.update(part);
    }

    fn statement(&mut self, statement: &Statement) {
        match statement {
            Statement::Insert(inserts) => {
                for insert in inserts {
                    self.target("insert", &insert.table, &insert.columns, &insert.query);
                    for (name, value) in &insert.options {
                        self.add(&["option", name, value]);
                    }
                }
            }
            Statement::Create(Create { name, definition: Definition::MaterializedView { columns, query }, .. }) => {
                self.target("materialize", name, columns, query);
            }
            _ => {}
        }
    }

    fn target(&mut self, verb: &str, name: &Name, columns: &[Name], query: &Query) {
        self.add(&[verb, &name.text, &compact(&query.text)]);
        for column in columns {
            self.add(&["column", &column.text]);
        }
    }

    fn entry(&mut self, name: &str, entry: &Entry) {
        match entry {
            Entry::Table(table) => {
                // The name of the key does not affect a job.
                let mut unnamed = table.clone();
                unnamed.key_name = None;
                self.add(&["table", &compact(&Entry::Table(unnamed).to_sql(name))]);
                // The statement above hides these.
                for (option, value) in table.table.options.iter().filter(|(option, value)| holds_secret(option, value))
                {
                    self.add(&["option", option, value]);
                }
            }
            Entry::View(view) | Entry::MaterializedView(view) => {
                self.add(&["view", name, &list(&view.columns), &compact(&view.query)]);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::session::tests::Script;
    use keystead_sql_types::data::{SqlType, Value};

    const JOB: &str = "
        CREATE TABLE t (k INT, ts TIMESTAMP(3), twice AS k * 2, WATERMARK FOR ts AS ts)
          WITH ('connector' = 'jdbc', 'url' = 'jdbc:postgresql://db.invalid/d', 'table-name' = 't', 'password' = 'one');
        CREATE TABLE unused (n INT) WITH ('connector' = 'datagen');
        CREATE TABLE o (n BIGINT, m BIGINT) WITH ('connector' = 'blackhole');
        CREATE VIEW inner_view AS SELECT twice FROM t WHERE k > 5;
        CREATE VIEW v AS SELECT * FROM inner_view;
        SET 'table.exec.state.ttl' = '1 h';
        INSERT INTO o (n) SELECT scale(twice) FROM v WHERE twice < ? AND 'a b' <> ''";

    fn fingerprint_with(text: &str, parameter: i64, function: (&str, SqlType)) -> String {
        let Script { statement, catalog, settings } = Script::parse(text);
        let mut functions = Functions::new();
        functions.register_scalar(function.0, &[SqlType::Int], function.1, |_| Ok(Value::Null)).unwrap();
        let parameters = [(Value::Int(parameter), SqlType::Int)];
        Job::new(&statement, &parameters, &catalog, &functions).unwrap().fingerprint(&settings)
    }

    fn fingerprint(text: &str) -> String {
        fingerprint_with(text, 7, ("scale", SqlType::Int))
    }

    fn edited(from: &str, to: &str) -> String {
        assert!(JOB.contains(from), "{from}");
        fingerprint(&JOB.replace(from, to))
    }

    /// With another value, every saved job would count as changed.
    #[test]
    fn a_fingerprint_has_a_golden_value() {
        let script = "
            CREATE TABLE t (k INT, twice AS k * 2) WITH ('connector' = 'datagen');
            CREATE TABLE o (n INT) WITH ('connector' = 'blackhole');
            CREATE VIEW v AS SELECT twice FROM t;
            INSERT INTO o (n) SELECT twice FROM v";
        assert_eq!(fingerprint(script), "fa932ad50970cd62fd9353cdd54b9df7");
    }

    #[test]
    fn what_does_not_shape_a_plan_is_no_change() {
        for (from, to) in [
            ("FROM v WHERE", "FROM v -- a comment\n  WHERE"),
            ("unused (n INT)", "unused (n STRING)"),
            ("'1 h'", "'2 h'; SET 'pipeline.on-error' = 'dead-letter'; SET 'pipeline.name' = 'other'"),
            ("'1 h'", "'1 h'; SET 'table.local-time-zone' = 'UTC'"),
        ] {
            assert_eq!(edited(from, to), fingerprint(JOB), "{to}");
        }
    }

    #[test]
    fn each_input_of_the_planner_is_a_change() {
        for (from, to) in [
            ("twice < ?", "twice <= ?"),
            ("'a b'", "'a  b'"),
            ("o (n) SELECT", "o (m) SELECT"),
            ("o (n) SELECT", "o /*+ OPTIONS('a' = 'b') */ (n) SELECT"),
            ("FROM t WHERE", "FROM t /*+ OPTIONS('table-name' = 'u') */ WHERE"),
            ("k > 5", "k > 6"),
            ("k * 2", "k * 3"),
            ("ts AS ts", "ts AS ts - INTERVAL '1' SECOND"),
            ("ts TIMESTAMP(3)", "ts TIMESTAMP_LTZ(3)"),
            ("'one'", "'two'"),
            ("m BIGINT", "m INT"),
            ("'1 h'", "'1 h'; SET 'table.local-time-zone' = 'Europe/Berlin'"),
            ("'1 h'", "'1 h'; SET 'table.exec.source.idle-timeout' = '1 s'"),
            ("'1 h'", "'1 h'; SET 'table.exec.source.cdc-events-duplicate' = 'false'"),
        ] {
            assert_ne!(edited(from, to), fingerprint(JOB), "{to}");
        }
        assert_ne!(fingerprint_with(JOB, 8, ("scale", SqlType::Int)), fingerprint(JOB));
        assert_ne!(fingerprint_with(JOB, 7, ("scale", SqlType::BigInt)), fingerprint(JOB));
    }

    #[test]
    fn parameters_with_the_same_text_are_told_apart() {
        let Script { statement, catalog, settings } = Script::parse(JOB);
        let with = |value: Value, ty: SqlType| {
            let parameters = [(value, ty)];
            Job::new(&statement, &parameters, &catalog, &Functions::new()).unwrap().fingerprint(&settings)
        };
        let bytes = |byte: u8| with(Value::Bytes(vec![byte]), SqlType::Bytes);
        assert_ne!(bytes(0xff), bytes(0xfe));
        let array = |texts: &[&str]| {
            let elements = texts.iter().map(|text| Value::Text((*text).to_owned())).collect();
            with(Value::List(elements), SqlType::Array(Box::new(SqlType::String)))
        };
        assert_ne!(array(&["a, b"]), array(&["a", "b"]));
    }

    /// Without the setting, a job may have continued a plan that does not deduplicate.
    #[test]
    fn asking_for_the_deduplication_of_change_events_is_a_change() {
        assert_ne!(edited("'1 h'", "'1 h'; SET 'table.exec.source.cdc-events-duplicate' = 'true'"), fingerprint(JOB));
    }
}
