//! The pipeline kind `sql`. Its arguments hold a stored [`Plan`], from which every peer builds the same dataflow.
//!
//! The plan is MessagePack, deflated, in base64. As plain JSON a large one would exceed the size that a pipeline's
//! arguments may have.

use super::engine::STACK_BYTES;
use crate::dataflow;
use crate::migrate::jobs::Legacy;
use crate::tables::CONNECTORS;
use base64::prelude::{BASE64_STANDARD, Engine};
use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;
use keystead_sql_streaming::evolution::{self, Options, Output};
use keystead_sql_streaming::migrate;
use keystead_sql_streaming::plan::{Op, Plan};
use keystead_sql_streaming::tables::holds_secret;
use keystead_sql_syntax::{Create, Definition, Name, Statement, quoted};
use keystead_sql_types::functions::Functions;
use keystead_stream::engine::savepoint::{Mapping, Metadata};
use keystead_stream::engine::{Factory, contain};
use keystead_stream::{Error, ErrorKind, Result};
use serde_json::{Value as Json, json};
use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::sync::Arc;

/// The name of the kind.
pub const KIND: &str = "sql";
/// The grid shows no argument of this name, since tables' options may be secrets.
const PLAN: &str = "secret_plan";
const OWNER: &str = "owner";
/// The options of the restore that launched the job, with the launch and epoch of its savepoint.
const RESTORE: &str = "restore";
/// What the plan was made from. It is hidden too, since it would let a reader test guesses of a password.
pub(crate) const FINGERPRINT: &str = "secret_fingerprint";
/// The statement, for people to read.
pub(crate) const STATEMENT: &str = "statement";
/// Tells the jobs that have written a view apart.
pub(super) const RUN: &str = "run";
pub(crate) const MAX_STATEMENT_CHARACTERS: usize = 8_000;
const MAX_PLAN_BYTES: usize = 16 << 20;

/// The peer whose lease a temporary pipeline depends on.
pub fn owner(arguments: &Json) -> Option<&str> {
    arguments.get(OWNER)?.as_str()
}

/// The arguments of a pipeline that runs a plan.
pub fn arguments(plan: &Plan, owner: Option<&str>) -> Result<Json> {
    let packed = rmp_serde::to_vec_named(plan)?;
    if packed.len() > MAX_PLAN_BYTES {
        let cause = format!("the plan has {} bytes; the limit is {MAX_PLAN_BYTES}", packed.len());
        return Err(Error::new(ErrorKind::TooLarge, cause).with_remedy("split the statement"));
    }
    let mut deflated = DeflateEncoder::new(Vec::new(), Compression::fast());
    deflated.write_all(&packed)?;
    let (mut reads, mut writes) = (BTreeSet::new(), BTreeSet::new());
    for node in &plan.nodes {
        match &node.op {
            Op::Scan(scan) => reads.extend([&scan.table.name]),
            Op::LookupJoin(join) => reads.extend([&join.table.name]),
            Op::Insert(table) => writes.extend([&table.name]),
            _ => {}
        }
    }
    let mut arguments = json!({ "reads": reads, "writes": writes, PLAN: BASE64_STANDARD.encode(deflated.finish()?) });
    if let Some(owner) = owner {
        arguments[OWNER] = owner.into();
    }
    Ok(arguments)
}

/// A job's statement; `None` if a hint in it has a secret.
pub(crate) fn text_of(statement: &Statement) -> Option<String> {
    let parts = match statement {
        Statement::Insert(inserts) => {
            inserts.iter().map(|it| ("INSERT INTO", &it.table, &it.columns, "", &it.query)).collect()
        }
        Statement::Create(Create { name, definition: Definition::MaterializedView { columns, query }, .. }) => {
            vec![("CREATE MATERIALIZED VIEW", name, columns, " AS", query)]
        }
        _ => return None,
    };
    let mut texts = Vec::new();
    for (verb, name, columns, joint, query) in parts {
        if query.all_options().any(|(name, value)| holds_secret(name, value)) {
            return None;
        }
        let columns = Vec::from_iter(columns.iter().map(|column: &Name| quoted(&column.text))).join(", ");
        let columns = if columns.is_empty() { columns } else { format!(" ({columns})") };
        texts.push(format!("{verb} {}{columns}{joint} {}", quoted(&name.text), query.text));
    }
    let mut text = texts.join(";\n");
    if let Some((end, _)) = text.char_indices().nth(MAX_STATEMENT_CHARACTERS) {
        text.replace_range(end.., " ...");
    }
    Some(text)
}

