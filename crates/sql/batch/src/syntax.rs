//! Rewrites recursive queries and calls of graph functions into syntax that DataFusion plans.
//!
//! | Written | Planned |
//! |---|---|
//! | `RECURSIVE t AS (first UNION ALL step)` | `t AS (FROM (WITH t AS (FROM (first) $work) step) $recursion)` |
//! | `TABLE(f((query), DESCRIPTOR(a, b), ...))` | `$graph f((SELECT a, b FROM (query)), ...) AS f` |

use crate::refuse;
use datafusion::sql::sqlparser::ast::{
    Cte, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, ObjectName, Query, SelectItem, SetExpr,
    SetOperator, SetQuantifier, TableAlias, TableFactor, TableFunctionArgs, Visit, Visitor, VisitorMut, With,
};
use datafusion::sql::sqlparser::dialect::GenericDialect;
use datafusion::sql::sqlparser::parser::Parser;
use keystead_graph::job::Algorithm;
use keystead_stream::{Error, Result};
use std::ops::ControlFlow;

/// Each of these starts a name that continues with that of the query or function.
pub(crate) const WORK: &str = "$work ";
pub(crate) const ALL: &str = "$recursion all ";
pub(crate) const DISTINCT: &str = "$recursion distinct ";
pub(crate) const GRAPH: &str = "$graph ";

pub fn is_graph_function(name: &str) -> bool {
    Algorithm::named(name).is_some()
}

/// Rewrites a query. Returns whether it has a stage.
pub fn mark(query: &mut Query) -> Result<bool> {
    let mut marks = Marks { has_stage: false };
    crate::visit::visit(query, &mut marks).map(|()| marks.has_stage)
}

struct Marks {
    has_stage: bool,
}

impl Marks {
    fn note(&mut self, marked: Result<bool>) -> ControlFlow<Error> {
        marked.map(|is_stage| self.has_stage |= is_stage).map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }
}

impl VisitorMut for Marks {
    type Break = Error;

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        self.note(query.with.as_mut().filter(|with| with.recursive).map_or(Ok(false), mark_with))
    }

    fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<Error> {
        self.note(mark_call(factor))
    }
}

fn place(name: &Ident) -> String {
    format!("line {}, column {}", name.span.start.line, name.span.start.column)
}

fn parse(text: &str) -> Result<Box<Query>> {
    let parsed = Parser::new(&GenericDialect).try_with_sql(text).and_then(|mut parser| parser.parse_query());
    parsed.map_err(|error| refuse(error.to_string(), ""))
}

fn alias_of(name: Ident) -> TableAlias {
    TableAlias { explicit: true, name, columns: Vec::new(), at: None }
}

/// `SELECT columns FROM (inner) AS alias`. Without columns it selects all.
fn select(columns: Vec<Expr>, inner: Box<Query>, alias: String) -> Result<Box<Query>> {
    let mut query = parse("SELECT * FROM t")?;
    if let SetExpr::Select(select) = &mut *query.body {
        let alias = Some(alias_of(Ident::with_quote('`', alias)));
        select.from[0].relation = TableFactor::Derived { lateral: false, subquery: inner, alias, sample: None };
        if !columns.is_empty() {
            select.projection = columns.into_iter().map(SelectItem::UnnamedExpr).collect();
        }
    }
    Ok(query)
}

fn query_of(body: &SetExpr, with: Option<With>) -> Result<Box<Query>> {
    Ok(Box::new(Query { with, body: Box::new(body.clone()), ..*parse("SELECT 1")? }))
}

fn mark_with(with: &mut With) -> Result<bool> {
    with.recursive = false;
    let (outer, mut has_stage) = (With { cte_tables: Vec::new(), ..with.clone() }, false);
    for at in 0..with.cte_tables.len() {
        let (own, later) = (&with.cte_tables[at], &with.cte_tables[at + 1..]);
        // Without this check the name would be that of a table.
        if let Some(name) = later.iter().map(|cte| &cte.alias.name).find(|name| reads(&own.query, name)) {
            let cause = format!("`{}` is read before WITH defines it", name.value);
            return Err(refuse(cause, "define it first; queries cannot read each other").at(place(&own.alias.name)));
        } else if reads(&own.query, &own.alias.name) {
            let marked = mark_recursion(own, outer.clone()).map_err(|error| error.at(place(&own.alias.name)))?;
            (with.cte_tables[at].query, has_stage) = (marked, true);
        }
    }
    Ok(has_stage)
}

