//! Lays out the nodes and edges of a plan's pipeline.

use super::capture::{self, Database, Lane};
use super::collect::RESULT;
use super::contenders::Contenders;
use super::feed;
use super::follow;
use super::keys;
use super::source::{self, Program, Timing};
use super::stage::{self, Inputs};
use super::steps::{Calc, Edge, Key, Step};
use super::volatile::{self, consumers, is_stateless};
use super::windows;
use crate::data::{Column, SqlType};
use crate::expr::{Expr, RowEvaluator};
use crate::functions::Functions;
use crate::operators::{self, Built};
use crate::plan::{FORMAT, Op, Plan, Scan};
use crate::tables;
use crate::tables::{Connectors, cdc, changelog, managed};
use keystead_connectors::sql::source::Source;
use keystead_stream::engine::{self, Code, Dataflow, Graph, Role, Routing, StateSpec};
use keystead_stream::{Error, ErrorKind, KeyFormat, Result};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// Stateless operators are copied for each source or stage that feeds them; this limits the copies.
const MAX_STEPS: usize = 4_096;
/// The part of a table's name that goes into a uid.
const UID_NAME_BYTES: usize = 40;

/// Where the parts of a plan are in its graph.
#[derive(Default)]
pub(crate) struct Layout {
    /// The graph's nodes, by source, stateful operator and sink of the plan.
    pub(crate) places: BTreeMap<usize, Range<usize>>,
    pub(crate) routes: Vec<Route>,
}

/// An edge of the graph, between two of the plan's nodes that have places.
pub(crate) struct Route {
    pub(crate) edge: usize,
    pub(crate) producer: usize,
    pub(crate) consumer: usize,
    /// The nodes that its rows enter, each with the index among its inputs. The consumer is the last.
    pub(crate) steps: Vec<(usize, usize)>,
}

/// The pipeline that runs a plan. It does no I/O.
///
/// A stage's uid is its kind of operator and a count of that kind, so the same statement always gives the same uids.
/// They do not identify state across a change of the statement.
pub fn build(plan: &Plan, functions: &Functions, connectors: Connectors) -> Result<Dataflow> {
    lay_out(plan, functions, connectors).map(|(dataflow, _)| dataflow)
}

pub(crate) fn lay_out(plan: &Plan, functions: &Functions, connectors: Connectors) -> Result<(Dataflow, Layout)> {
    check(plan)?;
    volatile::check_updates(plan)?;
    let graph = Graph { on_error: plan.on_error, ..Graph::default() };
    let (code, places, layout) = Default::default();
    let functions = &functions.refusing_calls(true);
    let mut builder = Builder { plan, functions, connectors, graph, code, places, layout, steps: 0 };
    builder.add_nodes()?;
    let key_columns = builder.key_columns();
    let portable = builder.places.values().filter_map(Place::portable_source).collect();
    builder.connect()?;
    let mut dataflow = Dataflow::new(builder.graph, builder.code)?;
    dataflow.portable = portable;
    for (at, columns) in key_columns {
        dataflow.set_json_keys(at, Arc::new(columns));
    }
    for (node, place) in &builder.layout.places {
        if let Op::Scan(Scan { table, .. }) = &plan.nodes[*node].op
            && changelog::is_direct(table)
        {
            dataflow.resources.insert(place.start, Arc::new(Database::new(table, functions, connectors)?));
        }
        // A scan whose time the query does not use has no watermark, and would block its group indefinitely.
        if let Op::Scan(Scan { table, watermark: Some(_), .. }) = &plan.nodes[*node].op {
            dataflow.alignments.extend(table.alignment()?.map(|alignment| (place.start, alignment)));
        }
    }
    Ok((dataflow, builder.layout))
}

fn invalid(cause: impl Into<String>) -> Error {
    Error::new(ErrorKind::Invalid, cause)
}

