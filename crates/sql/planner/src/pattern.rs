//! Plans `MATCH_RECOGNIZE`.
//!
//! Each value that a condition or measure takes from the matched rows is replaced by a column of a made-up table,
//! the references. DataFusion then plans the rest of the expression over that table.

use super::environment::placeholder;
use super::errors::explain_error;
use super::extension::{Kind, Pattern, Relation};
use super::lower::aggregate_call;
use super::normalize::upper_name;
use super::relations::{Scope, milliseconds};
use super::source::nullable_schema;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::logical_expr::{self as df, LogicalPlan};
use datafusion::sql::sqlparser::ast::{
    self, AfterMatchSkip, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, MatchRecognizePattern,
    MatchRecognizeSymbol, ObjectName, RepetitionQuantifier, RowsPerMatch, TableFactor, VisitorMut,
};
use keystead_sql_batch::visit::{visit, visit_expressions};
use keystead_sql_streaming::plan::{Match, Reference, Skip, SortKey, Variable};
use keystead_sql_syntax::{Name, WITHIN, invalid, refuse, unknown};
use keystead_sql_types::data::{Column, SqlType, Value, arrow, instants};
use keystead_sql_types::expr::Expr;
use keystead_stream::{Error, Result};
use std::ops::ControlFlow;

pub(super) fn plan(scope: &mut Scope<'_>, factor: TableFactor) -> Result<LogicalPlan> {
    let TableFactor::MatchRecognize {
        table,
        partition_by,
        order_by,
        measures,
        rows_per_match,
        after_match_skip,
        pattern,
        symbols,
        ..
    } = factor
    else {
        return Err(invalid("expected MATCH_RECOGNIZE"));
    };
    if matches!(rows_per_match, Some(RowsPerMatch::AllRows(_))) {
        return Err(refuse("ALL ROWS PER MATCH is not supported", "use ONE ROW PER MATCH"));
    }
    let input = scope.environment.analyze(scope.context.plan(*table).map_err(explain_error)?)?;
    let schema = input.schema().as_ref().clone();
    let input_columns = arrow::columns(schema.as_arrow())?;
    let keys: Vec<usize> =
        partition_by.into_iter().map(|key| scope.column(key, &schema, "PARTITION BY")).collect::<Result<_>>()?;
    let (time, order) = ordering(scope, order_by, &schema)?;
    let mut variables = Vec::new();
    flatten(pattern, &mut variables)?;

    let names = variables.iter().map(|variable| variable.name.clone()).collect();
    let types = input_columns.iter().map(|column| column.ty.clone()).collect();
    let mut references = References { scope, schema, types, names, time, computed: Vec::new(), found: Vec::new() };
    let mut within = None;
    for definition in symbols {
        if definition.symbol.value == WITHIN {
            let interval = milliseconds(&references.scope.constant(definition.definition, "WITHIN")?, "WITHIN")?;
            within = Some(
                Some(interval).filter(|ms| *ms > 0).ok_or_else(|| invalid("WITHIN needs an interval above zero"))?,
            );
            continue;
        }
        let variable = &mut variables[references.variable(&definition.symbol)?];
        let (condition, ty, _) = references.expression(definition.definition)?;
        if ty != SqlType::Boolean || variable.define.replace(condition).is_some() {
            let cause = format!("`{}` needs one definition, and that must be a condition", variable.name);
            return Err(invalid(cause).at(Name::from(&definition.symbol).location()));
        }
    }
    let mut columns: Vec<Column> =
        keys.iter().map(|key| Column::new(&input_columns[*key].name, input_columns[*key].ty.clone())).collect();
    let (mut values, mut rowtime) = (Vec::new(), Vec::new());
    let mut marks = Vec::from_iter(keys.iter().flat_map(|key| instants::marks(input.schema().field(*key).data_type())));
    for measure in measures {
        if matches!(&measure.expr, ast::Expr::Function(call) if upper_name(&call.name) == "MATCH_ROWTIME") {
            rowtime.push(values.len());
        }
        let (value, ty, marked) = references.expression(measure.expr)?;
        marks.extend(instants::marks(&marked));
        values.push(value);
        columns.push(Column::new(measure.alias.value, ty));
    }
    let skip = match &after_match_skip {
        None | Some(AfterMatchSkip::ToNextRow) => Skip::ToNextRow,
        Some(AfterMatchSkip::PastLastRow) => Skip::PastLastRow,
        Some(AfterMatchSkip::ToFirst(name)) => Skip::ToFirst(references.variable(name)?),
        Some(AfterMatchSkip::ToLast(name)) => Skip::ToLast(references.variable(name)?),
    };
    let References { computed, found, .. } = references;
    let references = found.into_iter().map(|(reference, ty, _)| (reference, ty)).collect();
    let spec = Match { keys, by_arrival: false, order, pattern: variables, within, skip, references, measures: values };
    Relation::plan(Kind::Match(Pattern { computed, time, spec, rowtime, marks }), Some(input), None, &columns)
        .map_err(explain_error)
}

