//! Converts values to and from DataFusion's scalars.

use datafusion::arrow::datatypes::IntervalMonthDayNano;
use datafusion::common::ScalarValue;
use keystead_sql_types::data::arrow::{to_array, to_values};
use keystead_sql_types::data::{SqlType, Value};
use keystead_stream::Result;

/// A value as a DataFusion scalar.
pub fn to_scalar(value: &Value, ty: &SqlType) -> Result<ScalarValue> {
    Ok(ScalarValue::try_from_array(&to_array(ty, [value].into_iter())?, 0)?)
}

/// The value and type of a DataFusion scalar.
pub(crate) fn from_scalar(scalar: &ScalarValue) -> Result<(Value, SqlType)> {
    match scalar {
        ScalarValue::IntervalMonthDayNano(Some(IntervalMonthDayNano { months, days: 0, nanoseconds: 0 }))
            if *months != 0 =>
        {
            Ok((Value::Int((*months).into()), SqlType::IntervalMonth))
        }
        _ => Ok((to_values(&scalar.to_array()?)?.remove(0), SqlType::from_arrow(&scalar.data_type())?)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keystead_sql_types::data::testing::{random_value, types};
    use rand::prelude::*;

    #[test]
    fn a_value_and_its_type_survive_as_a_scalar() {
        let mut random = StdRng::seed_from_u64(2);
        for ty in types() {
            for _ in 0..300 {
                let value = random_value(&mut random, &ty);
                assert_eq!(from_scalar(&to_scalar(&value, &ty).unwrap()), Ok((value, ty.clone())));
            }
        }
    }
}
