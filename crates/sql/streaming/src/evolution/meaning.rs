//! What the nodes of a plan compute, apart from names, the order of columns, and the columns that nothing reads.

use super::terms::{Id, Terms};
use crate::expr::Expr;
use crate::functions::workers::STORED;
use crate::plan::{
    Aggregate, Frame, Join, JoinKind, JoinType, LookupJoin, Match, Node, Op, Over, Plan, Process, Rank, RankOrder,
    Reference, Scan, SortKey, SortedOver, WindowGroup, Windowing,
};
use keystead_stream::engine::windows::Zone;
use std::collections::BTreeSet;

const WINDOW_COLUMNS: [&str; 3] = ["window_start", "window_end", "window_time"];

/// The output of a node.
#[derive(Clone)]
pub(super) struct Rows {
    /// Which rows there are.
    pub(super) id: Id,
    /// The same before the filters.
    pub(super) base: Id,
    pub(super) filters: BTreeSet<Id>,
    /// The filters since the last stage that are no part of its identity.
    ignored: BTreeSet<Id>,
    pub(super) columns: Vec<Id>,
    /// The event time of the records.
    pub(super) time: Id,
}

impl Rows {
    pub(super) fn new(terms: &mut Terms, base: Id, filters: BTreeSet<Id>, columns: Vec<Id>, time: Id) -> Rows {
        let filters = terms.without_implied(&filters);
        let text = format!("{}{}", terms.text(base), clause("WHERE", &terms.list(&filters, " AND ")));
        let id = terms.named("rows", Vec::from_iter([base].into_iter().chain(filters.iter().copied())), text);
        Rows { id, base, filters, ignored: BTreeSet::new(), columns, time }
    }
}

/// What a source or stage computes.
#[derive(Clone, Default)]
pub(super) struct Definition {
    /// Its input and all of its parameters but the aggregates. Only stages that agree in this can share state.
    pub(super) id: Id,
    /// In the order of the stored key.
    pub(super) keys: Vec<Id>,
    pub(super) calls: Vec<Id>,
    /// The conditions that were left out of `id`.
    pub(super) ignored: BTreeSet<Id>,
    /// Its output, before [`Meaning::output`] ties it to one state.
    pub(super) columns: Vec<Id>,
    time: Option<Id>,
}

/// The parameters of a stage, as parts of its identity and as text.
#[derive(Default)]
struct Parameters {
    label: String,
    parts: Vec<Id>,
    uses_time: bool,
    text: String,
}

/// Examines one node, given the rows of those before it.
pub(super) struct Meaning<'a> {
    terms: &'a mut Terms,
    node: &'a Node,
    inputs: Vec<&'a Rows>,
    updating: Vec<bool>,
    /// The plan's nodes up to this one.
    nodes: &'a [Node],
    ignores_filters: bool,
    /// What follows the name of a window outside UTC.
    zone: String,
}

impl<'a> Meaning<'a> {
    pub(super) fn of_next(terms: &'a mut Terms, plan: &'a Plan, before: &'a [Rows], ignores_filters: bool) -> Self {
        let node = &plan.nodes[before.len()];
        let (inputs, updating) = node.inputs.iter().map(|at| (&before[*at], plan.nodes[*at].updating)).unzip();
        let zone = crate::plan::zones::of_time(plan, before.len()).ok().filter(|zone| *zone != Zone::UTC);
        let zone = zone.map(|zone| format!(" in the time zone {zone}")).unwrap_or_default();
        Meaning { terms, node, inputs, updating, nodes: &plan.nodes[..=before.len()], ignores_filters, zone }
    }

