//! Rewrites a syntax tree into what DataFusion reads as Flink would, and refuses what DataFusion would ignore.

mod forms;

use super::environment::Environment;
use super::named_windows::NamedWindows;
use super::rows::RowComparisons;
use super::workers::lateral;
use super::{Parameter, scopes};
use crate::expr::rewrite;
use crate::expr::rewrite::postgres::Idioms;
use datafusion::sql::sqlparser::ast::{
    self, Expr, FunctionArguments, GroupByExpr, Ident, JoinConstraint, JoinOperator, LimitClause, NamedWindowExpr,
    ObjectName, SelectItem, SetExpr, TableFactor, TableWithJoins, VisitMut, VisitorMut, WindowFrameBound, WindowSpec,
    WindowType,
};
use keystead_sql_batch::visit::visit;
use keystead_sql_syntax::{Name, calls, invalid, refuse};
use keystead_sql_types::data::{SqlType, Value};
use keystead_stream::{Error, Result};
use std::collections::BTreeSet;
use std::ops::ControlFlow;

/// Without `parameters`, placeholders remain. Returns whether the tree has a join with `USING` or `NATURAL`.
pub(super) fn normalize<T: VisitMut>(
    tree: &mut T,
    environment: &Environment,
    parameters: Option<&[Parameter]>,
) -> Result<bool> {
    scopes::name_subqueries(tree)?;
    let mut normalizer = Normalizer {
        environment,
        parameters,
        relations: BTreeSet::new(),
        rows: RowComparisons::default(),
        idioms: Idioms { parameters },
        windows: NamedWindows::default(),
        has_using: false,
    };
    visit(tree, &mut normalizer)?;
    rewrite::rewrite(tree).map(|()| normalizer.has_using)
}

/// `name`, or `name0`, `name1`, ... if that is taken.
pub(super) fn distinct_name(name: &str, taken: &mut BTreeSet<String>) -> String {
    // Starting near the number of names keeps many repeats of one name linear.
    let numbered = (0..8).chain(taken.len()..).map(|number| format!("{name}{number}"));
    let free = std::iter::once(name.to_owned()).chain(numbered).find(|name| !taken.contains(name)).unwrap_or_default();
    taken.insert(free.clone());
    free
}

/// The name of a function that is not qualified, in upper case.
pub(super) fn upper_name(name: &ObjectName) -> String {
    match name.0.as_slice() {
        [only] => only.as_ident().map(|ident| ident.value.to_uppercase()).unwrap_or_default(),
        _ => String::new(),
    }
}

struct Normalizer<'a> {
    environment: &'a Environment,
    parameters: Option<&'a [Parameter]>,
    /// The names and aliases of the tables so far.
    relations: BTreeSet<String>,
    rows: RowComparisons,
    idioms: Idioms<'a>,
    windows: NamedWindows,
    has_using: bool,
}

pub(super) fn flow(result: Result<()>) -> ControlFlow<Error> {
    result.map_or_else(ControlFlow::Break, ControlFlow::Continue)
}

fn unsupported(what: &str, remedy: &str) -> Result<()> {
    Err(refuse(format!("{what} is not supported"), remedy))
}

impl VisitorMut for Normalizer<'_> {
    type Break = Error;

    fn pre_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<Error> {
        self.windows.pre_visit_query(query)?;
        flow(self.query(query))
    }

    fn post_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<Error> {
        self.windows.post_visit_query(query)
    }

    fn pre_visit_select(&mut self, select: &mut ast::Select) -> ControlFlow<Error> {
        self.windows.pre_visit_select(select)
    }

    fn post_visit_select(&mut self, select: &mut ast::Select) -> ControlFlow<Error> {
        flow(self.select(select))
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<Error> {
        flow(self.factor(factor))
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        self.windows.pre_visit_expr(expr)?;
        if self.environment.functions.zone().is_some() {
            flow(rewrite::zones::rewrite(expr))?;
        }
        flow(self.idioms.rewrite(expr))
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        flow(forms::rewrite(expr, self.environment))?;
        flow(self.expr(expr).and_then(|()| self.rows.expand(expr)))
    }
}

