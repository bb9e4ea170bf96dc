//! Converts parameters from Postgres' types, and results to them.

use super::wire::{Failure, Result};
use crate::data::{Column, SqlType, Value, arrow};
use crate::planner::Parameter;
use crate::results::{for_postgres, is_foreign};
use crate::session::Rows;
use arrow_pg::datatypes::df::deserialize_parameters;
use arrow_pg::datatypes::{arrow_schema_to_pg_fields, into_pg_type};
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::common::{ParamValues, ScalarValue};
use futures::StreamExt;
use futures::stream::BoxStream;
use pgwire::api::Type;
use pgwire::api::portal::{Format, Portal};
use pgwire::api::results::FieldInfo;
use pgwire::api::stmt::StoredStatement;
use pgwire::messages::PgWireBackendMessage as Backend;
use pgwire::messages::data::RowDescription;
use pgwire::messages::extendedquery::Bind;
use std::sync::Arc;

/// The first column of a changelog.
const KIND_COLUMN: &str = "__op";

/// A `Bind` message's parameters, and the format that it asks for.
pub(super) fn parameters(bind: &Bind, types: &[Type]) -> Result<(Vec<Parameter>, Format)> {
    let (given, formats) = (bind.parameters.len(), bind.parameter_format_codes.len());
    if given != types.len() || formats > 1 && formats != given {
        let needed = types.len();
        return Err(Failure::protocol(format!(
            "{given} parameters in {formats} formats are given; {needed} are needed"
        )));
    }
    let statement = StoredStatement::new(String::new(), (), types.iter().map(or_text).map(Some).collect());
    let portal = Portal::try_new(bind, Arc::new(statement))?;
    let ParamValues::List(scalars) = deserialize_parameters(&portal, &[])? else {
        return Err(Failure::protocol("parameters have no names"));
    };
    if scalars.len() != given {
        return Err(Failure::new("0A000", "a parameter's type is not supported"));
    }
    let parameters = scalars.iter().zip(placeholders(types)).map(|(scalar, (_, ty))| match &scalar.value {
        null if null.is_null() => Ok((Value::Null, ty)),
        // arrow-pg leaves the zeros of 0.05 out of its precision.
        ScalarValue::Decimal128(Some(digits), _, scale) => {
            let precision = digits.unsigned_abs().checked_ilog10().map_or(1, |log| log as u8 + 1);
            Ok((Value::Decimal(*digits), SqlType::Decimal(precision.max(scale.unsigned_abs()), *scale)))
        }
        other => arrow::from_scalar(other),
    });
    Ok((parameters.collect::<Result<_, _>>()?, portal.result_column_format))
}

/// A parameter without a type is text, which the planner casts to the type that its place needs.
pub(super) fn or_text(ty: &Type) -> Type {
    if *ty == Type::UNKNOWN { Type::TEXT } else { ty.clone() }
}

pub(super) fn parameter_type(ty: &SqlType) -> Option<Type> {
    into_pg_type(&ty.to_arrow()).ok().filter(|_| !is_foreign(ty) && !matches!(ty, SqlType::Array(_)))
}

/// Parameters that have these types and no values.
pub(super) fn placeholders(types: &[Type]) -> Vec<Parameter> {
    let ty = |ty: &Type| match *ty {
        Type::BOOL => SqlType::Boolean,
        Type::INT2 => SqlType::SmallInt,
        Type::INT4 | Type::OID => SqlType::Int,
        Type::INT8 => SqlType::BigInt,
        Type::FLOAT4 => SqlType::Float,
        Type::FLOAT8 => SqlType::Double,
        Type::NUMERIC => SqlType::Decimal(38, 18),
        Type::BYTEA => SqlType::Bytes,
        Type::DATE => SqlType::Date,
        Type::TIME => SqlType::Time,
        Type::TIMESTAMP | Type::TIMESTAMPTZ => SqlType::Timestamp(6),
        Type::INTERVAL => SqlType::IntervalDay,
        _ => SqlType::String,
    };
    types.iter().map(|each| (Value::Null, ty(each))).collect()
}

pub(super) fn fields(schema: &Schema, format: &Format) -> Result<Arc<Vec<FieldInfo>>> {
    if let Format::Individual(codes) = format
        && codes.len() != schema.fields().len()
    {
        return Err(Failure::protocol(format!(
            "{} formats are given for {} columns",
            codes.len(),
            schema.fields().len()
        )));
    }
    Ok(Arc::new(arrow_schema_to_pg_fields(schema, format, None)?))
}

pub(super) fn types(fields: &[FieldInfo]) -> Vec<Type> {
    fields.iter().map(|field| field.datatype().clone()).collect()
}

pub(super) fn description(fields: &[FieldInfo]) -> Backend {
    Backend::RowDescription(RowDescription::new(fields.iter().map(Into::into).collect()))
}

/// A column as Postgres clients see it.
pub(super) fn column(column: &Column) -> Column {
    Column::new(
        column.name.replace('\0', " "),
        if is_foreign(&column.ty) { SqlType::String } else { column.ty.clone() },
    )
}

/// A result in the form that arrow-pg encodes.
pub(super) fn batches(rows: Rows) -> (SchemaRef, BoxStream<'static, Result<RecordBatch>>) {
    let Rows { columns: own, is_updating, changes, .. } = rows;
    let kind_column = is_updating.then(|| Column::new(KIND_COLUMN, SqlType::String));
    let columns: Vec<Column> = kind_column.into_iter().chain(own.iter().map(column)).collect();
    let schema = arrow::schema(&columns);
    let batches = changes.map(move |page| Ok(for_postgres(page?, &own, is_updating, &columns)?));
    (schema, batches.boxed())
}