    /// The output of a node without state.
    pub(super) fn stateless(&mut self) -> Rows {
        let Rows { mut base, mut filters, mut columns, mut time, .. } = self.inputs[0].clone();
        let mut ignored = self.ignored();
        match &self.node.op {
            Op::Calc { filter, projection } => {
                let conditions = if self.ignores_filters && !self.updating[0] { &mut ignored } else { &mut filters };
                conditions.extend(self.terms.conjuncts(filter.as_ref(), &columns));
                columns = projection.iter().map(|value| self.terms.expr(value, &columns)).collect();
            }
            Op::Unnest { column, outer } => {
                let text = format!("UNNEST({})", self.terms.text(columns[*column]));
                let joined = format!("{}, {text}", self.terms.text(base));
                base = self.terms.named(format!("unnest {outer}"), [base, columns[*column]], joined);
                columns.push(self.terms.named("element", [base], text));
            }
            Op::AssignWindows(assign) => {
                let text = format!("{}{} of {}", assign.window, self.zone, self.terms.text(base));
                base = self.terms.named(assign.window.to_string() + &self.zone, [base, time], text);
                columns.extend(WINDOW_COLUMNS.map(|name| self.terms.named(name, [base], name.to_owned())));
                time = columns[columns.len() - 1];
            }
            Op::Union => {
                let mut branches = self.inputs.clone();
                branches.sort_by_key(|branch| branch.id);
                let each = |part: &dyn Fn(&Rows) -> Id| Vec::from_iter(branches.iter().map(|branch| part(branch)));
                let ids = each(&|branch| branch.id);
                let text = format!("({})", self.terms.list(&ids, " UNION ALL "));
                (base, filters) = (self.terms.named("union", ids, text), BTreeSet::new());
                columns = (0..columns.len()).map(|at| self.terms.of("union", each(&|it| it.columns[at]))).collect();
                time = self.terms.of("union", each(&|branch| branch.time));
            }
            _ => {}
        }
        Rows { ignored, ..Rows::new(self.terms, base, filters, columns, time) }
    }

    fn ignored(&self) -> BTreeSet<Id> {
        self.inputs.iter().flat_map(|input| &input.ignored).copied().collect()
    }

    /// The output of a source or stage. `state` stands for its history: equal definitions give other rows if one of
    /// them has started later.
    pub(super) fn output(&mut self, definition: &Definition, state: Id) -> Rows {
        if let Op::Scan(scan) = &self.node.op {
            let (columns, time) = self.scanned(scan, &[state]);
            return Rows::new(self.terms, state, BTreeSet::new(), columns, time);
        }
        let columns = definition.columns.iter().map(|column| result(self.terms, state, *column)).collect();
        let time = result(self.terms, state, definition.time.unwrap_or(state));
        Rows::new(self.terms, state, BTreeSet::new(), columns, time)
    }

    fn scanned(&mut self, scan: &Scan, state: &[Id]) -> (Vec<Id>, Id) {
        let physical = scan.table.physical().len();
        let read = scan.read.iter().map(|at| {
            let column = &scan.table.columns[*at];
            let label = match at.checked_sub(physical) {
                Some(metadata) => format!("metadata {:?} {}", scan.table.metadata[metadata].0, column.ty),
                None => format!("column {:?} {}", column.name, column.ty),
            };
            self.terms.named(label, state, column.name.clone())
        });
        let read: Vec<Id> = read.collect();
        let columns: Vec<Id> = scan.projection.iter().map(|value| self.terms.expr(value, &read)).collect();
        let time = scan.watermark.as_ref().map_or_else(|| self.terms.of("untimed", []), |(at, _)| columns[*at]);
        (columns, time)
    }

    pub(super) fn define(&mut self) -> Definition {
        let mut definition = Definition { ignored: self.ignored(), ..Definition::default() };
        let Parameters { label, mut parts, uses_time, mut text } = self.parameters(&mut definition);
        let mut keys = definition.keys.clone();
        keys.sort_unstable();
        parts.push(self.terms.of("keys", keys));
        let (rows, times): (Vec<Id>, Vec<Id>) = self.inputs.iter().map(|input| (input.id, input.time)).unzip();
        if uses_time {
            text += &clause("by the time", &self.terms.list(&times, " and "));
            parts.extend(&times);
        }
        text += &clause("over", &self.terms.list(&rows, " and "));
        parts.extend(rows);
        definition.time = definition.time.or(times.first().copied());
        definition.id = self.terms.named(format!("{label} {:?}", self.updating), parts, text);
        definition
    }