impl Normalizer<'_> {
    fn query(&self, query: &mut ast::Query) -> Result<()> {
        // A transaction checks all that it has read, so plain locks add nothing.
        if std::mem::take(&mut query.locks).iter().any(|lock| lock.nonblock.is_some()) {
            return unsupported("NOWAIT or SKIP LOCKED", "leave it out, and repeat a transaction that conflicts");
        }
        if query.for_clause.is_some() {
            return unsupported("FOR at the end of a query", "FOR SYSTEM_TIME AS OF goes before the table's alias");
        }
        if let Some(fetch) = query.fetch.take() {
            let no_limit = LimitClause::LimitOffset { limit: None, offset: None, limit_by: Vec::new() };
            match query.limit_clause.get_or_insert(no_limit) {
                LimitClause::LimitOffset { limit: limit @ None, .. } if !fetch.percent && !fetch.with_ties => {
                    *limit = Some(fetch.quantity.unwrap_or_else(|| Expr::value(ast::Value::Number("1".into(), false))));
                }
                _ => return unsupported("FETCH with LIMIT, PERCENT or WITH TIES", "use LIMIT"),
            }
        }
        if let Some(LimitClause::LimitOffset { limit, offset, .. }) = &mut query.limit_clause {
            limit
                .iter_mut()
                .chain(offset.iter_mut().map(|offset| &mut offset.value))
                .try_for_each(|count| self.idioms.count(count))?;
        }
        let mut bodies = vec![&*query.body];
        while let Some(body) = bodies.pop() {
            match body {
                SetExpr::SetOperation { left, right, .. } => bodies.extend([&**left, &**right]),
                SetExpr::Select(_) | SetExpr::Query(_) | SetExpr::Values(_) => {}
                _ => {
                    return Err(refuse(
                        "expected SELECT or VALUES",
                        "to write rows, put WITH into the statement's query or subquery",
                    ));
                }
            }
        }
        Ok(())
    }

    fn select(&mut self, select: &mut ast::Select) -> Result<()> {
        if select.into.is_some() {
            return unsupported("INTO in a SELECT", "use INSERT INTO");
        }
        select.from.iter_mut().for_each(|from| self.joins(from));
        for window in &mut select.named_window {
            if let NamedWindowExpr::WindowSpec(spec) = &mut window.1 {
                frame_in_microseconds(spec)?;
            }
        }
        if let GroupByExpr::Expressions(keys, _) = &mut select.group_by
            && self.environment.is_streaming
        {
            *keys = std::mem::take(keys).into_iter().flat_map(group_window_keys).collect();
        }
        if let GroupByExpr::Expressions(keys, _) = &mut select.group_by {
            keys.iter_mut().try_for_each(|key| forms::list_sets(key, &mut self.rows, self.environment))?;
        }
        self.name_columns(&mut select.projection);
        match &mut select.distinct {
            Some(ast::Distinct::On(keys)) => {
                keys.iter_mut().try_for_each(|key| resolve_position(key, &select.projection))
            }
            _ => Ok(()),
        }
    }

    fn joins(&mut self, from: &mut TableWithJoins) {
        let mut merges = false;
        for operator in from.joins.iter_mut().map(|join| &mut join.join_operator) {
            let has_using =
                matches!(constraint_mut(operator), Some(JoinConstraint::Using(_) | JoinConstraint::Natural));
            merges |= has_using && merges_keys(operator);
            self.has_using |= has_using;
        }
        // The key is computed from both sides, so each needs a name.
        for factor in scopes::factors(std::slice::from_mut(from)).into_iter().filter(|_| merges) {
            if let TableFactor::Derived { alias: alias @ None, .. } = factor {
                let name = Ident::with_quote('`', distinct_name("$side", &mut self.relations));
                *alias = Some(ast::TableAlias { explicit: true, name, columns: Vec::new(), at: None });
            }
        }
    }

    /// Gives the select list Flink's names: `EXPR$n` for an expression, and a number for a repeated name.
    fn name_columns(&self, items: &mut [SelectItem]) {
        let mut taken = BTreeSet::new();
        for (index, item) in items.iter_mut().enumerate() {
            match item {
                SelectItem::ExprWithAlias { alias, .. } => alias.value = distinct_name(&alias.value, &mut taken),
                SelectItem::UnnamedExpr(expr) => {
                    let (name, is_column) = match &*expr {
                        Expr::Identifier(name) => (name.value.clone(), true),
                        Expr::CompoundIdentifier(parts) => match parts.as_slice() {
                            [.., table, name] => (name.value.clone(), self.relations.contains(&table.value)),
                            _ => continue,
                        },
                        _ => (format!("EXPR${index}"), false),
                    };
                    let alias = distinct_name(&name, &mut taken);
                    if !is_column || alias != name {
                        let expr = std::mem::replace(expr, Expr::value(ast::Value::Null));
                        *item = SelectItem::ExprWithAlias { expr, alias: Ident::with_quote('`', alias) };
                    }
                }
                _ => {}
            }
        }
    }

    fn factor(&mut self, factor: &mut TableFactor) -> Result<()> {
        lateral::rewrite(factor, self.environment)?;
        if let TableFactor::UNNEST { array_exprs, with_ordinality, .. } = factor
            && std::mem::take(with_ordinality)
        {
            *array_exprs = array_exprs.drain(..).map(|it| calls::call(lateral::ORDINALITY, [it])).collect();
        }
        let (alias, streaming_only) = match factor {
            TableFactor::Table { sample: Some(_), .. } | TableFactor::Derived { sample: Some(_), .. } => {
                return unsupported("TABLESAMPLE", "filter with RAND()");
            }
            TableFactor::Table { name, alias, version, with_hints, partitions, with_ordinality, .. } => {
                if !with_hints.is_empty() || !partitions.is_empty() || *with_ordinality {
                    return unsupported("WITH or PARTITION behind a table's name", "use WHERE, or an OPTIONS hint");
                }
                self.relations.extend(name.0.last().and_then(|part| part.as_ident()).map(|name| name.value.clone()));
                (alias, version.as_ref().map(|_| "SYSTEM_TIME"))
            }
            TableFactor::TableFunction { alias, .. } => (alias, Some("TABLE")),
            TableFactor::MatchRecognize { alias, .. } => (alias, Some("MATCH_RECOGNIZE")),
            TableFactor::Derived { alias, .. } | TableFactor::UNNEST { alias, .. } => (alias, None),
            TableFactor::NestedJoin { table_with_joins, alias } => {
                self.joins(table_with_joins);
                (alias, None)
            }
            TableFactor::Function { .. } => {
                return unsupported("LATERAL in this form", "use UNNEST(x) or LATERAL TABLE(f(x))");
            }
            _ => return unsupported("FROM with this kind of table", "use a table, a subquery or a window function"),
        };
        self.relations.extend(alias.iter().map(|alias| alias.name.value.clone()));
        match streaming_only {
            Some(word) if !self.environment.is_streaming => {
                Err(refuse(format!("{word} needs a streaming query"), "read a table that has a connector"))
            }
            _ => Ok(()),
        }
    }

    fn expr(&self, expr: &mut Expr) -> Result<()> {
        match expr {
            Expr::Value(ast::ValueWithSpan { value: ast::Value::Placeholder(name), span }) => {
                let Some(parameters) = self.parameters else { return Ok(()) };
                let index = name.strip_prefix('$').and_then(|number| number.parse::<usize>().ok()?.checked_sub(1));
                let (value, ty) = index.and_then(|index| parameters.get(index)).ok_or_else(|| {
                    let cause = format!("the parameter {name} has no value; {} were given", parameters.len());
                    invalid(cause).at(Name::new("", span.start).location())
                })?;
                *expr = rewrite::literal(value, ty);
            }
            Expr::Function(function) => {
                if let Some(WindowType::WindowSpec(spec)) = &mut function.over {
                    frame_in_microseconds(spec)?;
                }
                if function.parameters != FunctionArguments::None {
                    return Err(invalid(format!("`{}` has two lists of arguments", function.name)));
                }
                if ["TUMBLE_PROCTIME", "HOP_PROCTIME", "SESSION_PROCTIME"]
                    .contains(&upper_name(&function.name).as_str())
                    && let FunctionArguments::List(arguments) = &mut function.args
                {
                    function.name = ObjectName::from(vec![Ident::new("PROCTIME")]);
                    arguments.args.clear();
                }
            }
            _ => {}
        }
        Ok(())
    }
}

