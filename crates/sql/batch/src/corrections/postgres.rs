//! Corrects the functions of DataFusion that have PostgreSQL's name and another meaning.

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::compute::kernels::cast_utils::IntervalUnit;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{DataFusionError, Result as DfResult, ScalarValue};
use datafusion::functions_nested::replace::array_replace_all_udf;
use datafusion::logical_expr::{
    ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
};
use keystead_sql_streaming::data::SqlType;
use keystead_sql_streaming::data::calendar::{DAY, HOUR, MILLISECOND, MINUTE, SECOND};
use keystead_sql_streaming::data::cells::convert;
use keystead_sql_streaming::functions::postgres;
use keystead_stream::Result;
use std::sync::Arc;

pub fn correct(functions: &mut Vec<Arc<ScalarUDF>>) {
    for function in functions.iter_mut().filter(|each| matches!(each.name(), "to_char" | "date_part" | "regexp_match"))
    {
        *function = Arc::new(ScalarUDF::new_from_impl(Corrected(function.clone())));
    }
    functions
        .push(Arc::new(Arc::unwrap_or_clone(datafusion::functions::string::uuid()).with_aliases(["gen_random_uuid"])));
    functions.push(Arc::new(Arc::unwrap_or_clone(array_replace_all_udf()).with_aliases(["array_replace"])));
}

/// The function with a search that a cancellation ends.
pub fn interruptible_regexp_like() -> Arc<ScalarUDF> {
    Arc::new(ScalarUDF::new_from_impl(Corrected(datafusion::functions::regex::regexp_like())))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Corrected(Arc<ScalarUDF>);

/// The unit, period and type of a field that `date_part` would give without its fraction, or with an interval's days.
fn time_field(name: &ScalarValue, of: &DataType) -> Option<(i64, i64, SqlType)> {
    use SqlType::{Double, Int, IntervalDay, Time, Timestamp};
    Some(match (name.try_as_str()??.parse().ok()?, SqlType::from_arrow(of).ok()?) {
        (IntervalUnit::Second, Timestamp(1..) | Time | IntervalDay) => (SECOND, MINUTE, Double),
        (IntervalUnit::Millisecond, Timestamp(4..) | Time | IntervalDay) => (MILLISECOND, MINUTE, Double),
        (IntervalUnit::Microsecond, IntervalDay) => (1, MINUTE, Int),
        (IntervalUnit::Minute, IntervalDay) => (MINUTE, HOUR, Int),
        (IntervalUnit::Hour, IntervalDay) => (HOUR, DAY, Int),
        _ => return None,
    })
}

impl Corrected {
    /// `None` if DataFusion's result is right.
    fn evaluate(&self, call: &ScalarFunctionArgs) -> Result<Option<ArrayRef>> {
        let array = |argument: &ColumnarValue| argument.to_array(call.number_rows);
        let result = match (self.name(), &call.args[..]) {
            ("to_char", [times, patterns]) => {
                // Given one constant time, DataFusion would apply the first row's pattern to all rows.
                let times = array(times)?;
                let args = vec![ColumnarValue::Array(times.clone()), patterns.clone()];
                let expanded = ScalarFunctionArgs { args, ..call.clone() };
                let original = || Ok(array(&self.0.invoke_with_args(expanded.clone())?)?);
                postgres::to_char(&times, &array(patterns)?, &original)?
            }
            ("regexp_match", [texts, patterns, flags @ ..]) => postgres::regexp_match(
                &array(texts)?,
                &array(patterns)?,
                flags.first().map(array).transpose()?.as_ref(),
            )?,
            ("regexp_like", arguments) => {
                let arguments = arguments.iter().map(|argument| match argument {
                    ColumnarValue::Array(array) => Ok(array.clone()),
                    ColumnarValue::Scalar(constant) => constant.to_array(),
                });
                postgres::regexp_like(&arguments.collect::<DfResult<Vec<_>>>()?, call.number_rows)?
            }
            ("date_part", [ColumnarValue::Scalar(name), times]) => {
                let Some((unit, period, _)) = time_field(name, &times.data_type()) else { return Ok(None) };
                postgres::time_part(&array(times)?, unit, period, &SqlType::from_arrow(call.return_type())?)?
            }
            _ => return Ok(None),
        };
        convert(&result, call.return_type()).map(Some)
    }
}

impl ScalarUDFImpl for Corrected {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn aliases(&self) -> &[String] {
        self.0.aliases()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn return_type(&self, types: &[DataType]) -> DfResult<DataType> {
        self.0.return_type(types)
    }

    fn return_field_from_args(&self, call: ReturnFieldArgs<'_>) -> DfResult<FieldRef> {
        if let ("date_part", [Some(name), _], [_, times]) = (self.name(), call.scalar_arguments, call.arg_fields)
            && let Some((.., ty)) = time_field(name, times.data_type())
        {
            return Ok(Arc::new(Field::new(self.name(), ty.to_arrow(), true)));
        }
        self.0.return_field_from_args(call)
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        match self.evaluate(&call).map_err(|error| DataFusionError::Execution(error.to_string()))? {
            Some(result) => Ok(ColumnarValue::Array(result)),
            None => self.0.invoke_with_args(call),
        }
    }
}
