//! The graph algorithms as table functions. A call pushes the rows of its query to a pipeline, and reads the result.

use crate::producer::{Batches, Producer, batch_of, shown};
use crate::{Stages, carry, refuse};
use bytes::Bytes;
use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::common::{Result, ScalarValue};
use datafusion::execution::SessionState;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, cast, lit};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use keystead_graph::job::{self, Algorithm, Arguments, Id, Input, Options};
use keystead_sql_streaming::batch::piped;
use keystead_sql_streaming::budget::{self, size};
use keystead_sql_streaming::data::json::write_json;
use keystead_sql_streaming::data::{SqlType, Value, arrow};
use keystead_stream::Error;
use std::str::FromStr;
use std::sync::Arc;

type Pages = BoxStream<'static, Result<Vec<Bytes>>>;

/// Launches a job, pushes events to it, and returns its outputs. Dropping those cancels it.
pub type RunGraph = Arc<dyn Fn(Arguments, Pages) -> Pages + Send + Sync>;

const OPTIONS: [&str; 9] = [
    "start",
    "undirected",
    "distinct_edges",
    "bipartite",
    "iterations",
    "max_iterations",
    "damping",
    "tolerance",
    "blocks",
];

#[derive(Debug)]
pub(crate) struct Call {
    arguments: Arguments,
    /// The type of the ids in the edges.
    ids: DataType,
}

/// Clients often send the values of parameters as text, so all options are read from theirs.
fn set(options: &mut Options, name: &str, (value, ty): &(Value, SqlType)) -> Result<(), Error> {
    fn parse<T: FromStr>(text: &str, name: &str) -> Result<T, Error> {
        let wrong = |_| refuse(format!("{text:.100} is not a value of `{name}`"), "see the manual's page on graphs");
        text.to_lowercase().parse().map_err(wrong)
    }
    let mut json = Vec::new();
    write_json(&mut json, value, ty);
    let text = &serde_json::from_slice(&json).unwrap_or_else(|_| String::from_utf8_lossy(&json).into_owned());
    let finite =
        || parse::<f64>(text, name).and_then(|it| if it.is_finite() { Ok(it) } else { parse("infinity or NaN", name) });
    match name {
        "start" if value.is_null() => return Err(refuse("the start is NULL", "name a vertex")),
        "start" => options.start = Some(Id::of(text)),
        "undirected" => options.undirected = parse(text, name)?,
        "distinct_edges" => options.distinct_edges = parse(text, name)?,
        "bipartite" => options.bipartite = parse(text, name)?,
        "iterations" => options.iterations = Some(parse(text, name)?),
        "max_iterations" => options.max_iterations = Some(parse(text, name)?),
        "damping" => options.damping = Some(finite()?),
        "tolerance" => options.tolerance = Some(finite()?),
        "blocks" => options.blocks = Some(parse(text, name)?),
        _ => {
            let near = keystead_util::nearest(name, OPTIONS).map(|near| format!("did you mean `{near}`?"));
            let remedy = near.unwrap_or_else(|| format!("use one of `{}`", OPTIONS.join("`, `")));
            return Err(refuse(format!("there is no option `{name}`"), remedy));
        }
    }
    Ok(())
}