/// Whether a row may lack its left side, so that a key of `USING` has to come from either.
pub(super) fn merges_keys(operator: &JoinOperator) -> bool {
    matches!(operator, JoinOperator::FullOuter(_) | JoinOperator::Right(_) | JoinOperator::RightOuter(_))
}

/// The condition of a join that DataFusion plans.
pub(super) fn constraint_mut(operator: &mut JoinOperator) -> Option<&mut JoinConstraint> {
    use JoinOperator::{
        FullOuter, Inner, Join, Left, LeftAnti, LeftOuter, LeftSemi, Right, RightAnti, RightOuter, RightSemi,
    };
    match operator {
        Join(on) | Inner(on) | Left(on) | LeftOuter(on) | Right(on) | RightOuter(on) | FullOuter(on) | LeftSemi(on)
        | RightSemi(on) | LeftAnti(on) | RightAnti(on) => Some(on),
        _ => None,
    }
}

/// DataFusion takes a position in `DISTINCT ON` for a constant.
fn resolve_position(key: &mut Expr, items: &[SelectItem]) -> Result<()> {
    let Expr::Value(ast::ValueWithSpan { value: ast::Value::Number(number, _), .. }) = &*key else { return Ok(()) };
    let Ok(position) = number.parse::<usize>() else { return Ok(()) };
    let mut values = items.iter().map_while(|item| match item {
        SelectItem::UnnamedExpr(column) => Some(column.clone()),
        SelectItem::ExprWithAlias { alias, .. } => Some(Expr::Identifier(alias.clone())),
        _ => None,
    });
    *key = position.checked_sub(1).and_then(|at| values.nth(at)).ok_or_else(|| {
        refuse(format!("the position {position} in DISTINCT ON is not that of a listed column"), "name the column")
    })?;
    Ok(())
}

