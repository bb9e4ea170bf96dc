//! The nodes that end a dataflow in a connector.
//!
//! Rows are encoded where they are produced, so one that cannot be written follows the error policy.

use super::secrets::{self, Resolver};
use super::upserts::{self, Duplicates, Materializer};
use super::{Connectors, Table, connectors, writers};
use crate::data::Value;
use crate::expr::Expr;
use crate::functions::Functions;
use crate::plan::{Op, Plan};
use keystead_connectors::sql::sink::{Encode, End, Front, Mode, Target};
use keystead_stream::engine::{
    Code, Context, Kind, Node, Operator, Output, Record, Role, Routing, StateSpec, StateView,
};
use keystead_stream::{Error, ErrorKind, KeyFormat, Result, Timestamp};
use std::sync::Arc;

/// Emits one change, given as the row before and after it, on a port.
pub(crate) type Emit =
    Arc<dyn Fn(&mut Output, usize, Timestamp, Option<&[Value]>, Option<&[Value]>) -> Result<()> + Send + Sync>;

/// What `dataflow` needs to end in a table.
pub(crate) struct Sink {
    /// A chain of nodes, each with the routing of the edge into it. Without any, the rows are discarded.
    pub(crate) nodes: Vec<(Routing, Node, Code)>,
    pub(crate) emit: Emit,
}

/// How a table finds the row that a change retracts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Writing {
    /// It keeps no rows.
    Nothing,
    ByKey,
    /// By all columns.
    Multiset,
    /// It leaves that to its readers.
    Changes,
}

/// Where a table is written, as text without secrets, and how.
pub(crate) fn destination(table: &Table, connectors: Connectors) -> Result<(String, Writing)> {
    let Target { label, mode, .. } = connectors.find(table)?.target(&Resolver::placeholders(table))?;
    let writing = match mode {
        _ if matches!(table.connector(), "print" | "blackhole") => Writing::Nothing,
        Mode::Upserts(_) => Writing::ByKey,
        Mode::Multiset => Writing::Multiset,
        Mode::Changes | Mode::Staged(_) => Writing::Changes,
    };
    Ok((label, writing))
}

/// The end of the dataflow for the `Insert` at `node`. `from_stage` says that a single stage produces its input.
pub(crate) fn sink(
    plan: &Plan,
    node: usize,
    from_stage: bool,
    functions: &Functions,
    connectors: Connectors,
) -> Result<Sink> {
    let Op::Insert(table) = &plan.nodes[node].op else {
        return Err(Error::new(ErrorKind::Fatal, "the plan's node is not an insert"));
    };
    let connector = connectors.find(table)?;
    connectors::check_writable(table, &connector.metadata())?;
    let Target { label, mode, encode, end } = connector.target(&Resolver::placeholders(table))?;
    let (role, code, routing) = match end {
        End::Discard => return Ok(Sink { nodes: Vec::new(), emit: Arc::new(|_, _, _, _, _| Ok(())) }),
        End::Map { map, key, codec } => (Role::MapSink { map, key, codec }, Code::BuiltIn, Routing::Keyed),
        End::Publish { mut publisher, linger } => {
            if secrets::has_any(table) {
                publisher = secrets::publisher(connector, table, publisher, functions)?;
            }
            (Role::Sink { linger_ms: linger.as_millis() as u64 }, Code::Sink(publisher), Routing::Forward)
        }
    };
    let (uid, input) = (uid(plan, node, table), plan.nodes[node].inputs[0]);
    let materializes = plan.nodes[input].updating && !is_ordered_by_key(plan, input, table);
    // The materializer finds a retracted row by all its columns, and a volatile one would have a new value.
    if materializes && matches!(mode, Mode::Upserts(_)) && has_volatile_column(&plan.nodes[input].op) {
        let cause = "NOW, PROCTIME, RAND and UUID cannot be written with these updates: deletes would miss their rows";
        let remedy = "call the function before the join or top-N, or GROUP BY the table's primary key";
        return Err(Error::new(ErrorKind::Invalid, cause).with_remedy(remedy));
    }
    let pass = |routing| (routing, stage(&uid, "gathers the output", &[], || Box::new(Pass)));
    let front = match &mode {
        Mode::Multiset => {
            let writer = writers::id(table).map(str::to_owned);
            let create = move || -> Box<dyn Operator> { Box::new(Duplicates::new(writer.as_deref())) };
            Some((Routing::Keyed, stage(&uid, "numbers equal rows", &Duplicates::STATES, create)))
        }
        Mode::Upserts(_) if materializes => {
            let create: fn() -> Box<dyn Operator> = match connector.orders_keys() {
                true => || Box::new(Materializer::new(true)),
                false => || Box::new(Materializer::new(false)),
            };
            Some((Routing::Keyed, stage(&uid, "keeps each key's latest row", &Materializer::STATES, create)))
        }
        Mode::Upserts(_) if routing == Routing::Forward => Some(pass(Routing::Keyed)),
        Mode::Staged(Front { label, states, create, .. }) => {
            let create = Arc::clone(create);
            Some((Routing::Keyed, stage(&uid, label, states, move || create())))
        }
        Mode::Changes if !from_stage => Some(pass(Routing::Forward)),
        _ => None,
    };
    let last = (routing, Node { uid, label, role, states: Vec::new() }, code);
    let nodes = front.map(|(routing, (node, code))| (routing, node, code)).into_iter().chain([last]).collect();
    Ok(Sink { nodes, emit: emitter(mode, encode, materializes) })
}