    fn parameters(&mut self, definition: &mut Definition) -> Parameters {
        let input: &[Id] = self.inputs.first().copied().map_or(&[], |input| &input.columns);
        let plain = |label: &str, text| Parameters { label: label.to_owned(), text, ..Parameters::default() };
        definition.columns = input.to_vec();
        match &self.node.op {
            Op::Scan(scan) => {
                // Two scans of one table differ in their time, which tells them apart as aggregates do for stages.
                definition.calls = vec![self.scanned(scan, &[]).1];
                plain(&format!("scan {:?}", scan.table.name), scan.table.name.clone())
            }
            Op::Values(rows) => {
                for (at, column) in self.node.columns.iter().enumerate() {
                    let values: Vec<Id> = rows.iter().map(|row| self.terms.expr(&row[at], &[])).collect();
                    definition.keys.push(self.terms.named("values", values, column.name.clone()));
                }
                definition.columns.clone_from(&definition.keys);
                plain(&format!("values {}", rows.len()), "VALUES".to_owned())
            }
            Op::Normalize(keys) => plain("normalize", format!("the latest rows{}", self.keys("by", keys, definition))),
            Op::Group(group) => plain("group", self.grouping(&group.keys, &group.aggregates, definition)),
            Op::WindowGroup(group) => self.window_group(group, definition),
            Op::AssignWindows(assign) => {
                definition.columns.extend(self.window_columns());
                let text =
                    format!("{}{}{}", assign.window, self.zone, self.keys("PARTITION BY", &assign.keys, definition));
                Parameters { uses_time: true, ..plain(&format!("assign {}{}", assign.window, self.zone), text) }
            }
            Op::Over(over) => self.over(over, definition),
            Op::Rank(rank) => self.rank(rank, definition),
            Op::SortByTime(order) => {
                let parts = self.order(order);
                let text = format!("ORDER BY time{}", clause("then", &self.terms.list(&parts, ", ")));
                Parameters { parts, uses_time: true, ..plain("sort", text) }
            }
            Op::Deadlines(deadlines) => {
                let passed = deadlines.iter().map(|it| {
                    let text =
                        format!("NOW() >= {} + {} ms", self.terms.text(input[it.column]), it.offset_micros / 1_000);
                    self.terms.named(format!("deadline {}", it.offset_micros), [input[it.column]], text)
                });
                let parts: Vec<Id> = passed.collect();
                definition.keys = self.pick(&crate::operators::deadlines::keys(deadlines, self.node));
                definition.columns.extend(&parts);
                let text = format!("the wait for {}", self.terms.list(&parts, " and "));
                Parameters { parts, ..plain("deadlines", text) }
            }
            Op::SortedOver(over) => self.sorted_over(over, definition),
            Op::Stamp(values) => {
                let parts: Vec<Id> = values.iter().map(|value| self.terms.expr(value, input)).collect();
                definition.keys = self.pick(&crate::plan::order_key(self.nodes, self.nodes.len() - 1));
                // Two calls of RAND() are different columns.
                definition
                    .columns
                    .extend(parts.iter().zip(0..).map(|(it, at)| self.terms.of(format!("stamp {at}"), [*it])));
                let text = format!("the values of {}", self.terms.list(&parts, ", "));
                Parameters { parts, ..plain("stamp", text) }
            }
            Op::Watermark => {
                definition.columns.push(self.terms.named("watermark", [], "CURRENT_WATERMARK".to_owned()));
                Parameters { uses_time: true, ..plain("watermark", "CURRENT_WATERMARK".to_owned()) }
            }
            Op::Retime { column, .. } => {
                definition.time = Some(input[*column]);
                let text = format!("the event time {}", self.terms.text(input[*column]));
                Parameters { parts: vec![input[*column]], ..plain("retime", text) }
            }
            Op::Join(join) => self.join(join, definition),
            Op::LookupJoin(join) => self.lookup(join, definition),
            Op::Match(spec) => self.pattern(spec, definition),
            Op::Calc { filter, projection } => self.worker_calls(filter.as_ref(), projection, definition),
            Op::Process(spec) => self.process(spec, definition),
            Op::Unnest { .. } | Op::Union | Op::Insert(_) | Op::Collect => Parameters::default(),
        }
    }

