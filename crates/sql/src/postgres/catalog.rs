//! Answers queries of `pg_catalog` and `information_schema`, such as those behind psql's `\d`.
//!
//! They are in Postgres' dialect, so they run in a plain DataFusion session that knows our objects' names and columns
//! but not their rows.

use super::settings::VERSION;
use super::values;
use super::wire::{Failure, Result};
use crate::data::{Column, arrow};
use crate::planner::Parameter;
use crate::session::{Session, Shared};
use crate::syntax::{ObjectKind, Size};
use crate::{batch, budget};
use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::catalog::{MemorySchemaProvider, SchemaProvider, TableProvider};
use datafusion::common::ParamValues;
use datafusion::error::DataFusionError;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::logical_expr::{ColumnarValue, Expr, TableType, Volatility, create_udf};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::prelude::{SQLOptions, SessionConfig, SessionContext};
use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast::Statement;
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Token, Tokenizer};
use datafusion_pg_catalog::pg_catalog::context::EmptyContextProvider;
use datafusion_pg_catalog::setup_pg_catalog;
use datafusion_pg_catalog::sql::PostgresCompatibilityParser;
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

const DATABASE: &str = "keystead";
const SCHEMA: &str = "public";
/// Bounds the depth of their syntax trees. Those of the usual tools have a few hundred.
const MAX_TOKENS: usize = 2_000;
const FUNCTIONS: [&str; 5] = ["current_database", "current_schema", "current_schemas", "pg_backend_pid", "version"];

static PARSER: LazyLock<PostgresCompatibilityParser> = LazyLock::new(PostgresCompatibilityParser::new);

pub(super) struct Query {
    statement: Statement,
    pub(super) parameters: usize,
    /// Whether it asks for tables' columns.
    reads_columns: bool,
}

/// The text's queries, if it is about the catalogue.
pub(super) fn parse(text: &str) -> Result<Option<Vec<Query>>> {
    let Ok(mut tokens) = Tokenizer::new(&PostgreSqlDialect {}, text).tokenize() else { return Ok(None) };
    tokens.retain(|token| !matches!(token, Token::Whitespace(_)));
    let is =
        |token: &Token, keywords: &[Keyword]| matches!(token, Token::Word(word) if keywords.contains(&word.keyword));
    let name = |token: &Token| if let Token::Word(word) = token { word.value.to_lowercase() } else { String::new() };
    let is_about_catalog = |pair: &[Token]| match &pair[1] {
        Token::Period => ["pg_catalog", "information_schema"].contains(&name(&pair[0]).as_str()),
        Token::LParen => FUNCTIONS.contains(&name(&pair[0]).as_str()),
        table => is(&pair[0], &[Keyword::FROM, Keyword::JOIN]) && is_catalog_table(&name(table)),
    };
    if !tokens.first().is_some_and(|first| is(first, &[Keyword::SELECT, Keyword::WITH]))
        || !tokens.windows(2).any(is_about_catalog)
    {
        return Ok(None);
    }
    if tokens.len() > MAX_TOKENS {
        return Err(Failure::new("54001", format!("a query of pg_catalog has at most {MAX_TOKENS} tokens")));
    }
    let number = |token: &Token| if let Token::Placeholder(text) = token { text.get(1..)?.parse().ok() } else { None };
    let parameters = tokens.iter().filter_map(number).max().unwrap_or(0);
    let reads_columns = tokens.iter().any(|token| ["pg_attribute", "columns"].contains(&name(token).as_str()));
    crate::syntax::check_backtracking(tokens)?;
    let statements = PARSER.parse(text).map_err(|error| Failure::new("42601", error.to_string()))?;
    let query = |statement| match statement {
        Statement::Query(_) => Ok(Query { statement, parameters, reads_columns }),
        _ => Err(Failure::new("0A000", "send queries of pg_catalog apart from other statements")),
    };
    statements.into_iter().map(query).collect::<Result<_>>().map(Some)
}

/// Users' tables may start with `pg_` too.
fn is_catalog_table(name: &str) -> bool {
    name.strip_prefix("pg_").is_some_and(|rest| {
        datafusion_pg_catalog::pg_catalog::PG_CATALOG_TABLES.iter().any(|table| table.strip_prefix("pg_") == Some(rest))
    })
}

/// One connection's catalogue. It keeps the object ids that it has given out.
pub(super) struct PgCatalog {
    context: SessionContext,
    objects: Arc<MemorySchemaProvider>,
}

