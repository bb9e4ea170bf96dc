//! The aggregate functions as DataFusion sees them: their types for planning, and their execution in batch queries.

mod arguments;
#[cfg(test)]
mod tests;

pub(crate) use arguments::Arguments;

use crate::carry;
use crate::scalars::to_scalar;
use datafusion::arrow::array::{ArrayRef, BooleanArray};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{DataFusionError, Result, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::{AggregateOrderSensitivity, format_state_name};
use datafusion::logical_expr::{AggregateUDF, AggregateUDFImpl, EmitTo, GroupsAccumulator, Signature, Volatility};
use keystead_sql_types::aggregates::{Aggregate, DECLARED, Function, Groups, LATER, result_type};
use keystead_sql_types::data::{SqlType, Value, instants};
use keystead_sql_types::expr::Expr;
use keystead_sql_types::functions::workers::{self, FunctionKind};
use keystead_sql_types::functions::{AggregateFunction, Functions};
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// The built-in functions that replace or add to DataFusion's own.
pub(crate) fn declarations() -> Vec<Arc<AggregateUDF>> {
    DECLARED.into_iter().filter_map(|(name, aliases)| built_in(name, aliases)).collect()
}

/// The built-in functions that a user's function can replace, unless one does.
pub(crate) fn later(functions: &Functions) -> impl Iterator<Item = Arc<AggregateUDF>> {
    LATER.into_iter().filter(|name| !functions.is_users(name)).filter_map(|name| built_in(name, &[]))
}

fn built_in(name: &str, aliases: &[&str]) -> Option<Arc<AggregateUDF>> {
    Some(Arc::new(AggregateUDF::new_from_impl(Declared {
        name: name.to_owned(),
        aliases: aliases.iter().map(|alias| (*alias).to_owned()).collect(),
        signature: Signature::user_defined(Volatility::Immutable),
        function: Function::built_in(name)?,
        types: None,
        of_worker: None,
    })))
}

/// An embedder's function.
pub(crate) fn declare(
    name: &str,
    arguments: &[SqlType],
    result: SqlType,
    function: Arc<dyn AggregateFunction>,
) -> Arc<AggregateUDF> {
    let signature = Signature::user_defined(Volatility::Immutable);
    let (name, function, types) = (name.to_owned(), Function::Custom(function), Some((arguments.to_vec(), result)));
    Arc::new(AggregateUDF::new_from_impl(Declared {
        name,
        aliases: Vec::new(),
        signature,
        function,
        types,
        of_worker: None,
    }))
}

/// Each has the name that a plan stores, and the one that statements use as an alias.
pub(crate) fn of_workers(functions: &Functions) -> impl Iterator<Item = Arc<AggregateUDF>> {
    functions.declared().iter().filter(|(_, it)| it.kind == FunctionKind::Aggregate).filter_map(|(name, declared)| {
        Some(Arc::new(AggregateUDF::new_from_impl(Declared {
            name: [workers::STORED, &declared.name].concat(),
            aliases: vec![name.clone()],
            signature: Signature::user_defined(Volatility::Immutable),
            function: Function::Custom(functions.workers().ok()?.aggregate(declared.clone())),
            types: Some((declared.parameters.iter().map(|it| it.ty.clone()).collect(), declared.results[0].ty.clone())),
            of_worker: Some(declared.clone()),
        })))
    })
}

struct Declared {
    name: String,
    aliases: Vec<String>,
    signature: Signature,
    function: Function,
    /// An embedder's argument and result types.
    types: Option<(Vec<SqlType>, SqlType)>,
    of_worker: Option<workers::Signature>,
}

impl fmt::Debug for Declared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

impl PartialEq for Declared {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Declared {}

impl Hash for Declared {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

fn planning(error: keystead_stream::Error) -> DataFusionError {
    DataFusionError::Plan(error.to_string())
}

/// DataFusion's own errors lose all but their first line, such as a worker's stack trace.
fn execution(error: keystead_stream::Error) -> DataFusionError {
    if error.cause().contains('\n') { carry(error) } else { DataFusionError::Execution(error.to_string()) }
}

fn sql_types<'a>(types: impl IntoIterator<Item = &'a DataType>) -> Result<Vec<SqlType>> {
    types.into_iter().map(|ty| SqlType::from_arrow(ty).map_err(planning)).collect()
}

impl Declared {
    fn batch(&self, args: &AccumulatorArgs<'_>) -> Result<Batch> {
        if !args.order_bys.is_empty() {
            return Err(DataFusionError::Plan(format!(
                "ORDER BY inside {} is not supported",
                self.name.trim_start_matches(workers::STORED).to_uppercase()
            )));
        }
        let input = sql_types(args.expr_fields.iter().map(|field| field.data_type()))?;
        let aggregate = Aggregate {
            function: self.name.clone(),
            arguments: (0..input.len()).collect(),
            distinct: args.is_distinct,
            filter: None,
            ty: SqlType::from_arrow(args.return_type()).map_err(planning)?,
        };
        Groups::new(self.function.clone(), &aggregate, &input)
            .map(|groups| Batch(groups, args.return_type().clone()))
            .map_err(planning)
    }
}

impl AggregateUDFImpl for Declared {
    fn name(&self) -> &str {
        &self.name
    }

    fn aliases(&self) -> &[String] {
        &self.aliases
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, given: &[DataType]) -> Result<Vec<DataType>> {
        let (marked, mut given) = (given, sql_types(given)?);
        let Some((declared, _)) = &self.types else {
            result_type(&self.name, &given).map_err(planning)?;
            if let (Function::Percentile, [value, percentage, ..]) = (&self.function, &mut given[..]) {
                (*value, *percentage) = (SqlType::Double, arguments::percentage_type(percentage));
            }
            return Ok(given.iter().zip(marked).map(|(ty, marked)| instants::like(&ty.to_arrow(), marked)).collect());
        };
        if let Some(function) = &self.of_worker {
            let arguments = (0..given.len()).map(Expr::Column).collect();
            function.convert(arguments, &given, &function.parameters).map_err(planning)?;
        }
        if given.len() != declared.len() || given.iter().zip(declared).any(|(given, ty)| given.common(ty).is_none()) {
            let declared: Vec<String> = declared.iter().map(SqlType::to_string).collect();
            return Err(DataFusionError::Plan(format!("{} takes ({})", self.name.to_uppercase(), declared.join(", "))));
        }
        Ok(declared.iter().map(SqlType::to_arrow).collect())
    }

    fn return_type(&self, arguments: &[DataType]) -> Result<DataType> {
        match &self.types {
            Some((_, result)) => Ok(result.to_arrow()),
            None => {
                let ty = result_type(&self.name, &sql_types(arguments)?).map_err(planning)?;
                Ok(instants::marked(&ty.to_arrow(), &mut arguments.iter().flat_map(instants::marks)))
            }
        }
    }

    fn default_value(&self, ty: &DataType) -> Result<ScalarValue> {
        match if let Function::Sorted(function) = &self.function { function } else { &self.function } {
            Function::JsonArray => Ok("[]".into()),
            Function::JsonObject => Ok("{}".into()),
            Function::Collect => {
                let empty = SqlType::from_arrow(ty)
                    .and_then(|ty| to_scalar(&Value::List(Vec::new()), &ty))
                    .map_err(planning)?;
                ScalarValue::try_from_array(&instants::relabel(empty.to_array()?, ty).map_err(planning)?, 0)
            }
            _ => ScalarValue::try_from(ty),
        }
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        Ok(vec![Arc::new(Field::new(format_state_name(args.name, "state"), DataType::LargeBinary, true))])
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        match self.function {
            Function::Sum | Function::Avg | Function::Variance { .. } | Function::And => {
                AggregateOrderSensitivity::Insensitive
            }
            _ => AggregateOrderSensitivity::HardRequirement,
        }
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn datafusion::logical_expr::Accumulator>> {
        let mut batch = self.batch(&args)?;
        batch.0.grow(1);
        Ok(Box::new(batch))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs<'_>) -> bool {
        true
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(Box::new(self.batch(&args)?))
    }
}

/// A call in a batch query, and its type. Without `GROUP BY` it has one group.
#[derive(Debug)]
struct Batch(Groups, DataType);

impl Batch {
    fn take(&mut self, emit_to: EmitTo) -> Groups {
        self.0.take(match emit_to {
            EmitTo::All => None,
            EmitTo::First(count) => Some(count),
        })
    }
}

impl datafusion::logical_expr::Accumulator for Batch {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.0.update_first(values, true).map_err(execution)
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.0.update_first(values, false).map_err(execution)
    }

    fn supports_retract_batch(&self) -> bool {
        self.0.can_retract()
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.0.merge(states, None).map_err(execution)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![ScalarValue::try_from_array(&self.0.states(), 0)?])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let results = self.0.results().and_then(|results| instants::relabel(results, &self.1));
        ScalarValue::try_from_array(&results.map_err(execution)?, 0)
    }

    fn size(&self) -> usize {
        self.0.bytes()
    }
}

impl GroupsAccumulator for Batch {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total: usize,
    ) -> Result<()> {
        self.0.grow(total);
        self.0.add(values, groups, filter).map_err(execution)
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.0.grow(total);
        self.0.merge(states, Some(groups)).map_err(execution)
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(vec![self.take(emit_to).states()])
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        Ok(vec![self.0.states_of_rows(values, filter).map_err(execution)?])
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        self.take(emit_to).results().and_then(|results| instants::relabel(results, &self.1)).map_err(execution)
    }

    fn size(&self) -> usize {
        self.0.bytes()
    }
}