/// The plan of a job that runs or has been saved.
pub(crate) struct SavedPlan {
    pub(crate) plan: Plan,
    /// The [fingerprint](super::fingerprint) of what it was made from.
    pub(crate) fingerprint: Option<String>,
    /// What is known instead, if an earlier release made it.
    pub(crate) legacy: Option<Legacy>,
}

impl SavedPlan {
    pub(crate) fn read(arguments: &Json) -> Result<SavedPlan> {
        let unreadable = || {
            Error::new(ErrorKind::Invalid, "the arguments hold no SQL plan that this peer can read")
                .with_remedy("start SQL jobs with `keystead sql`; if a newer peer planned this one, upgrade this peer")
        };
        let stored = unpack(arguments).ok_or_else(unreadable)?;
        let legacy = Legacy::of(&stored, arguments);
        let plan = migrate::plan(stored).ok_or_else(unreadable)?;
        Ok(SavedPlan { plan, fingerprint: arguments[FINGERPRINT].as_str().map(str::to_owned), legacy })
    }

    /// The plan in a savepoint; `None` if it is another kind of pipeline's.
    pub(super) fn of_savepoint(saved: &Metadata) -> Result<Option<SavedPlan>> {
        (saved.kind == KIND).then(|| SavedPlan::read(&serde_json::from_str(&saved.arguments)?)).transpose()
    }
}

fn unpack(arguments: &Json) -> Option<Plan> {
    let deflated = BASE64_STANDARD.decode(arguments.get(PLAN)?.as_str()?).ok()?;
    let mut packed = Vec::new();
    DeflateDecoder::new(&deflated[..]).take(MAX_PLAN_BYTES as u64).read_to_end(&mut packed).ok()?;
    rmp_serde::from_slice(&packed).ok()
}

/// Identifies the plan in a job's arguments.
pub(super) fn checksum(arguments: &Json) -> u32 {
    let mut crc = flate2::Crc::new();
    crc.update(arguments[PLAN].as_str().unwrap_or_default().as_bytes());
    crc.sum()
}

/// The arguments stay with the job, so the options name the one savepoint that they are for.
pub(super) fn set_restore_options(arguments: &mut Json, saved: &Metadata, options: Options) {
    if options != Options::default() {
        arguments[RESTORE] = json!({ "savepoint": cut_of(saved), "options": options });
    }
}

fn cut_of(saved: &Metadata) -> String {
    format!("{:x}-{}", saved.launch, saved.epoch)
}

/// Whether a restore needs no comparison.
pub(super) fn is_unchanged(saved: &Plan, plan: &Plan, options: Options) -> bool {
    saved.nodes == plan.nodes && options.output != Output::NewView
}

fn mapping(arguments: &Json, saved: &Metadata, may_drop: bool, functions: &Functions) -> Result<Option<Mapping>> {
    let restore = Some(&arguments[RESTORE]).filter(|restore| restore["savepoint"] == cut_of(saved));
    let options = restore.map(|restore| serde_json::from_value(restore["options"].clone())).transpose()?;
    let plan = SavedPlan::read(arguments)?.plan;
    let options = options.unwrap_or_default();
    let old = SavedPlan::of_savepoint(saved)?.map(|old| old.plan);
    let Some(old) = old.filter(|old| !is_unchanged(old, &plan, options)) else { return Ok(None) };
    let (report, mapping) = evolution::compare((saved, &old), &plan, options, functions, CONNECTORS)?;
    report.check(may_drop).map(|()| mapping)
}