    fn pick(&self, columns: &[usize]) -> Vec<Id> {
        columns.iter().map(|at| self.inputs[0].columns[*at]).collect()
    }

    /// Sets the keys, and returns them as a clause.
    fn keys(&self, keyword: &str, columns: &[usize], definition: &mut Definition) -> String {
        definition.keys = self.pick(columns);
        clause(keyword, &self.terms.list(&definition.keys, ", "))
    }

    fn window_columns(&mut self) -> [Id; 3] {
        WINDOW_COLUMNS.map(|name| self.terms.named(name, [], name.to_owned()))
    }

    fn call(&mut self, call: &Aggregate) -> Id {
        let (arguments, filter) = (self.pick(&call.arguments), self.pick(call.filter.as_slice()));
        let is_row_count = arguments.is_empty() && call.function == "count";
        let listed = if is_row_count { "*".to_owned() } else { self.terms.list(&arguments, ", ") };
        let (name, distinct) =
            (call.function.trim_start_matches(STORED).to_uppercase(), if call.distinct { "DISTINCT " } else { "" });
        let text = format!("{name}({distinct}{listed}){}", clause("FILTER", &self.terms.list(&filter, "")));
        let label = format!("call {name} {distinct} {} {}", arguments.len(), call.ty);
        self.terms.named(label, [arguments, filter].concat(), text)
    }

    fn order(&mut self, order: &[SortKey]) -> Vec<Id> {
        let key = |key: &SortKey| {
            let column = self.inputs[0].columns[key.column];
            let text = format!("{}{}", self.terms.text(column), if key.descending { " DESC" } else { "" });
            self.terms.named(format!("order {} {}", key.descending, key.nulls_first), [column], text)
        };
        order.iter().map(key).collect()
    }

    fn grouping(&mut self, keys: &[usize], aggregates: &[Aggregate], definition: &mut Definition) -> String {
        let by = self.keys("BY", keys, definition);
        definition.calls = aggregates.iter().map(|call| self.call(call)).collect();
        definition.columns = [&definition.keys[..], &definition.calls].concat();
        if keys.is_empty() { "GROUP BY ()".to_owned() } else { format!("GROUP{by}") }
    }

    fn window_group(&mut self, group: &WindowGroup, definition: &mut Definition) -> Parameters {
        let text = self.grouping(&group.keys, &group.aggregates, definition);
        definition.columns.extend(self.window_columns());
        let (label, parts) = match group.windowing {
            Windowing::Assigned(window) => (window.to_string() + &self.zone, Vec::new()),
            Windowing::Attached(start, end) => ("windows".to_owned(), self.pick(&[start, end])),
        };
        Parameters { text: format!("{text} in {label}"), label, parts, uses_time: true }
    }

    fn over(&mut self, over: &Over, definition: &mut Definition) -> Parameters {
        definition.calls = over.aggregates.iter().map(|call| self.call(call)).collect();
        definition.columns.extend(&definition.calls);
        let label = match over.frame {
            Frame::Rows(Some(rows)) => format!("ROWS {rows}"),
            Frame::Range(Some(ms)) => format!("RANGE {ms} ms"),
            Frame::Rows(None) => "ROWS UNBOUNDED".to_owned(),
            Frame::Range(None) => "RANGE UNBOUNDED".to_owned(),
        };
        let text = format!("OVER{} {label} PRECEDING", self.keys("PARTITION BY", &over.keys, definition));
        Parameters { label, parts: Vec::new(), uses_time: !over.by_arrival, text }
    }