/// `GROUP BY TUMBLE(...)` groups by all that the select list can ask of the window.
fn group_window_keys(key: Expr) -> Vec<Expr> {
    let function = match &key {
        Expr::Function(function) => function,
        // Parentheses around keys mean nothing, and `()` is no key.
        Expr::Tuple(keys) => return keys.iter().cloned().flat_map(group_window_keys).collect(),
        _ => return vec![key],
    };
    let name = upper_name(&function.name);
    if !["TUMBLE", "HOP", "SESSION"].contains(&name.as_str()) {
        return vec![key];
    }
    let property = |property| {
        let name = ObjectName::from(vec![Ident::new(format!("{name}_{property}"))]);
        Expr::Function(ast::Function { name, ..function.clone() })
    };
    ["START", "END", "ROWTIME"].map(property).into()
}

/// DataFusion reads only the first field of an interval in a frame, such as `'1:30' HOUR TO MINUTE`.
fn frame_in_microseconds(spec: &mut WindowSpec) -> Result<()> {
    let Some(frame) = &mut spec.window_frame else { return Ok(()) };
    for bound in std::iter::once(&mut frame.start_bound).chain(&mut frame.end_bound) {
        if let WindowFrameBound::Preceding(Some(offset)) | WindowFrameBound::Following(Some(offset)) = bound
            && let Some((Value::Int(micros), SqlType::IntervalDay)) = rewrite::interval(offset)?
        {
            const DAY: i64 = 86_400_000_000;
            let text = format!("{} days {} microseconds", micros / DAY, micros % DAY);
            **offset = Expr::Interval(ast::Interval {
                value: Box::new(Expr::value(ast::Value::SingleQuotedString(text))),
                leading_field: None,
                leading_precision: None,
                last_field: None,
                fractional_seconds_precision: None,
            });
        }
    }
    Ok(())
}