impl Call {
    pub(crate) fn new(name: &str, edges: &[Field], given: &[(String, (Value, SqlType))]) -> Result<Call, Error> {
        let algorithm = Algorithm::named(name).ok_or_else(|| refuse(format!("there is no function `{name}`"), ""))?;
        let (takes_weight, mut options) = (algorithm == Algorithm::ShortestPaths, Options::default());
        if edges.len() != 2 && !(takes_weight && edges.len() == 3) {
            let wanted = if takes_weight { "source, target[, weight]" } else { "source, target" };
            let remedy = format!("choose them with DESCRIPTOR({wanted})");
            return Err(refuse(format!("`{name}` gets {} columns", edges.len()), remedy));
        }
        let types = edges.iter().map(|field| SqlType::from_arrow(field.data_type())).collect::<Result<Vec<_>, _>>()?;
        for (at, (field, ty)) in edges.iter().zip(&types).enumerate() {
            let (fits, wanted) = match at {
                2 => (ty.is_numeric(), "a number"),
                _ => (ty.is_integer() || *ty == SqlType::String, "an integer or a STRING"),
            };
            if !fits && *ty != SqlType::Null {
                let cause = format!("`{name}` needs {wanted} in the column `{}`, not {ty}", field.name());
                return Err(refuse(cause, "CAST it in a subquery"));
            }
        }
        [options.source, options.target, options.weight] = [0, 1, 2].map(|at| Some(edges.get(at)?.name().clone()));
        for (at, (option, value)) in given.iter().enumerate() {
            if given[..at].iter().any(|(earlier, _)| earlier == option) {
                return Err(refuse(format!("the option `{option}` is given twice"), "leave one out"));
            }
            set(&mut options, option, value)?;
        }
        let has_text = types[..2].contains(&SqlType::String);
        let integers = !has_text && !options.bipartite;
        let arguments = Arguments { algorithm, input: Input::Pushed, options, integers, into: None, owner: None };
        arguments.check()?;
        Ok(Call { arguments, ids: if has_text { DataType::Utf8 } else { DataType::Int64 } })
    }

    pub(crate) fn fields(&self) -> Vec<Field> {
        let field = |(name, kind): &(&str, job::Field)| match kind {
            job::Field::Vertex if !self.arguments.integers => Field::new(*name, DataType::Utf8, true),
            job::Field::Vertex | job::Field::Count => Field::new(*name, DataType::Int64, true),
            job::Field::Number => Field::new(*name, DataType::Float64, true),
        };
        self.arguments.algorithm.columns().iter().map(field).collect()
    }
}

pub(crate) struct Job {
    call: Arc<Call>,
    /// Gives a source, a target and a weight.
    edges: LogicalPlan,
    state: SessionState,
    run: RunGraph,
}

impl Job {
    pub(crate) fn new(call: Arc<Call>, edges: LogicalPlan, stages: &Stages<'_>) -> Result<Job> {
        let given = edges.schema().columns().into_iter().map(Expr::Column).chain([lit(ScalarValue::Null)]);
        let wanted = [("$source", call.ids.clone()), ("$target", call.ids.clone()), ("$weight", DataType::Float64)];
        let values = Vec::from_iter(given.zip(wanted).map(|(value, (name, ty))| cast(value, ty).alias(name)));
        let edges = (stages.optimize)(LogicalPlanBuilder::from(edges).project(values)?.build()?)?;
        Ok(Job { call, edges, state: stages.state.clone(), run: Arc::clone(stages.run_graph) })
    }
}

impl Producer for Job {
    fn describe(&self) -> String {
        let edges = shown(&self.edges);
        format!("runs {} as a pipeline, on the edges of\n  {edges}", self.call.arguments.algorithm.name())
    }

    fn produce(self: Arc<Self>, columns: Vec<usize>, _: Vec<Expr>) -> Batches {
        let edges = stream::once(crate::budget::execute(self.edges.clone(), self.state.clone())).try_flatten();
        let events = edges.map(|batch| piped::events(&batch?).map_err(carry));
        let (schema, mut bytes) = (Arc::new(Schema::new(self.call.fields())), 0);
        let outputs = (self.run)(self.call.arguments.clone(), events.boxed());
        let batch = move |page: Result<Vec<Bytes>>| {
            let page = page?;
            let rows = arrow::columns(&schema).and_then(|all| piped::objects(&page, all)).map_err(carry)?;
            let batch = batch_of(&schema, &rows)?.project(&columns)?;
            bytes += size::of_rows(batch.columns(), 0..batch.num_rows());
            budget::allow_table(self.call.arguments.algorithm.name(), bytes);
            Ok(batch)
        };
        outputs.map(batch).boxed()
    }
}