/// Plans recurse deeper than the caller's stack allows.
fn on_own_stack<T: Send>(work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(STACK_BYTES).spawn_scoped(scope, || contain(work))?;
        thread.join().unwrap_or_else(|_| Err(Error::new(ErrorKind::Panicked, "building the dataflow panicked")))
    })
}

/// Builds the dataflows of this kind.
pub fn factory(functions: Functions) -> Factory {
    Arc::new(move |arguments| {
        let mut dataflow = on_own_stack(|| {
            let saved = SavedPlan::read(arguments)?;
            let mut dataflow = dataflow::build(&saved.plan, &functions)?;
            dataflow.refusal = saved.legacy.and_then(|legacy| legacy.refusal());
            Ok(dataflow)
        })?;
        let (arguments, functions) = (arguments.clone(), functions.clone());
        dataflow.set_mapper(Arc::new(move |saved, may_drop| {
            on_own_stack(|| mapping(&arguments, saved, may_drop, &functions))
        }));
        Ok(dataflow)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use keystead_sql_planner::catalog::Catalog;
    use keystead_sql_planner::{self as planner, Settings};

    /// What `arguments` gave for `QUERY` when the format was introduced.
    const GOLDEN: &str = "almWll+Um1jCuDQvPyW1eHLrovyCxmVliTmlqcWTJ05sXJ6TWZJalJgzqXFxZl4JI4ggUpQJpHZZZl5BaUnxhOXJ+TmluXnF\
        E5uX5CXmpkK5hotKKkGqVuSV5uQkJuWkHl5RWpCSWJKZl35oVWleZmFpanx2auUBsKOWphfllxY0LclOrSyeyLAqMT29KDU9\
        sSS1eGLrirTSvOSSzPy8pcn5pXklKxOL0ktzU/NKiiesSMksLsnMSwas5NCytMycktSiA4tKKpcnZabHZ+aVQB03kQHqnOJJ\
        BFwHkYZYgmQOFucfRnL+RAaQ+0F25KQmwy1lBAmAggRq6cJEjMCAWLcwjxSr1hSXJJakxpeU5MTnFh9YkZ8Xn1pUlF+0pLgk\
        vwAA";
    const QUERY: &str = "SELECT a, COUNT(*) AS n FROM (VALUES (1), (1), (2)) AS t (a) GROUP BY a";

    fn plan_of(arguments: &Json) -> Result<Plan> {
        SavedPlan::read(arguments).map(|saved| saved.plan)
    }

    #[test]
    fn a_stored_plan_still_runs() {
        let statement = &keystead_sql_syntax::parse(QUERY).expect("parses")[0];
        let functions = Functions::default();
        let plan = planner::plan(statement, &Catalog::default(), &Settings::default(), &functions, &[], CONNECTORS)
            .expect("plans");
        let stored = arguments(&plan, Some("n1")).expect("encodes");
        assert_eq!((plan_of(&stored), owner(&stored)), (Ok(plan), Some("n1")));
        let old = plan_of(&json!({ PLAN: GOLDEN })).unwrap_or_else(|error| panic!("{error}; now: {stored}"));
        let rows =
            dataflow::testing::apply(dataflow::testing::run(&old, &functions, Default::default()).expect("runs"));
        assert_eq!(rows, [[1, 2], [2, 1]].map(|row| row.map(keystead_sql_types::data::Value::Int).to_vec()));
    }

    #[test]
    fn other_arguments_are_refused() {
        for arguments in [Json::Null, json!({ PLAN: "******" }), json!({ PLAN: &GOLDEN[..GOLDEN.len() / 8 * 4] })] {
            let error = factory(Functions::default())(&arguments).err().expect("refused");
            assert_eq!(error.kind(), ErrorKind::Invalid);
        }
    }
}
