//! Runs in DataFusion the queries of the catalogue that `keystead-pg` cannot: those with decimals, window frames or
//! DataFusion's functions. They read the same tables, and can call the same functions.

mod idioms;

use super::catalog::Query;
use super::results;
use crate::batch;
use crate::session::Shared;
use datafusion::arrow::datatypes::DataType;
use datafusion::catalog::MemorySchemaProvider;
use datafusion::common::{DataFusionError, ParamValues, Result as DfResult, TableReference};
use datafusion::datasource::MemTable;
use datafusion::execution::FunctionRegistry;
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDFImpl, Signature, TypeSignature, Volatility,
};
use datafusion::prelude::{SQLOptions, SessionConfig, SessionContext};
use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::tokenizer::{Token, Tokenizer};
use datafusion::sql::sqlparser::{ast, parser};
use idioms::{END_OF_NAME, KEYWORDS, Needs};
use keystead_pg::Type;
use keystead_pg::catalog::{Catalog, DATABASE, Snapshot};
use keystead_pg::query::Plan;
use keystead_pg::server::Running;
use keystead_pg::server::values::Arguments;
use keystead_pg::server::wire::{Failure, Result};
use keystead_pg::syntax::Parser;
use keystead_sql_batch::budget;
use keystead_sql_planner::expr::rewrite::postgres::Idioms;
use keystead_sql_planner::functions::Membership;
use keystead_sql_planner::scalars::to_scalar;
use keystead_sql_syntax::Size;
use keystead_sql_types::data::{Column, Row, SqlType, Value, arrow};
use std::hash::{Hash, Hasher};
use std::rc::Rc;
use std::sync::Arc;

/// Bounds the depth of sqlparser's trees.
const MAX_TOKENS: usize = 2_000;

pub(super) fn parse(text: &str) -> Result<Box<ast::Query>> {
    let refused = |error: parser::ParserError| Failure::new("42601", error.to_string());
    let mut tokens = Vec::new();
    for token in Tokenizer::new(&PostgreSqlDialect {}, text).tokenize().map_err(|error| refused(error.into()))? {
        match (token, &tokens[..]) {
            (Token::Whitespace(_), _) => {}
            (Token::Period, [.., Token::Period, _]) => tokens.push(Token::Period),
            // It is the default schema, and DataFusion's functions and types have none.
            (Token::Period, [.., Token::Word(word)]) if word.value.eq_ignore_ascii_case("pg_catalog") => {
                drop(tokens.pop())
            }
            (token, _) => tokens.push(token),
        }
    }
    if tokens.len() > MAX_TOKENS {
        return Err(Failure::new("0A000", format!("such a query of pg_catalog has at most {MAX_TOKENS} tokens")));
    }
    keystead_sql_syntax::check_backtracking(tokens.clone())?;
    let mut parser = parser::Parser::new(&PostgreSqlDialect {}).with_tokens(tokens);
    let tree = parser.parse_query().map_err(refused)?;
    parser.expect_token(&Token::EOF).map(|_| tree).map_err(refused)
}

fn failure(error: DataFusionError) -> Failure {
    crate::session::Error::from(error).into()
}

/// If DataFusion cannot plan the query either, the client gets the interpreter's `refusal`, which is in Postgres' terms.
pub(super) async fn run(
    query: &Query,
    refusal: keystead_pg::Error,
    shared: &Shared,
    snapshot: &Snapshot,
    arguments: &Arguments,
) -> Result<Running> {
    if !refusal.may_be_valid() {
        return Err(refusal.into());
    }
    let is_limit = |failure: &Failure| failure.0.code.starts_with('5');
    Box::pin(start(query, shared, snapshot, arguments))
        .await
        .map_err(|failure| if is_limit(&failure) { failure } else { refusal.into() })
}