fn mark_recursion(cte: &Cte, with: With) -> Result<Box<Query>> {
    let (name, mut query) = (&cte.alias.name, &*cte.query);
    while let (SetExpr::Query(inner), None) = (&*query.body, &query.with)
        && !has_clauses(query)
    {
        query = inner;
    }
    let misshapen = || {
        let cause = format!("the recursive query `{}` does not have the form `first UNION [ALL] step`", name.value);
        refuse(cause, "read it only behind the last UNION")
    };
    let SetExpr::SetOperation { op: SetOperator::Union, set_quantifier, left, right } = &*query.body else {
        return Err(misshapen());
    };
    let mark = match set_quantifier {
        SetQuantifier::All => ALL,
        SetQuantifier::None | SetQuantifier::Distinct => DISTINCT,
        _ => return Err(misshapen()),
    };
    if reads(&*query_of(left, query.with.clone())?, name) {
        return Err(misshapen());
    } else if has_clauses(query) {
        let cause = format!("the recursive query `{}` cannot have ORDER BY or LIMIT", name.value);
        return Err(refuse(cause, "put them into the query that reads it"));
    }
    let work = Cte { query: select(Vec::new(), query_of(left, None)?, [WORK, &name.value].concat())?, ..cte.clone() };
    let step = query_of(right, Some(With { cte_tables: vec![work], ..with }))?;
    Ok(Box::new(Query { with: query.with.clone(), ..*select(Vec::new(), step, [mark, &name.value].concat())? }))
}

fn has_clauses(query: &Query) -> bool {
    query.order_by.is_some() || query.limit_clause.is_some() || query.fetch.is_some() || !query.locks.is_empty()
}

/// Whether a query reads a name that it does not define itself.
fn reads(query: &Query, name: &Ident) -> bool {
    struct Search<'a> {
        name: &'a str,
        /// For each query that is being walked: how many of its `WITH` queries come before the name is hidden.
        visible: Vec<Option<usize>>,
    }
    impl Visitor for Search<'_> {
        type Break = ();

        fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
            let mut defined = query.with.iter().flat_map(|with| &with.cte_tables);
            self.visible.push(defined.position(|cte| cte.alias.name.value == self.name).map(|at| at + 1));
            ControlFlow::Continue(())
        }

        fn post_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
            self.visible.pop();
            if let Some(Some(left)) = self.visible.last_mut() {
                *left = left.saturating_sub(1);
            }
            ControlFlow::Continue(())
        }

        fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
            let is_named = matches!(factor, TableFactor::Table { name, args: None, .. }
                if only_part(name).is_some_and(|name| name.value == self.name));
            if is_named && !self.visible.contains(&Some(0)) {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        }
    }
    query.visit(&mut Search { name: &name.value, visible: Vec::new() }).is_break()
}

pub(crate) fn only_part(name: &ObjectName) -> Option<&Ident> {
    if let [only] = &name.0[..] { only.as_ident() } else { None }
}

pub(crate) fn positional(argument: &FunctionArg) -> Option<&Expr> {
    if let FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) = argument { Some(value) } else { None }
}

fn call_of(expr: &Expr) -> Option<(&Ident, &[FunctionArg])> {
    let Expr::Function(function) = expr else { return None };
    let FunctionArguments::List(list) = &function.args else { return None };
    Some((only_part(&function.name)?, &list.args))
}

fn mark_call(factor: &mut TableFactor) -> Result<bool> {
    let (call, alias) = match &*factor {
        TableFactor::TableFunction { expr, alias } => (call_of(expr), alias),
        TableFactor::Table { name, args: Some(list), alias, with_ordinality: false, sample: None, .. } => {
            (only_part(name).zip(Some(&list.args[..])), alias)
        }
        _ => return Ok(false),
    };
    // With other arguments it is an app's function.
    let Some((name, [first, rest @ ..])) = call.filter(|(name, _)| is_graph_function(&name.value)) else {
        return Ok(false);
    };
    let Some(Expr::Subquery(edges)) = positional(first) else { return Ok(false) };
    let descriptor = rest.first().and_then(positional).and_then(call_of);
    let (edges, options) = match descriptor.filter(|(name, _)| name.value.eq_ignore_ascii_case("DESCRIPTOR")) {
        Some((_, columns)) => {
            let columns = columns.iter().map(|column| positional(column).cloned()).collect::<Option<_>>();
            let columns = columns.ok_or_else(|| refuse("DESCRIPTOR takes columns", "").at(place(name)))?;
            (select(columns, edges.clone(), "$edges".to_owned())?, &rest[1..])
        }
        None => (edges.clone(), rest),
    };
    let edges = FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Subquery(edges)));
    *factor = TableFactor::Table {
        name: vec![Ident { value: [GRAPH, &name.value].concat(), ..name.clone() }].into(),
        alias: Some(alias.clone().unwrap_or_else(|| alias_of(name.clone()))),
        args: Some(TableFunctionArgs { args: [&[edges], options].concat(), settings: None }),
        with_hints: Vec::new(),
        version: None,
        with_ordinality: false,
        partitions: Vec::new(),
        json_path: None,
        sample: None,
        index_hints: Vec::new(),
    };
    Ok(true)
}
