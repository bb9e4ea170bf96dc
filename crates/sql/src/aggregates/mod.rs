//! The aggregate functions as DataFusion sees them: their types for planning, and their execution in batch queries.

use super::Accumulator;
use super::call::Call;
use super::function::{Function, result_type};
use crate::data::arrow::{to_array, to_scalar, to_values};
use crate::data::{Row, SqlType, Value};
use crate::functions::AggregateFunction;
use crate::plan::Aggregate;
use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray, LargeBinaryBuilder};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{DataFusionError, Result, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::{AggregateOrderSensitivity, format_state_name};
use datafusion::logical_expr::{AggregateUDF, AggregateUDFImpl, EmitTo, GroupsAccumulator, Signature, Volatility};
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// The functions that DataFusion lacks, or whose types, overflow or treatment of `NULL` differ there, with aliases.
const DECLARED: [(&str, &[&str]); 11] = [
    ("sum", &[]),
    ("avg", &["mean"]),
    ("var_pop", &["var_population"]),
    ("var_samp", &["variance", "var", "var_sample"]),
    ("stddev_pop", &[]),
    ("stddev_samp", &["stddev"]),
    ("first_value", &[]),
    ("last_value", &[]),
    ("listagg", &[]),
    ("single_value", &[]),
    ("every", &[]),
];

/// The built-in functions that replace or add to DataFusion's own.
pub(crate) fn declarations() -> Vec<Arc<AggregateUDF>> {
    let declare = |(name, aliases): (&str, &[&str])| {
        Some(Arc::new(AggregateUDF::new_from_impl(Declared {
            name: name.to_owned(),
            aliases: aliases.iter().map(|alias| (*alias).to_owned()).collect(),
            signature: Signature::user_defined(Volatility::Immutable),
            function: Function::built_in(name)?,
            types: None,
        })))
    };
    DECLARED.into_iter().filter_map(declare).collect()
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
    Arc::new(AggregateUDF::new_from_impl(Declared { name, aliases: Vec::new(), signature, function, types }))
}

struct Declared {
    name: String,
    aliases: Vec<String>,
    signature: Signature,
    function: Function,
    /// An embedder's argument and result types.
    types: Option<(Vec<SqlType>, SqlType)>,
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

fn execution(error: keystead_stream::Error) -> DataFusionError {
    DataFusionError::Execution(error.to_string())
}

fn sql_types<'a>(types: impl IntoIterator<Item = &'a DataType>) -> Result<Vec<SqlType>> {
    types.into_iter().map(|ty| SqlType::from_arrow(ty).map_err(planning)).collect()
}

impl Declared {
    fn batch(&self, args: &AccumulatorArgs<'_>) -> Result<Batch> {
        if !args.order_bys.is_empty() {
            return Err(DataFusionError::Plan(format!(
                "ORDER BY inside {} is not supported",
                self.name.to_uppercase()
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
        let call = Call::of(self.function.clone(), &aggregate, &input).map_err(planning)?;
        Ok(Batch { call: Arc::new(call), groups: Vec::new(), bytes: 0 })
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
        let given = sql_types(given)?;
        let Some((declared, _)) = &self.types else {
            result_type(&self.name, &given).map_err(planning)?;
            return Ok(given.iter().map(SqlType::to_arrow).collect());
        };
        if given.len() != declared.len() || given.iter().zip(declared).any(|(given, ty)| given.common(ty).is_none()) {
            let declared: Vec<String> = declared.iter().map(SqlType::to_string).collect();
            return Err(DataFusionError::Plan(format!("{} takes ({})", self.name.to_uppercase(), declared.join(", "))));
        }
        Ok(declared.iter().map(SqlType::to_arrow).collect())
    }

    fn return_type(&self, arguments: &[DataType]) -> Result<DataType> {
        match &self.types {
            Some((_, result)) => Ok(result.to_arrow()),
            None => Ok(result_type(&self.name, &sql_types(arguments)?).map_err(planning)?.to_arrow()),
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
        batch.grow(1);
        Ok(Box::new(batch))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs<'_>) -> bool {
        true
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(Box::new(self.batch(&args)?))
    }
}

/// The accumulators of a batch query's groups. A query without `GROUP BY` has one.
struct Batch {
    call: Arc<Call>,
    groups: Vec<Accumulator>,
    bytes: usize,
}

impl fmt::Debug for Batch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {} groups", self.call.name, self.groups.len())
    }
}

impl Batch {
    fn grow(&mut self, groups: usize) {
        while self.groups.len() < groups {
            let group = Accumulator::of(self.call.clone());
            self.bytes += group.bytes();
            self.groups.push(group);
        }
    }

    fn change(
        &mut self,
        group: usize,
        work: impl FnOnce(&mut Accumulator) -> keystead_stream::Result<()>,
    ) -> Result<()> {
        let group = &mut self.groups[group];
        let before = group.bytes();
        work(group).map_err(execution)?;
        self.bytes = self.bytes + group.bytes() - before;
        Ok(())
    }

    /// Applies each row to the group that `group_of` gives for its index, if any.
    fn update(&mut self, arrays: &[ArrayRef], adds: bool, group_of: impl Fn(usize) -> Option<usize>) -> Result<()> {
        let columns: keystead_stream::Result<Vec<Vec<Value>>> = arrays.iter().map(to_values).collect();
        let (mut columns, mut row) = (columns.map_err(execution)?, Row::new());
        for at in 0..arrays.first().map_or(0, |array| array.len()) {
            let Some(group) = group_of(at) else { continue };
            row.clear();
            row.extend(columns.iter_mut().map(|column| std::mem::take(&mut column[at])));
            self.change(group, |group| group.update(&row, adds))?;
        }
        Ok(())
    }

    fn merge(&mut self, states: &[ArrayRef], group_of: impl Fn(usize) -> usize) -> Result<()> {
        let states = states.first().and_then(|states| states.as_binary_opt::<i64>());
        let states = states.ok_or_else(|| execution(super::call::damaged()))?;
        for (at, state) in states.iter().enumerate() {
            if let Some(state) = state {
                self.change(group_of(at), |group| group.merge_encoded(state))?;
            }
        }
        Ok(())
    }

    fn take(&mut self, emit_to: EmitTo) -> Vec<Accumulator> {
        let taken = emit_to.take_needed(&mut self.groups);
        self.bytes -= taken.iter().map(Accumulator::bytes).sum::<usize>();
        taken
    }
}

fn passes(filter: Option<&BooleanArray>, at: usize) -> bool {
    filter.is_none_or(|filter| filter.is_valid(at) && filter.value(at))
}

fn encode_all(groups: &[Accumulator]) -> Vec<ArrayRef> {
    let (mut states, mut bytes) = (LargeBinaryBuilder::new(), Vec::new());
    for group in groups {
        bytes.clear();
        group.encode(&mut bytes);
        states.append_value(&bytes);
    }
    vec![Arc::new(states.finish())]
}

impl datafusion::logical_expr::Accumulator for Batch {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.update(values, true, |_| Some(0))
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.update(values, false, |_| Some(0))
    }

    fn supports_retract_batch(&self) -> bool {
        match &self.call.function {
            Function::Custom(function) => function.can_retract(),
            function => !matches!(function, Function::Min | Function::Max | Function::First | Function::Last),
        }
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.merge(states, |_| 0)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let mut bytes = Vec::new();
        self.groups[0].encode(&mut bytes);
        Ok(vec![ScalarValue::LargeBinary(Some(bytes))])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        self.groups[0].result().and_then(|value| to_scalar(&value, &self.call.ty)).map_err(execution)
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.bytes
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
        self.grow(total);
        self.update(values, true, |at| passes(filter, at).then(|| groups[at]))
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.grow(total);
        self.merge(states, |at| groups[at])
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(encode_all(&self.take(emit_to)))
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let mut rows = Batch { call: self.call.clone(), groups: Vec::new(), bytes: 0 };
        rows.grow(values.first().map_or(0, |array| array.len()));
        rows.update(values, true, |at| passes(filter, at).then_some(at))?;
        Ok(encode_all(&rows.groups))
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        let results: keystead_stream::Result<Vec<Value>> = self.take(emit_to).iter().map(Accumulator::result).collect();
        results.and_then(|results| to_array(&self.call.ty, results.iter())).map_err(execution)
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.bytes
    }
}