async fn start(query: &Query, shared: &Shared, snapshot: &Snapshot, arguments: &Arguments) -> Result<Running> {
    let mut tree = parse(&query.text)?;
    Size::of(&tree)?.check()?;
    let needs = idioms::adapt(&mut tree);
    Idioms { parameters: Some(&arguments.parameters) }.charge_copies(&tree)?;
    budget::admit(&query.text, &tree, &arguments.parameters)?;
    let (state, statement) = (
        context(query, &needs, shared, snapshot)?.state(),
        DfStatement::Statement(Box::new(ast::Statement::Query(tree))),
    );
    let plan = budget::planning(state.statement_to_plan(statement)).await.map_err(failure)?;
    budget::admit_plan(&plan).map_err(failure)?;
    budget::check_quantifiers(&plan).map_err(failure)?;
    SQLOptions::new()
        .with_allow_ddl(false)
        .with_allow_dml(false)
        .with_allow_statements(false)
        .verify_plan(&plan)
        .map_err(failure)?;
    let values = arguments.parameters.iter().map(|(value, ty)| to_scalar(value, ty)).collect::<Result<Vec<_>, _>>()?;
    let plan = budget::planning(async {
        let plan =
            keystead_sql_batch::corrections::shadowing::separate(plan.with_param_values(ParamValues::from(values))?)?;
        keystead_sql_planner::analyze_and_optimize(&state, plan)
    });
    let plan = plan.await.map_err(failure)?;
    let mut rows = batch::execute(arrow::columns(plan.schema().as_arrow())?, plan, state).await?;
    for Column { name, .. } in &mut rows.columns {
        name.truncate(name.find(END_OF_NAME).unwrap_or(name.len()));
    }
    Ok(results::running("SELECT".into(), results::fields_of(&rows, &arguments.formats)?, rows))
}

fn context(query: &Query, needs: &Needs, shared: &Shared, snapshot: &Snapshot) -> Result<SessionContext> {
    let mut state =
        batch::state_builder(shared, SessionConfig::new().with_default_catalog_and_schema(DATABASE, "pg_catalog"))?
            .build();
    // These tables are small.
    state.config_mut().options_mut().execution.target_partitions = 1;
    state.register_expr_planner(Arc::new(Membership)).map_err(failure)?;
    let mut functions: Vec<_> = state
        .scalar_functions()
        .iter()
        .filter(|(name, function)| *name == function.name())
        .map(|(_, function)| function.clone())
        .collect();
    // A copy of the settings could not keep what `set_config` does.
    let is_lacking =
        |name: &&&str| **name == "version" || **name != "set_config" && !state.scalar_functions().contains_key(**name);
    for name in
        query.outline.functions.iter().filter(is_lacking).map(|name| (*name).to_owned()).chain(needs.casts.clone())
    {
        let signature = Signature::one_of(vec![TypeSignature::Nullary, TypeSignature::VariadicAny], Volatility::Stable);
        functions.push(Arc::new(Interpreted { name, signature, snapshot: snapshot.clone() }.into()));
    }
    let (context, catalog) = (SessionContext::new_with_state(state), snapshot.open());
    functions.iter().for_each(|function| context.register_udf(Arc::unwrap_or_clone(budget::metered(function))));
    context
        .catalog(DATABASE)
        .map(|all| all.register_schema("information_schema", Arc::new(MemorySchemaProvider::new())))
        .transpose()
        .map_err(failure)?;
    for (schema, name) in query.outline.tables.iter().chain(needs.keywords.then_some(&("pg_catalog", KEYWORDS))) {
        let (columns, rows) = match *name {
            KEYWORDS => table(&format!("{name}()"), &catalog)?,
            _ => table(&format!("{schema}.{name}"), &catalog)?,
        };
        let batch = arrow::to_batch(&columns, &rows)?;
        context
            .register_table(
                TableReference::partial(*schema, *name),
                Arc::new(MemTable::try_new(batch.schema(), vec![vec![batch]]).map_err(failure)?),
            )
            .map_err(failure)?;
    }
    Ok(context)
}

fn table(name: &str, catalog: &Rc<Catalog>) -> Result<(Vec<Column>, Vec<Row>)> {
    let plan = interpret(&format!("SELECT * FROM {name}"), catalog, Vec::new())?;
    Ok((columns(&plan), rows(&plan)?))
}

/// Lists DataFusion's functions in `information_schema`, if the query may read them.
pub(super) async fn with_routines(query: &Query, shared: &Shared, mut snapshot: Snapshot) -> Result<Snapshot> {
    for name in ["routines", "parameters"] {
        if !query.outline.tables.contains(&("information_schema", name)) {
            continue;
        }
        let config =
            SessionConfig::new().with_default_catalog_and_schema(DATABASE, "public").with_information_schema(true);
        let context = SessionContext::new_with_state(batch::state_builder(shared, config)?.build());
        let table =
            context.table_provider(TableReference::partial("information_schema", name)).await.map_err(failure)?;
        let scan = table.scan(&context.state(), None, &[], None).await.map_err(failure)?;
        let mut rows = Vec::new();
        for batch in datafusion::physical_plan::collect(scan, context.task_ctx()).await.map_err(failure)? {
            rows.extend(arrow::to_rows(&batch)?);
        }
        snapshot.supply(name, arrow::columns(&table.schema())?, rows);
    }
    Ok(snapshot)
}