/// The time column, and the order of rows with equal times.
fn ordering(
    scope: &mut Scope<'_>,
    order_by: Vec<ast::OrderByExpr>,
    schema: &DFSchema,
) -> Result<(usize, Vec<SortKey>)> {
    let key = |key: ast::OrderByExpr| {
        let descending = key.options.sort == Some(ast::OrderBySort::Desc);
        let nulls_first = key.options.nulls_first.unwrap_or(!descending);
        Ok(SortKey { column: scope.column(key.expr, schema, "ORDER BY")?, descending, nulls_first })
    };
    match order_by.into_iter().map(key).collect::<Result<Vec<_>>>()?.split_first() {
        Some((time, rest)) if !time.descending => Ok((time.column, rest.to_vec())),
        _ => Err(invalid("MATCH_RECOGNIZE needs an ORDER BY that starts with a time attribute, ascending")),
    }
}

fn flatten(pattern: MatchRecognizePattern, variables: &mut Vec<Variable>) -> Result<()> {
    use MatchRecognizePattern::{Concat, Group, Repetition, Symbol};
    let (repeated, quantifier, greedy) = match pattern {
        Concat(parts) => return parts.into_iter().try_for_each(|part| flatten(part, variables)),
        Group(inner) => return flatten(*inner, variables),
        // sqlparser reads the `?` of a reluctant quantifier as a second quantifier.
        Repetition(outer, quantifier) => match (*outer, quantifier) {
            (Repetition(inner, quantifier), RepetitionQuantifier::AtMostOne) => (*inner, quantifier, false),
            (inner, quantifier) => (inner, quantifier, true),
        },
        single => (single, RepetitionQuantifier::Exactly(1), true),
    };
    let Symbol(MatchRecognizeSymbol::Named(name)) = repeated else {
        let cause = "PATTERN does not support alternatives, repeated groups, PERMUTE, exclusions or anchors";
        return Err(refuse(cause, "write a sequence of variables, each with its own quantifier"));
    };
    let times = match quantifier {
        RepetitionQuantifier::ZeroOrMore => (0, None),
        RepetitionQuantifier::OneOrMore => (1, None),
        RepetitionQuantifier::AtMostOne => (0, Some(1)),
        RepetitionQuantifier::Exactly(count) => (count, Some(count)),
        RepetitionQuantifier::AtLeast(least) => (least, None),
        RepetitionQuantifier::AtMost(most) => (0, Some(most)),
        RepetitionQuantifier::Range(least, most) => (least, Some(most)),
    };
    let problem = if times.1.is_some_and(|most| most < times.0.max(1)) {
        "has a quantifier that no number of rows satisfies"
    } else if variables.iter().any(|variable| variable.name == name.value) {
        "is in the pattern twice"
    } else if variables.len() == 64 {
        "is beyond the limit of 64 variables"
    } else {
        variables.push(Variable { name: name.value, times, greedy, define: None });
        return Ok(());
    };
    Err(invalid(format!("the variable `{}` {problem}", name.value)).at(Name::from(&name).location()))
}

/// A value of the matched rows, its type, and that type with its instants.
type Found = (Reference, SqlType, DataType);

struct References<'a, 's> {
    scope: &'a mut Scope<'s>,
    schema: DFSchema,
    /// The types of the input's columns and of `computed`.
    types: Vec<SqlType>,
    names: Vec<String>,
    time: usize,
    computed: Vec<Expr>,
    found: Vec<Found>,
}