impl PgCatalog {
    pub(super) fn new(shared: &Shared) -> Result<Self> {
        let config =
            SessionConfig::new().with_default_catalog_and_schema(DATABASE, SCHEMA).with_information_schema(true);
        let mut state = batch::state_builder(shared, config)?.build();
        // These tables are small, and their joins are in Postgres' style.
        state.config_mut().options_mut().execution.target_partitions = 1;
        let (context, objects) = (SessionContext::new_with_state(state), Arc::new(MemorySchemaProvider::new()));
        context.catalog(DATABASE).map(|catalog| catalog.register_schema(SCHEMA, objects.clone())).transpose()?;
        setup_pg_catalog(&context, DATABASE, EmptyContextProvider).map_err(|error| *error)?;
        // Drivers parse the server's version out of this.
        let version = |_: &[ColumnarValue]| Ok(ColumnarValue::Scalar(format!("PostgreSQL {VERSION}").into()));
        context.register_udf(create_udf("version", Vec::new(), DataType::Utf8, Volatility::Stable, Arc::new(version)));
        let functions: Vec<_> = context
            .state()
            .scalar_functions()
            .iter()
            .filter(|(name, function)| *name == function.name())
            .map(|(_, function)| budget::metered(function))
            .collect();
        functions.into_iter().for_each(|function| context.register_udf(Arc::unwrap_or_clone(function)));
        Ok(PgCatalog { context, objects })
    }

    pub(super) async fn run(
        &self,
        session: &Session,
        query: &Query,
        parameters: &[Parameter],
    ) -> Result<SendableRecordBatchStream> {
        self.refresh(session, query.reads_columns).await?;
        if let Statement::Query(tree) = &query.statement {
            Size::of(tree)?.check()?;
            budget::admit(&tree.to_string(), tree, parameters)?;
        }
        let (state, statement) = (self.context.state(), DfStatement::Statement(Box::new(query.statement.clone())));
        let plan = budget::planning(state.statement_to_plan(statement)).await?;
        budget::admit_plan(&plan)?;
        budget::check_quantifiers(&plan)?;
        SQLOptions::new()
            .with_allow_ddl(false)
            .with_allow_dml(false)
            .with_allow_statements(false)
            .verify_plan(&plan)?;
        let values = parameters.iter().map(|(value, ty)| arrow::to_scalar(value, ty)).collect::<Result<Vec<_>, _>>()?;
        let plan = budget::planning(async {
            let plan = crate::batch::shadowing::separate(plan.with_param_values(ParamValues::from(values))?)?;
            crate::planner::analyze_and_optimize(&state, plan)
        });
        let plan = plan.await?;
        Ok(budget::execute(plan, state).await?)
    }

    /// Lists the session's objects and the maps. A map's columns take a sample, so they are found only if needed.
    async fn refresh(&self, session: &Session, with_columns: bool) -> Result<()> {
        let mut tables = BTreeMap::new();
        for (name, entry) in session.visible().await? {
            let kind = if entry.kind() == ObjectKind::Table { TableType::Base } else { TableType::View };
            tables.insert(name, (kind, entry.columns()));
        }
        for map in session.shared.host.maps().await? {
            if let std::collections::btree_map::Entry::Vacant(vacant) = tables.entry(map.name) {
                let columns = if with_columns { batch::columns_of(&session.shared, vacant.key()).await? } else { None };
                vacant.insert((TableType::Base, columns.unwrap_or_default()));
            }
        }
        self.objects.table_names().iter().try_for_each(|name| self.objects.deregister_table(name).map(drop))?;
        for (name, (kind, columns)) in tables {
            let columns: Vec<Column> =
                columns.iter().map(|own| Column { nullable: own.nullable, ..values::column(own) }).collect();
            self.objects.register_table(name, Arc::new(Described { kind, schema: arrow::schema(&columns) }))?;
        }
        Ok(())
    }
}

/// An object that can be listed but not read.
#[derive(Debug)]
struct Described {
    kind: TableType,
    schema: SchemaRef,
}

#[async_trait::async_trait]
impl TableProvider for Described {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn table_type(&self) -> TableType {
        self.kind
    }

    async fn scan(
        &self,
        _state: &dyn datafusion::catalog::Session,
        _projection: Option<&Vec<usize>>,
        _filters: &[Expr],
        _limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>, DataFusionError> {
        Err(DataFusionError::Plan("a query cannot read both pg_catalog and the grid's tables".to_owned()))
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_mistake_that_the_parser_would_retry_without_end_is_refused() {
        let text = format!("SELECT version(), {}1{}", "CAST(".repeat(40), ")".repeat(40));
        let parsed = crate::syntax::on_large_stack(|| Ok(super::parse(&text).map(drop))).unwrap();
        assert!(parsed.unwrap_err().0.message.contains("nested too deeply"));
    }
}