fn interpret(text: &str, catalog: &Rc<Catalog>, parameters: Vec<(Value, Type)>) -> Result<Plan> {
    Ok(keystead_pg::query::Query::parse(Parser::new(text))?.plan(catalog, parameters)?)
}

/// DataFusion has no `regclass` and its like, and its arrays start at 1, so such values are text.
fn columns(plan: &Plan) -> Vec<Column> {
    let own = |ty: Type| if ty.is_reference() || ty.is_vector() { SqlType::String } else { ty.own() };
    plan.fields().into_iter().map(|field| Column::new(field.name, own(field.ty))).collect()
}

fn rows(plan: &Plan) -> Result<Vec<Row>> {
    let fields = plan.fields();
    let mut rows = plan.run(&fields)?.0;
    for (value, field) in
        rows.iter_mut().flat_map(|row| row.iter_mut().zip(&fields)).filter(|(_, field)| field.ty.is_vector())
    {
        *value = Value::Text(keystead_pg::codec::text::to_text(value, field.ty));
    }
    Ok(rows)
}

/// One of the interpreter's functions or casts.
#[derive(Debug)]
struct Interpreted {
    name: String,
    signature: Signature,
    snapshot: Snapshot,
}

impl Interpreted {
    fn plan(&self, catalog: &Rc<Catalog>, types: &[DataType], value: impl Fn(usize) -> Value) -> Result<Plan> {
        let parameter = |(at, ty): (usize, &DataType)| {
            Ok((value(at), if ty.is_null() { Type::UNKNOWN } else { Type::of(&SqlType::from_arrow(ty)?) }))
        };
        let marks = Vec::from_iter((1..=types.len()).map(|number| format!("${number}"))).join(", ");
        let text = match self.name.as_str() {
            cast if cast.starts_with("::") => format!("SELECT $1{cast}"),
            // DataFusion's `generate_series` takes no smaller type.
            name @ ("array_lower" | "array_upper") => format!("SELECT {name}({marks})::int8"),
            name => format!("SELECT {name}({marks})"),
        };
        interpret(&text, catalog, types.iter().enumerate().map(parameter).collect::<Result<_>>()?)
    }

    fn evaluate(&self, call: &ScalarFunctionArgs) -> Result<ColumnarValue> {
        let (catalog, types) = (self.snapshot.open(), Vec::from_iter(call.args.iter().map(ColumnarValue::data_type)));
        let arguments = call
            .args
            .iter()
            .map(|argument| Ok(arrow::to_values(&argument.to_array(call.number_rows).map_err(failure)?)?));
        let (arguments, mut results) = (arguments.collect::<Result<Vec<_>>>()?, Vec::new());
        for row in 0..call.number_rows {
            let values = Vec::from_iter(arguments.iter().map(|column| &column[row]));
            results.extend(rows(&self.plan(&catalog, &types, |at| values[at].clone())?)?.concat());
        }
        Ok(ColumnarValue::Array(arrow::to_array(&SqlType::from_arrow(call.return_type())?, results.iter())?))
    }
}

impl PartialEq for Interpreted {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Interpreted {}

impl Hash for Interpreted {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl ScalarUDFImpl for Interpreted {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, types: &[DataType]) -> DfResult<DataType> {
        let plan = self
            .plan(&self.snapshot.open(), types, |_| Value::Null)
            .map_err(|failure| DataFusionError::Plan(failure.0.message))?;
        Ok(columns(&plan)[0].ty.to_arrow())
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        self.evaluate(&call).map_err(|failure| DataFusionError::Execution(failure.0.message))
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_mistake_that_the_parser_could_retry_without_end_is_refused() {
        let text = format!("SELECT version(), {}1 +{}", "CAST(".repeat(40), ")".repeat(40));
        let parsed = keystead_sql_syntax::on_large_stack(|| Ok(super::parse(&text).map(drop))).unwrap();
        assert_eq!(parsed.unwrap_err().0.code, "42601");
    }
}