impl VisitorMut for References<'_, '_> {
    type Break = Error;

    fn pre_visit_query(&mut self, _query: &mut ast::Query) -> ControlFlow<Error> {
        ControlFlow::Break(invalid("MATCH_RECOGNIZE cannot have a subquery in MEASURES or DEFINE"))
    }

    fn pre_visit_expr(&mut self, expr: &mut ast::Expr) -> ControlFlow<Error> {
        match self.reference(expr) {
            Ok(Some(reference)) => {
                let index = self
                    .found
                    .iter()
                    .position(|known| (&known.0, &known.1) == (&reference.0, &reference.1))
                    .unwrap_or_else(|| {
                        self.found.push(reference);
                        self.found.len() - 1
                    });
                *expr = ast::Expr::Identifier(Ident::with_quote('`', format!("${index}")));
                ControlFlow::Continue(())
            }
            Ok(None) => ControlFlow::Continue(()),
            Err(error) => ControlFlow::Break(error),
        }
    }
}

impl References<'_, '_> {
    fn variable(&self, name: &Ident) -> Result<usize> {
        self.names.iter().position(|known| *known == name.value).ok_or_else(|| {
            unknown("pattern variable", &name.value, self.names.iter().map(String::as_str))
                .at(Name::from(name).location())
        })
    }

    /// Plans a condition or measure over the references.
    fn expression(&mut self, mut expr: ast::Expr) -> Result<(Expr, SqlType, DataType)> {
        visit(&mut expr, self)?;
        let types: Vec<SqlType> = self.found.iter().map(|(_, ty, _)| ty.clone()).collect();
        let columns: Vec<Column> =
            types.iter().enumerate().map(|(index, ty)| Column::new(format!("${index}"), ty.clone())).collect();
        let marked = Vec::from_iter(self.found.iter().map(|(_, ty, marked)| instants::like(&ty.to_arrow(), marked)));
        let schema = DFSchema::try_from(nullable_schema(&columns, &marked)).map_err(explain_error)?;
        let (expr, marked) = self.scope.typed(expr, &schema)?;
        let ty = expr.ty(&types);
        Ok((expr, ty, marked))
    }

    /// What `expr` takes from the matched rows, if it is a column, a navigation or an aggregate.
    fn reference(&mut self, expr: &mut ast::Expr) -> Result<Option<Found>> {
        let call = match expr {
            ast::Expr::Identifier(_) | ast::Expr::CompoundIdentifier(_) => {
                return self.navigation(Reference::Last, expr.clone(), 0).map(Some);
            }
            ast::Expr::Function(call) => call,
            _ => return Ok(None),
        };
        let name = upper_name(&call.name);
        match name.as_str() {
            "FIRST" | "LAST" => {
                let (value, offset) = match arguments(call).as_slice() {
                    [value] => (value.clone(), Some(0)),
                    [value, offset] => match self.scope.constant(offset.clone(), &name)? {
                        (Value::Int(offset), ty) if ty.is_integer() => (value.clone(), usize::try_from(offset).ok()),
                        _ => (value.clone(), None),
                    },
                    _ => return Err(invalid(format!("{name} takes a value and, optionally, an offset"))),
                };
                let offset = offset.ok_or_else(|| invalid(format!("{name} needs an offset of 0 or more")))?;
                self.navigation(if name == "FIRST" { Reference::First } else { Reference::Last }, value, offset)
                    .map(Some)
            }
            "MATCH_ROWTIME" => {
                let marked = self.schema.field(self.time).data_type().clone();
                Ok(Some((Reference::Last(None, self.time, 0), self.types[self.time].clone(), marked)))
            }
            "MATCH_PROCTIME" => {
                call.name = ObjectName::from(vec![Ident::new("PROCTIME")]);
                Ok(None)
            }
            "PREV" | "NEXT" | "CLASSIFIER" | "MATCH_NUMBER" => {
                Err(refuse(format!("{name} is not supported"), "use FIRST or LAST, with an offset if needed"))
            }
            _ if self.scope.environment.state.aggregate_functions().contains_key(&name.to_lowercase()) => {
                self.aggregate(call.clone()).map(Some)
            }
            _ => Ok(None),
        }
    }