fn check(plan: &Plan) -> Result<()> {
    if plan.format != FORMAT {
        let cause = format!("the plan has format {}, and this version runs format {FORMAT}", plan.format);
        return Err(invalid(cause).with_remedy("plan the statement again"));
    }
    for (at, node) in plan.nodes.iter().enumerate() {
        let has_inputs = match node.op {
            Op::Scan(_) | Op::Values(_) => node.inputs.is_empty(),
            Op::Union => !node.inputs.is_empty(),
            Op::Join(_) => node.inputs.len() == 2,
            _ => node.inputs.len() == 1,
        };
        if !has_inputs || node.inputs.iter().any(|input| *input >= at) {
            return Err(invalid(format!("node {at} of the plan has the wrong inputs")));
        }
    }
    Ok(())
}

fn types(columns: &[Column]) -> Vec<SqlType> {
    columns.iter().map(|column| column.ty.clone()).collect()
}

/// The name of a kind of stage in uids, which must never change, and its label.
fn stage_name(op: &Op) -> (&'static str, &'static str) {
    match op {
        Op::AssignWindows(_) => ("session", "session windows"),
        Op::Group(_) => ("group", "group aggregation"),
        Op::WindowGroup(_) => ("window", "window aggregation"),
        Op::Over(_) => ("over", "over aggregation"),
        Op::Rank(_) => ("rank", "top-N or deduplication"),
        Op::SortByTime(_) => ("sort", "order by time"),
        Op::Deadlines(_) => ("clock", "comparisons with the clock"),
        Op::Join(_) => ("join", "join"),
        Op::LookupJoin(_) => ("lookup", "lookup join"),
        Op::Match(_) => ("match", "pattern matching"),
        Op::Calc { .. } => ("call", "functions of workers"),
        Op::SortedOver(_) => ("sorted-over", "over aggregation in any order"),
        Op::Stamp(_) => ("stamp", "volatile functions of updated rows"),
        Op::Watermark => ("watermark", "current watermark"),
        Op::Retime { .. } => ("retime", "change of the event time"),
        Op::Process(_) => ("process", "process function"),
        _ => ("normalize", "upserts to changes"),
    }
}

/// Where a node of the plan is in the graph. Stateless nodes have no place.
enum Place {
    /// With the stage that commits its rows, if the steps behind it could not be replayed.
    Source {
        at: usize,
        table: Option<Source>,
        stage: Option<usize>,
    },
    /// The first of the scans that share the source of a database.
    Capture(usize),
    Stage {
        at: usize,
        built: Built,
        keys: Vec<Key>,
        inputs: Inputs,
    },
    /// The first node of a sink, the routing into it, and the step that emits to it with the port 0.
    Sink(Option<(usize, Routing, Step)>),
}

impl Place {
    fn portable_source(&self) -> Option<usize> {
        match self {
            Place::Source { at, table: Some(Source { is_portable: true, .. }), .. } | Place::Capture(at) => Some(*at),
            _ => None,
        }
    }
}

struct Builder<'a> {
    plan: &'a Plan,
    functions: &'a Functions,
    connectors: Connectors,
    graph: Graph,
    code: Vec<Code>,
    places: BTreeMap<usize, Place>,
    layout: Layout,
    steps: usize,
}

