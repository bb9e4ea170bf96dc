//! `x = ANY(array)`. DataFusion plans it as `array_has`, which takes a `NULL` element for a mismatch.

use crate::expr::rewrite::postgres::EQUALS_ANY;
use datafusion::arrow::array::{Array, AsArray, BooleanArray};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{DFSchema, Result};
use datafusion::functions_nested::array_has::ArrayHas;
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr};
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature};
use datafusion::sql::sqlparser::ast::BinaryOperator;
use std::sync::Arc;

/// Plans the operator [`EQUALS_ANY`].
#[derive(Debug)]
pub struct Membership;

impl ExprPlanner for Membership {
    fn plan_binary_op(&self, raw: RawBinaryExpr, _: &DFSchema) -> Result<PlannerResult<RawBinaryExpr>> {
        Ok(match &raw.op {
            BinaryOperator::Custom(name) if name == EQUALS_ANY => {
                PlannerResult::Planned(ScalarUDF::from(EqualsAny::default()).call(vec![raw.right, raw.left]))
            }
            _ => PlannerResult::Original(raw),
        })
    }
}

#[derive(Debug, Default, PartialEq, Eq, Hash)]
struct EqualsAny(ArrayHas);

impl ScalarUDFImpl for EqualsAny {
    /// The budget and the typing of parameters know it by this name.
    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_name(&self, arguments: &[Expr]) -> Result<String> {
        Ok(format!("any_{}", self.0.schema_name(arguments)?))
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.0.return_type(types)
    }

    fn simplify(&self, arguments: Vec<Expr>, context: &SimplifyContext) -> Result<ExprSimplifyResult> {
        self.0.simplify(arguments, context)
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let (arrays, rows) = (call.args[0].to_array(1)?, call.number_rows);
        let elements = |row: usize| match arrays.data_type() {
            _ if arrays.is_null(row) => None,
            DataType::List(_) => Some(arrays.as_list::<i32>().value(row)),
            DataType::LargeList(_) => Some(arrays.as_list::<i64>().value(row)),
            _ => arrays.as_fixed_size_list_opt().map(|lists| lists.value(row)),
        };
        let found = self.0.invoke_with_args(call)?.into_array(rows)?;
        // A constant array has one row, which stands for all.
        let corrected = found.as_boolean().iter().enumerate().map(|(row, found)| match elements(row % arrays.len())? {
            all if all.is_empty() => Some(false),
            all => found.filter(|is_found| *is_found || all.logical_null_count() == 0),
        });
        Ok(ColumnarValue::Array(Arc::new(BooleanArray::from_iter(corrected))))
    }
}