    fn navigation(
        &mut self,
        reference: fn(Option<usize>, usize, usize) -> Reference,
        mut value: ast::Expr,
        offset: usize,
    ) -> Result<Found> {
        let variable = self.strip_variable(&mut value, None)?;
        let (value, marked) = self.scope.typed(value, &self.schema)?;
        let column = self.column(value);
        Ok((reference(variable, column, offset), self.types[column].clone(), marked))
    }

    fn aggregate(&mut self, mut call: ast::Function) -> Result<Found> {
        let mut variable = None;
        if let FunctionArguments::List(list) = &mut call.args
            && let [FunctionArg::Unnamed(argument)] = list.args.as_mut_slice()
            && let FunctionArgExpr::QualifiedWildcard(name) = &*argument
        {
            variable = name.0.first().and_then(|part| part.as_ident()).map(|name| self.variable(name)).transpose()?;
            *argument = FunctionArgExpr::Wildcard;
        }
        let mut call = ast::Expr::Function(call);
        let variable = self.strip_variable(&mut call, variable)?;
        let call = self.scope.context.sql_to_expr(call, &self.schema).map_err(explain_error)?;
        let plan = df::Aggregate::try_new(placeholder(&self.schema), Vec::new(), vec![call]).map_err(explain_error)?;
        let plan = self.scope.environment.analyze(LogicalPlan::Aggregate(plan))?;
        let (LogicalPlan::Aggregate(typed), environment) = (&plan, self.scope.environment) else {
            return Err(invalid("MATCH_RECOGNIZE does not support this aggregate"));
        };
        let schema = self.schema.clone();
        let marked = typed.schema.field(0).data_type().clone();
        let ty = SqlType::from_arrow(&marked)?;
        let mut column = |value: &df::Expr| Ok(self.column(environment.expression(value.clone(), &schema)?));
        Ok((Reference::Aggregate(variable, aggregate_call(&typed.aggr_expr[0], ty.clone(), &mut column)?), ty, marked))
    }

    /// Removes the variable before each column of an expression over one row, and returns it.
    fn strip_variable(&self, expr: &mut ast::Expr, named: Option<usize>) -> Result<Option<usize>> {
        let mut found = named.map(Some);
        visit_expressions(expr, &mut |expr| {
            let (variable, rest) = match expr {
                ast::Expr::Identifier(_) => (None, None),
                ast::Expr::CompoundIdentifier(parts) => match self.variable(&parts[0]) {
                    Ok(variable) => (Some(variable), Some(parts.split_off(1))),
                    Err(_) if self.schema.has_column_with_unqualified_name(&parts[0].value) => (None, None),
                    Err(error) => return ControlFlow::Break(error),
                },
                _ => return ControlFlow::Continue(()),
            };
            match rest {
                Some(mut rest) if rest.len() == 1 => *expr = ast::Expr::Identifier(rest.remove(0)),
                Some(rest) => *expr = ast::Expr::CompoundIdentifier(rest),
                None => {}
            }
            if *found.get_or_insert(variable) == variable {
                return ControlFlow::Continue(());
            }
            let cause = "an aggregate, FIRST or LAST takes the rows of only one pattern variable";
            ControlFlow::Break(invalid(cause).at("MATCH_RECOGNIZE"))
        })?;
        Ok(found.flatten())
    }

    /// The column that has this value of each input row.
    fn column(&mut self, value: Expr) -> usize {
        if let Expr::Column(index) = value {
            return index;
        }
        let width = self.schema.fields().len();
        self.computed.iter().position(|known| *known == value).map(|index| width + index).unwrap_or_else(|| {
            self.types.push(value.ty(&self.types));
            self.computed.push(value);
            self.types.len() - 1
        })
    }
}

fn arguments(call: &ast::Function) -> Vec<ast::Expr> {
    let FunctionArguments::List(list) = &call.args else { return Vec::new() };
    let plain = |argument: &FunctionArg| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => Some(value.clone()),
        _ => None,
    };
    list.args.iter().map(plain).collect::<Option<_>>().unwrap_or_default()
}