impl Builder<'_> {
    fn add(&mut self, uid: String, label: &str, role: Role, code: Code) -> usize {
        self.graph.nodes.push(engine::Node { uid, label: label.to_owned(), role, states: Vec::new() });
        self.code.push(code);
        self.code.len() - 1
    }

    /// Adds an edge and returns its port.
    fn add_edge(&mut self, from: usize, to: usize, routing: Routing) -> usize {
        self.graph.edges.push(engine::Edge { from, to, routing });
        self.graph.outputs(from).count() - 1
    }

    /// The first free uid of `name-1`, `name-2` and so on; or `name` itself, if that may be and is free.
    fn uid(&self, name: &str, may_be_bare: bool) -> String {
        let numbered = (1 + usize::from(may_be_bare)..).map(|number| format!("{name}-{number}"));
        let mut uids = may_be_bare.then(|| name.to_owned()).into_iter().chain(numbered);
        uids.find(|uid| self.graph.find(uid).is_none()).unwrap_or_default()
    }

    /// Adds all nodes. The code of sources and stages comes later, with their edges.
    fn add_nodes(&mut self) -> Result<()> {
        let (plan, mut stages) = (self.plan, self.build_operators()?);
        let keys = |node: usize, input: usize| match stages.get(&node)?.1.get(input)? {
            Key::Columns(columns) => Some(columns.clone()),
            Key::Custom(_) => None,
        };
        let is_replayable: Vec<bool> =
            (0..plan.nodes.len()).map(|at| volatile::is_replayable(plan, at, &keys)).collect();
        // By node: whether exactly one stage produces its rows.
        let mut from_stage = vec![true; plan.nodes.len()];
        for (index, node) in plan.nodes.iter().enumerate() {
            let has_stage_before = matches!(node.inputs[..], [input] if from_stage[input]);
            let first = self.code.len();
            let place = match (&node.op, stages.remove(&index)) {
                (_, Some((built, keys))) => self.add_stage(index, built, keys),
                (Op::Scan(scan), _) if managed::is_map(&scan.table) => {
                    from_stage[index] = false;
                    self.add_follower(scan)?
                }
                (Op::Scan(scan), _) if scan.table.connector() == tables::feed::CONNECTOR => {
                    from_stage[index] = false;
                    let role = Role::Push { idle_after_ms: None, ingestion_time: false };
                    let at = self.add(tables::feed::SOURCE.to_owned(), "rows of a query", role, Code::BuiltIn);
                    Place::Source { at, table: None, stage: None }
                }
                (Op::Scan(scan), _) if changelog::is_direct(&scan.table) => {
                    self.add_capture(index, scan)?;
                    continue;
                }
                (Op::Scan(_) | Op::Values(_), _) => {
                    from_stage[index] = !is_replayable[index];
                    self.add_source(&node.op, is_replayable[index])?
                }
                (Op::Insert(_), _) => self.add_insert(index, has_stage_before)?,
                (Op::Collect, _) => self.add_collect(&plan.nodes[node.inputs[0]].columns, has_stage_before),
                _ => {
                    from_stage[index] = has_stage_before;
                    continue;
                }
            };
            self.places.insert(index, place);
            self.layout.places.insert(index, first..self.code.len());
        }
        Ok(())
    }

    /// The stateful operators by node, with the keys of their inputs.
    fn build_operators(&self) -> Result<BTreeMap<usize, (Built, Vec<Key>)>> {
        let mut stages = BTreeMap::new();
        for (index, node) in self.plan.nodes.iter().enumerate() {
            let built = match &node.op {
                Op::Scan(_) | Op::Values(_) | Op::Insert(_) | Op::Collect => continue,
                op if is_stateless(op) => continue,
                Op::LookupJoin(_) => {
                    let (built, key) = tables::lookup(self.plan, index, self.functions, self.connectors)?;
                    stages.insert(index, (built, vec![Key::Custom(key)]));
                    continue;
                }
                Op::Normalize(_) => tables::normalize(self.plan, index, self.connectors)?,
                _ => operators::build(self.plan, index, self.functions)?,
            };
            let keys = built.keys.iter().cloned().map(Key::Columns).collect();
            stages.insert(index, (built, keys));
        }
        Ok(stages)
    }

    fn scan_uid(&self, scan: &Scan) -> String {
        let plain = |letter: char| if letter.is_ascii_alphanumeric() { letter } else { '_' };
        let name: String = scan.table.name.chars().map(plain).take(UID_NAME_BYTES).collect();
        self.uid(&format!("scan-{name}"), true)
    }

    /// It commits its output, so volatile functions behind it need no stage.
    fn add_follower(&mut self, scan: &Scan) -> Result<Place> {
        let follow = follow::spec(scan)?;
        let (label, state) = (format!("changes of map {:?}", follow.map), follow.state());
        let at = self.add(self.scan_uid(scan), &label, Role::Follow(follow), Code::BuiltIn);
        self.graph.nodes[at].states.push(state);
        Ok(Place::Source { at, table: None, stage: None })
    }

    /// Only `Normalize` stages read such a scan, so nothing volatile is behind it.
    fn add_capture(&mut self, index: usize, scan: &Scan) -> Result<()> {
        let scans = cdc::sharing(self.plan, &scan.table)?;
        if scans[0].0 == index {
            let (label, role) = capture::node(&scan.table, &scans, self.connectors)?;
            let at = self.add(self.uid("capture", false), &label, role, Code::BuiltIn);
            self.places.insert(index, Place::Capture(at));
            self.layout.places.extend(scans.iter().map(|(index, _)| (*index, at..at + 1)));
        }
        Ok(())
    }

    fn capture_code(&mut self, at: usize, first: &Scan) -> Result<Code> {
        let mut lanes = Vec::new();
        for (index, scan) in cdc::sharing(self.plan, &first.table)? {
            let steps = self.steps_behind(index, at, &[])?;
            lanes.push(Lane::new(scan, self.program(scan, &self.plan.nodes[index].columns, steps)?)?);
        }
        Ok(capture::code(Database::new(&first.table, self.functions, self.connectors)?, lanes))
    }

    fn add_source(&mut self, op: &Op, is_replayable: bool) -> Result<Place> {
        let (uid, table) = match op {
            Op::Scan(scan) => (self.scan_uid(scan), Some(tables::source(scan, self.functions, self.connectors)?)),
            _ => (self.uid("values", false), None),
        };
        let (label, splits, idle_after_ms) = table
            .as_ref()
            .map_or(("values", 1, None), |table| (table.label.as_str(), table.splits, table.idle_after_ms));
        let at = self.add(uid.clone(), label, Role::Source { splits, idle_after_ms }, Code::BuiltIn);
        let stage = (!is_replayable)
            .then(|| self.add(format!("{uid}:rows"), "volatile functions", Role::Operator, Code::BuiltIn));
        Ok(Place::Source { at, table, stage })
    }

    fn add_stage(&mut self, index: usize, built: Built, keys: Vec<Key>) -> Place {
        let node = &self.plan.nodes[index];
        let (name, label) = stage_name(&node.op);
        let at = self.add(self.uid(name, false), label, Role::Operator, Code::BuiltIn);
        // A savepoint's state fits only a stage with the same columns and keys.
        let rows = node.inputs.iter().chain([&index]).map(|node| types(&self.plan.nodes[*node].columns));
        let shape = serde_json::to_vec(&(rows.collect::<Vec<_>>(), &built.keys)).unwrap_or_default();
        let shape = xxhash_rust::xxh3::xxh3_64(&shape) as u32;
        let state = |(name, format): &(&str, String)| StateSpec {
            name: (*name).to_owned(),
            kind: format!("{format}#{shape:08x}"),
            key: Some(KeyFormat::Bytes),
        };
        self.graph.nodes[at].states = built.states.iter().map(state).collect();
        Place::Stage { at, built, keys, inputs: Inputs::new() }
    }

    fn add_insert(&mut self, index: usize, has_stage_before: bool) -> Result<Place> {
        let tables::Sink { nodes, emit } =
            tables::sink(self.plan, index, has_stage_before, self.functions, self.connectors)?;
        let mut first = None;
        for (routing, node, code) in nodes {
            let at = self.code.len();
            self.graph.nodes.push(node);
            self.code.push(code);
            match first {
                None => first = Some((at, routing, Step::Insert(0, emit.clone()))),
                Some(_) => drop(self.add_edge(at - 1, at, routing)),
            }
        }
        Ok(Place::Sink(first))
    }

    fn add_collect(&mut self, columns: &[Column], has_stage_before: bool) -> Place {
        let first = self.code.len();
        // A subscription reads the log of one stage.
        if !has_stage_before {
            self.add(format!("{RESULT}:in"), "pass through", Role::Operator, stage::pass_records());
            self.add_edge(first, first + 1, Routing::Forward);
        }
        self.add(RESULT.to_owned(), "subscription", Role::Subscription, Code::BuiltIn);
        Place::Sink(Some((first, Routing::Forward, Step::Collect(0, types(columns).into()))))
    }

    /// The stages that are keyed by columns, with the types of those.
    fn key_columns(&self) -> Vec<(usize, keys::Columns)> {
        let of_place = |(index, place): (&usize, &Place)| {
            let Place::Stage { at, keys, .. } = place else { return None };
            let Key::Columns(key) = keys.first()? else { return None };
            let input = &self.plan.nodes[*self.plan.nodes[*index].inputs.first()?].columns;
            let types = key.iter().map(|column| Some(input.get(*column)?.ty.clone()));
            Some((*at, keys::Columns(types.collect::<Option<_>>()?)))
        };
        self.places.iter().filter_map(of_place).collect()
    }

    /// Adds the edges, and the code of sources and stages. A stage comes after all that sends to it.
    fn connect(&mut self) -> Result<()> {
        for (index, node) in self.plan.nodes.iter().enumerate() {
            match self.places.remove(&index) {
                Some(Place::Source { at, table, stage }) => {
                    let mut steps = self.steps_behind(index, stage.unwrap_or(at), &[])?;
                    if let Some(stage) = stage {
                        self.code[stage] = stage::code(&stage::pass_rows(), vec![(0, node.columns[..].into())], steps);
                        let port = self.add_edge(at, stage, Routing::Forward);
                        steps = vec![Step::Edge(Edge::new(port, Key::Columns(Vec::new())))];
                    }
                    self.code[at] = match (&node.op, table) {
                        (Op::Scan(scan), Some(table)) => source::scan(
                            table,
                            self.program(scan, &node.columns, steps)?,
                            volatile::is_in_steps(self.plan),
                        ),
                        (Op::Scan(scan), None) if managed::is_map(&scan.table) => {
                            follow::code(scan, self.program(scan, &node.columns, steps)?)?
                        }
                        (Op::Scan(scan), None) => feed::code(scan, self.program(scan, &node.columns, steps)?),
                        (Op::Values(rows), _) => {
                            let rows = rows.iter().map(|row| self.projection(row, &[], &node.columns));
                            source::values(rows.collect::<Result<_>>()?, steps)
                        }
                        _ => Code::BuiltIn,
                    };
                }
                Some(Place::Stage { at, built, inputs, .. }) => {
                    let steps = self.steps_behind(index, at, &[])?;
                    self.code[at] = stage::code(&built, inputs, steps);
                    if let (Op::Group(group), Code::Operator { views, .. }) = (&node.op, &mut self.code[at]) {
                        views[0] = operators::group_view(group, self.plan, index, self.functions)?;
                    }
                }
                Some(Place::Capture(at)) => {
                    let Op::Scan(scan) = &node.op else { continue };
                    self.code[at] = self.capture_code(at, scan)?;
                }
                Some(Place::Sink(_)) | None => {}
            }
        }
        Ok(())
    }

    /// The steps that take the output of the plan's node `index`, inside the graph's node `sender`. `before` are
    /// the [`Route::steps`] up to that node.
    fn steps_behind(&mut self, index: usize, sender: usize, before: &[(usize, usize)]) -> Result<Vec<Step>> {
        let (plan, mut steps) = (self.plan, Vec::new());
        let columns = &plan.nodes[index].columns;
        for (consumer, input) in consumers(plan, index) {
            self.steps += 1;
            if self.steps > MAX_STEPS {
                return Err(invalid(format!("the query has more than {MAX_STEPS} operators"))
                    .with_remedy("split it, with a table between the parts"));
            }
            let (node, route) = (&plan.nodes[consumer], [before, &[(consumer, input)]].concat());
            if is_stateless(&node.op) {
                let next = self.steps_behind(consumer, sender, &route)?;
                match &node.op {
                    Op::Calc { filter, projection } => {
                        steps.push(Step::Calc(self.calc(filter.as_ref(), projection, columns, &node.columns)?, next));
                    }
                    Op::Unnest { column, outer } => steps.push(Step::Unnest(*column, *outer, next)),
                    Op::AssignWindows(assign) => {
                        windows::check(assign.window)?;
                        let zone = crate::plan::zones::of_time(plan, consumer)?;
                        steps.push(Step::Windows((assign.window, zone), next));
                    }
                    _ => steps.extend(next),
                }
                continue;
            }
            let (to, routing, mut step) = match self.places.get_mut(&consumer) {
                Some(Place::Stage { at, keys, inputs, .. }) => {
                    inputs.push((input, columns[..].into()));
                    let key = keys.get(input).cloned().ok_or_else(|| invalid("an operator has no key for an input"))?;
                    // Later operators may rely on the order of a split's rows.
                    let keeps_order =
                        matches!(node.op, Op::Calc { .. } | Op::Watermark | Op::Retime { .. }) && !node.updating;
                    (*at, if keeps_order { Routing::Forward } else { Routing::Keyed }, Step::Edge(Edge::new(0, key)))
                }
                Some(Place::Sink(Some(first))) => first.clone(),
                _ => continue,
            };
            // A source must emit the same records at every replay.
            if let (Step::Edge(edge), Role::Operator) = (&mut step, &self.graph.nodes[sender].role) {
                edge.contenders = Contenders::of(plan, consumer).map(Box::new);
            }
            if let Step::Edge(Edge { port, .. }) | Step::Insert(port, _) | Step::Collect(port, _) = &mut step {
                let (edge, producer) = (self.graph.edges.len(), plan.nodes[route[0].0].inputs[route[0].1]);
                self.layout.routes.push(Route { edge, producer, consumer, steps: route });
                *port = self.add_edge(sender, to, routing);
            }
            steps.push(step);
        }
        Ok(steps)
    }

    /// Evaluators whose values have the types of the output columns.
    fn projection(&self, exprs: &[Expr], input: &[SqlType], output: &[Column]) -> Result<Vec<RowEvaluator>> {
        if exprs.len() != output.len() {
            return Err(invalid("a projection of the plan does not match its columns"));
        }
        let evaluator = |(expr, column): (&Expr, &Column)| {
            RowEvaluator::new(&expr.clone().cast(input, &column.ty)?, input, self.functions)
        };
        exprs.iter().zip(output).map(evaluator).collect()
    }

    fn calc(&self, filter: Option<&Expr>, projection: &[Expr], input: &[Column], output: &[Column]) -> Result<Calc> {
        let (types, input): (_, Arc<[Column]>) = (types(input), input.into());
        let filter = filter.map(|filter| RowEvaluator::new(filter, &types, self.functions)).transpose()?;
        Ok(Calc { filter, projection: self.projection(projection, &types, output)?, input, rows: Default::default() })
    }

    fn program(&self, scan: &Scan, output: &[Column], steps: Vec<Step>) -> Result<Program> {
        let read: Option<Vec<Column>> =
            scan.read.iter().map(|column| scan.table.columns.get(*column).cloned()).collect();
        let read = read.ok_or_else(|| invalid("a scan reads a column that its table does not have"))?;
        let calc = self.calc(None, &scan.projection, &read, output)?;
        let timing = |(column, watermark): &(usize, Expr)| {
            let time = output.get(*column).filter(|time| matches!(time.ty, SqlType::Timestamp(_)));
            let name = time.ok_or_else(|| invalid("the event time must be a TIMESTAMP"))?.name.clone();
            let lag = source::constant_lag(*column, watermark);
            let watermark = RowEvaluator::new(watermark, &types(output), self.functions)?;
            Ok::<_, Error>(Timing {
                column: (*column, name),
                watermark,
                lag,
                is_clock: scan.projection[*column].is_clock(),
            })
        };
        Ok(Program { calc, timing: scan.watermark.as_ref().map(timing).transpose()?, steps })
    }
}
