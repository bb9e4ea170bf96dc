//! Reads a message as a row. `prost` checks lengths against the input, and allows 100 levels.

use super::types::{Binding, Bound, EPOCH_DAYS, Form};
use crate::avro::schema::{MICROS, NANOS};
use crate::errors::in_column;
use crate::protobuf::codec::damaged;
use crate::protobuf::widths::{self, Raw};
use crate::rows::scalar::{self, Scalar, unreadable};
use chrono::{Datelike, NaiveDate};
use keystead_sql_types::data::{Column, Row, SqlType, Value};
use keystead_stream::Result;
use prost_reflect::{DynamicMessage, Kind, Value as Proto};
use std::borrow::Cow;

pub(super) fn row(binding: &Binding, columns: &[Column], bytes: &[u8], defaults: bool) -> Result<Row> {
    fields(binding, columns, &DynamicMessage::decode(binding.message.clone(), bytes).map_err(damaged)?, defaults)
}

/// Refuses a number in these columns that has lost bits, for a message that does not name its schema.
pub(super) fn check_widths(binding: &Binding, columns: &[Column], bytes: &[u8]) -> Result<()> {
    for (number, value) in widths::values(bytes) {
        let Ok(at) = binding.fields.binary_search_by_key(&number, |bound| bound.field.number()) else { continue };
        let Bound { column, field, form, .. } = &binding.fields[at];
        let Column { name, ty, .. } = &columns[*column];
        let checked = match (form, value, ty) {
            (_, _, SqlType::Null) => Ok(()),
            (Form::Row(inner), Raw::Bytes(bytes), SqlType::Row(columns)) => check_widths(inner, columns, bytes),
            (Form::Row(inner), Raw::Bytes(bytes), SqlType::Array(row)) => check_widths(inner, row.fields(), bytes),
            (Form::Row(inner), Raw::Bytes(entry), SqlType::Map(_, row)) => {
                let keys = field.kind().as_message().and_then(|entry| entry.get_field(1));
                widths::values(entry).try_for_each(|part| match (part, &keys) {
                    ((1, key), Some(keys)) => widths::check(keys, key, 0),
                    ((2, Raw::Bytes(bytes)), _) => check_widths(inner, row.fields(), bytes),
                    _ => Ok(()),
                })
            }
            _ => widths::check(field, value, 0),
        };
        checked.map_err(|error| in_column(error, name))?;
    }
    Ok(())
}

fn fields(binding: &Binding, columns: &[Column], message: &DynamicMessage, defaults: bool) -> Result<Row> {
    let mut row = vec![Value::Null; columns.len()];
    for Bound { column, field, key, form } in &binding.fields {
        let Column { name, ty, .. } = &columns[*column];
        // The empty date is not a date.
        let has_default = !field.supports_presence() || (defaults && !matches!(form, Form::Date));
        // The message may have the writer's type, so only the numbers are the same.
        let is_set = message.has_field_by_number(field.number());
        if *ty == SqlType::Null || !(has_default || is_set) {
            continue;
        }
        let value = message.get_field_by_number(field.number()).filter(|_| is_set || !field.supports_presence());
        let value = value.unwrap_or_else(|| Cow::Owned(Proto::default_value_for_field(field)));
        let read = match (&*value, ty, key) {
            (Proto::List(items), SqlType::Array(element), _) => {
                items.iter().map(|item| single(form, item, element, defaults)).collect::<Result<_>>().map(Value::List)
            }
            (Proto::Map(entries), SqlType::Map(keys, values), Some(key)) => entries
                .iter()
                .map(|(name, value)| {
                    Ok((single(key, &name.clone().into(), keys, defaults)?, single(form, value, values, defaults)?))
                })
                .collect::<Result<_>>()
                .and_then(|entries| scalar::map(entries, ty)),
            (Proto::List(_) | Proto::Map(_), ..) => Err(unreadable("a repeated field", ty)),
            (_, SqlType::Array(_) | SqlType::Map(..), _) => Err(unreadable("a field that is not repeated", ty)),
            (value, ..) => single(form, value, ty, defaults),
        };
        row[*column] = read.map_err(|error| in_column(error, name))?;
    }
    Ok(row)
}

fn single(form: &Form, value: &Proto, ty: &SqlType, defaults: bool) -> Result<Value> {
    let invalid = || unreadable("a message with an invalid value", ty);
    let scalar = match (value, form) {
        (Proto::Bool(value), _) => Scalar::Bool(*value),
        (Proto::EnumNumber(number), Form::Plain(Kind::Enum(names))) if *ty == SqlType::String => {
            let unknown = || {
                unreadable(&format!("the unknown enum value {number}"), ty)
                    .with_remedy("update the schema, or declare the column as INT")
            };
            return Ok(Value::Text(names.get_value(*number).ok_or_else(unknown)?.name().to_owned()));
        }
        (Proto::I32(number) | Proto::EnumNumber(number), _) => Scalar::Int((*number).into()),
        (Proto::I64(number), _) => Scalar::Int(*number),
        (Proto::U32(number), _) => Scalar::Int((*number).into()),
        (Proto::U64(number), _) => Scalar::Decimal((*number).into(), 0),
        (Proto::F32(number), _) => Scalar::Float((*number).into()),
        (Proto::F64(number), _) => Scalar::Float(*number),
        (Proto::String(text), _) => Scalar::Text(text),
        (Proto::Bytes(bytes), _) => Scalar::Bytes(bytes),
        (Proto::Message(message), Form::Row(binding)) => {
            return fields(binding, ty.fields(), message, defaults).map(Value::List);
        }
        (Proto::Message(message), Form::Wrapper(_)) => {
            return single(form, &*message.get_field_by_number(1).ok_or_else(invalid)?, ty, defaults);
        }
        (Proto::Message(message), _) => well_known(form, message).ok_or_else(invalid)?,
        _ => return Err(invalid()),
    };
    scalar.to_sql(ty)
}

fn well_known(form: &Form, message: &DynamicMessage) -> Option<Scalar<'static>> {
    let field = |number| message.get_field_by_number(number);
    let below = |number, limit: i64| Some(i64::from(field(number)?.as_i32()?)).filter(|it| (0..limit).contains(it));
    Some(match form {
        Form::Timestamp => {
            Scalar::Timestamp(field(1)?.as_i64()?.checked_mul(MICROS)?.checked_add(below(2, NANOS)? / 1_000)?, MICROS)
        }
        Form::Time => {
            Scalar::Time(((below(1, 24)? * 60 + below(2, 60)?) * 60 + below(3, 60)?) * NANOS + below(4, NANOS)?, NANOS)
        }
        Form::Date => {
            let year = below(1, 10_000).filter(|year| *year > 0)?;
            let date = NaiveDate::from_ymd_opt(year as i32, below(2, 13)? as u32, below(3, 32)? as u32)?;
            Scalar::Date(i64::from(date.num_days_from_ce()) - EPOCH_DAYS)
        }
        Form::Decimal => Scalar::decimal(field(1)?.as_bytes()?, field(3)?.as_i32()?).ok()?,
        _ => return None,
    })
}