    /// It stores its results, so its calls are part of its identity.
    fn sorted_over(&mut self, over: &SortedOver, definition: &mut Definition) -> Parameters {
        let mut calls = Vec::new();
        for (call, span) in &over.calls {
            let call = self.call(call);
            calls.push(self.terms.of(format!("frame {span:?}"), [call]));
        }
        definition.columns.extend(&calls);
        let (keys, order) = (self.keys("PARTITION BY", &over.keys, definition), self.order(&over.order));
        let by = clause("ORDER BY", &self.terms.list(&order, ", "));
        let text = format!("{} OVER{keys}{by}", self.terms.list(&calls, ", "));
        Parameters { label: format!("sorted {:?}", over.limit), parts: [calls, order].concat(), uses_time: false, text }
    }

    fn rank(&mut self, rank: &Rank, definition: &mut Definition) -> Parameters {
        let (label, mut parts) = match &rank.order {
            RankOrder::Columns(order) => (format!("rows {} to {}", rank.range.0, rank.range.1), self.order(order)),
            RankOrder::FirstByTime => ("the first row".to_owned(), Vec::new()),
            RankOrder::LastByTime => ("the last row".to_owned(), Vec::new()),
            RankOrder::FirstByArrival => ("the first row to arrive".to_owned(), Vec::new()),
            RankOrder::LastByArrival => ("the last row to arrive".to_owned(), Vec::new()),
        };
        let (keys, order) = (self.keys("PARTITION BY", &rank.keys, definition), self.terms.list(&parts, ", "));
        parts.extend(rank.window.into_iter().flat_map(|(start, end)| self.pick(&[start, end])));
        definition.columns.extend(rank.with_number.then(|| self.terms.named("number", [], "ROW_NUMBER()".to_owned())));
        let uses_time = rank.window.is_some() || matches!(rank.order, RankOrder::FirstByTime | RankOrder::LastByTime);
        Parameters { text: format!("{label}{keys}{}", clause("ORDER BY", &order)), label, parts, uses_time }
    }

    fn equality(&mut self, left: Id, right: Id, is_null_safe: bool) -> Id {
        let operator = if is_null_safe { " IS NOT DISTINCT FROM " } else { " = " };
        let text = self.terms.list(&[left, right], operator);
        self.terms.named(operator, [left, right], text)
    }

    fn join(&mut self, join: &Join, definition: &mut Definition) -> Parameters {
        let left = definition.columns.clone();
        // A self-join has the same columns on both sides.
        let right: Vec<Id> = self.inputs[1].columns.iter().map(|column| self.terms.of("right", [*column])).collect();
        definition.keys =
            join.keys.iter().map(|(a, b, is_safe)| self.equality(left[*a], right[*b], *is_safe)).collect();
        let mut parts = Vec::from_iter(self.terms.conjuncts(join.condition.as_ref(), &[&left[..], &right].concat()));
        let on = clause("ON", &self.terms.list(definition.keys.iter().chain(&parts), " AND "));
        let kind = match join.kind {
            JoinKind::Regular => String::new(),
            JoinKind::Interval(lower, upper) => format!(" within {lower} to {upper} ms"),
            JoinKind::Temporal => " FOR SYSTEM_TIME".to_owned(),
            JoinKind::Window(a, b) => {
                parts.extend([left[a], right[b]]);
                " of windows".to_owned()
            }
        };
        if !matches!(join.join_type, JoinType::Semi | JoinType::Anti) {
            definition.columns.extend(right);
        }
        let label = format!("{:?} JOIN", join.join_type).to_uppercase() + &kind;
        Parameters { text: format!("{label}{on}"), label, parts, uses_time: join.kind != JoinKind::Regular }
    }