fn emitter(mode: Mode, encode: Encode, materializes: bool) -> Emit {
    Arc::new(move |out, port, time, old, new| {
        let write = |out: &mut Output, kind, row: &[Value]| {
            out.emit_with(port, kind, time, |key, payload| {
                encode(row, payload)?;
                match &mode {
                    Mode::Changes => {}
                    Mode::Staged(front) => key.extend_from_slice((front.key)(payload)),
                    Mode::Upserts(write_key) => write_key(row, key)?,
                    Mode::Multiset => upserts::write_hash(payload, key),
                }
                Ok(())
            })
        };
        let (Some(old), Some(new)) = (old, new) else {
            old.map_or(Ok(()), |row| write(out, Kind::Delete, row))?;
            return new.map_or(Ok(()), |row| write(out, Kind::Insert, row));
        };
        let (mut old_key, mut new_key) = (Vec::new(), Vec::new());
        match &mode {
            Mode::Changes => {}
            Mode::Upserts(write_key) => write_key(old, &mut old_key).and_then(|()| write_key(new, &mut new_key))?,
            Mode::Multiset | Mode::Staged(_) => {
                return write(out, Kind::Delete, old).and_then(|()| write(out, Kind::Insert, new));
            }
        }
        if old_key != new_key {
            return write(out, Kind::Delete, old).and_then(|()| write(out, Kind::Insert, new));
        } else if matches!(mode, Mode::Upserts(_)) && !materializes {
            return write(out, Kind::Insert, new);
        }
        // The new row is encoded first: if that fails, no half of the pair has been emitted.
        let mut payload = Vec::new();
        encode(new, &mut payload)?;
        write(out, Kind::UpdateBefore, old)?;
        out.emit(port, Kind::UpdateAfter, time, &new_key, &payload)
    })
}

fn has_volatile_column(op: &Op) -> bool {
    match op {
        Op::Calc { projection, .. } => projection.iter().any(Expr::is_volatile),
        Op::Scan(scan) => scan.projection.iter().any(Expr::is_volatile),
        _ => false,
    }
}

/// Whether each key of the table has at most one row, whose changes all come from one partition.
fn is_ordered_by_key(plan: &Plan, input: usize, table: &Table) -> bool {
    let mut producer = &plan.nodes[input];
    while let (Op::Calc { .. }, [input]) = (&producer.op, &producer.inputs[..]) {
        producer = &plan.nodes[*input];
    }
    let is_covered = |key: &Vec<usize>| key.iter().all(|column| table.primary_key.contains(column));
    matches!(producer.op, Op::Group(_) | Op::Normalize(_))
        && plan.nodes[input].unique_key.as_ref().is_some_and(is_covered)
}

/// A uid that depends on the table's name and not on the rest of the query, so that savepoints match.
fn uid(plan: &Plan, node: usize, table: &Table) -> String {
    let plain = |name: &str| -> String {
        name.chars().take(48).map(|c| if c.is_ascii_alphanumeric() || c == '.' { c } else { '_' }).collect()
    };
    let name = plain(&table.name);
    let is_alike = |op: &Op| matches!(op, Op::Insert(other) if plain(&other.name) == name);
    match plan.nodes[..node].iter().filter(|node| is_alike(&node.op)).count() {
        0 => format!("insert-{name}"),
        earlier => format!("insert-{name}-{}", earlier + 1),
    }
}

fn stage(
    sink: &str,
    label: &str,
    states: &[(&str, &str)],
    create: impl Fn() -> Box<dyn Operator> + Send + Sync + 'static,
) -> (Node, Code) {
    let spec = |(name, kind): &(&str, &str)| StateSpec {
        name: (*name).to_owned(),
        kind: (*kind).to_owned(),
        key: Some(KeyFormat::Bytes),
    };
    // The rows are in the sink's encoding, so a query sees only their number.
    let view: StateView =
        Arc::new(|rows, _| Ok((!rows.is_empty()).then(|| rmp_serde::to_vec(&rows.len())).transpose()?));
    let (uid, label) = (format!("{sink}:in"), label.to_owned());
    let node = Node { uid, label, role: Role::Operator, states: states.iter().map(spec).collect() };
    (node, Code::Operator { create: Arc::new(create), views: vec![view; states.len()] })
}

/// A sink reads the committed output of one stage. This is that stage where the query has none of its own.
struct Pass;

impl Operator for Pass {
    fn on_record(&mut self, _: usize, record: &Record<'_>, cx: &mut Context<'_>) -> Result<()> {
        cx.output().emit(0, record.kind, record.time, record.scope.key, record.payload)
    }

    fn flush(&mut self, _: &mut Context<'_>) -> Result<()> {
        Ok(())
    }
}