    fn lookup(&mut self, join: &LookupJoin, definition: &mut Definition) -> Parameters {
        let (columns, width) = (&mut definition.columns, self.inputs[0].columns.len());
        for column in join.table.physical() {
            columns.push(self.terms.named(format!("found {:?} {}", column.name, column.ty), [], column.name.clone()));
        }
        definition.keys =
            join.keys.iter().map(|(a, b)| self.equality(columns[*a], columns[width + b], false)).collect();
        let parts = Vec::from_iter(self.terms.conjuncts(join.condition.as_ref(), columns));
        let on = clause("ON", &self.terms.list(definition.keys.iter().chain(&parts), " AND "));
        let label =
            format!("{} JOIN {}", if join.outer { "LEFT" } else { "INNER" }, self.terms.lookup_name(&join.table));
        Parameters { text: format!("{label}{on}"), label, parts, uses_time: false }
    }

    /// Over updating input it stores what it has computed, by the whole row.
    fn worker_calls(&mut self, filter: Option<&Expr>, values: &[Expr], definition: &mut Definition) -> Parameters {
        let input = &self.inputs[0].columns;
        definition.columns = values.iter().map(|value| self.terms.expr(value, input)).collect();
        let mut parts = Vec::from_iter(self.terms.conjuncts(filter, input));
        let text = format!("the calls of workers{}", clause("WHERE", &self.terms.list(&parts, " AND ")));
        parts.extend(definition.columns.iter().chain(input).filter(|_| self.updating[0]));
        Parameters { label: "calls".to_owned(), parts, uses_time: false, text }
    }

    /// Its constants may change, as its code may.
    fn process(&mut self, spec: &Process, definition: &mut Definition) -> Parameters {
        let text = format!("{}{}", spec.function.name, self.keys("PARTITION BY", &spec.keys, definition));
        let outputs = self.node.columns[spec.keys.len()..].iter();
        let outputs = outputs
            .map(|it| self.terms.named(format!("output {} {}", it.name, it.ty), [], format!("the output of {text}")));
        definition.columns = definition.keys.iter().copied().chain(outputs).collect();
        let label = format!("process {} {}", spec.function.name, spec.is_ordered);
        Parameters { label, parts: Vec::new(), uses_time: spec.has_event_time, text }
    }

    fn pattern(&mut self, spec: &Match, definition: &mut Definition) -> Parameters {
        let mut references = Vec::new();
        for (reference, _) in &spec.references {
            let (label, value) = match reference {
                Reference::First(of, column, offset) => (format!("first {of:?} {offset}"), definition.columns[*column]),
                Reference::Last(of, column, offset) => (format!("last {of:?} {offset}"), definition.columns[*column]),
                Reference::Aggregate(of, call) => (format!("all {of:?}"), self.call(call)),
            };
            references.push(self.terms.of(label, [value]));
        }
        let mut variables = Vec::new();
        for variable in &spec.pattern {
            let mut parts = self.terms.conjuncts(variable.define.as_ref(), &references);
            if self.ignores_filters {
                definition.ignored.append(&mut parts);
            }
            let text = format!("{}{}", variable.name, clause("AS", &self.terms.list(&parts, " AND ")));
            let label = format!("variable {:?} {}", variable.times, variable.greedy);
            variables.push(self.terms.named(label, Vec::from_iter(parts), text));
        }
        let keys = self.keys("PARTITION BY", &spec.keys, definition);
        let text = format!("MATCH_RECOGNIZE{keys} PATTERN ({})", self.terms.list(&variables, ", "));
        let measures = spec.measures.iter().map(|measure| self.terms.expr(measure, &references));
        definition.columns = definition.keys.iter().copied().chain(measures).collect();
        let label = format!("match {:?} {:?}", spec.within, spec.skip);
        Parameters { label, parts: [variables, self.order(&spec.order)].concat(), uses_time: !spec.by_arrival, text }
    }
}

/// One of the [`Definition::columns`] of the stage with this state.
pub(super) fn result(terms: &mut Terms, state: Id, column: Id) -> Id {
    terms.of("result", [state, column])
}

fn clause(keyword: &str, body: &str) -> String {
    if body.is_empty() { String::new() } else { format!(" {keyword} {body}") }
}
