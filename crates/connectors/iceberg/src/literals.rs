//! Fits values to a table's types, without rounding.
//!
//! A wrong name or type would hit every row, so it stops the pipeline. A wrong value follows the error policy.

use crate::{Value, fatal};
use iceberg::spec::{Literal, Map, NestedField, PrimitiveType, Struct, StructType, Type};
use keystead_connectors::errors::quoted;
use keystead_stream::{Error, ErrorKind, Result};
use uuid::Uuid;

pub(crate) const DAY_MICROS: i64 = 86_400_000_000;
/// About 250,000 years. Calendars end soon after, and with them the transforms of partitions.
const MAX_DAYS: u64 = 89_000_000;
const ADAPT: &str = "change the Iceberg table and resume the pipeline, or change the pipeline's columns";

pub(crate) fn fit<'a>(values: impl IntoIterator<Item = &'a (String, Value)>, ty: &StructType) -> Result<Struct> {
    let fields = ty.fields();
    let (mut literals, mut next) = (vec![None; fields.len()], 0);
    for (name, value) in values {
        // Columns usually come in the table's order.
        let at = (next..fields.len()).chain(0..next).find(|at| fields[*at].name == *name);
        let at = at.ok_or_else(|| fatal(format!("the table has no column {}", quoted(name)), ADAPT))?;
        literals[at] = literal(value, &fields[at])?;
        next = at + 1;
    }
    match fields.iter().zip(&literals).find(|(field, literal)| field.required && literal.is_none()) {
        Some((field, _)) => Err(fatal(format!("the required column {} is not written", quoted(&field.name)), ADAPT)),
        None => Ok(literals.into_iter().collect()),
    }
}

fn literal(value: &Value, field: &NestedField) -> Result<Option<Literal>> {
    use {PrimitiveType as P, Type::Primitive};
    let column = || format!("the column {} of type {}", quoted(&field.name), field.field_type);
    let refused = |what: &str| {
        Error::new(ErrorKind::BadInput, format!("{} cannot hold {what}", column()))
            .with_remedy("correct or filter such rows, or change the column")
    };
    let scaled = |scale: u32| match *value {
        Value::Int(number) => rescaled(number.into(), 0, scale),
        Value::Decimal(digits, from) => rescaled(digits, from.into(), scale),
        _ => None,
    };
    let fitted = match (value, &*field.field_type) {
        (Value::Null, _) => return if field.required { Err(refused("NULL")) } else { Ok(None) },
        (Value::Bool(it), Primitive(P::Boolean)) => Some(Literal::bool(*it)),
        (Value::Int(_) | Value::Decimal(..), Primitive(P::Int)) => {
            scaled(0).and_then(|it| i32::try_from(it).ok()).map(Literal::int)
        }
        (Value::Int(_) | Value::Decimal(..), Primitive(P::Long)) => {
            scaled(0).and_then(|it| i64::try_from(it).ok()).map(Literal::long)
        }
        (Value::Int(_) | Value::Decimal(..), Primitive(P::Decimal { precision, scale })) => {
            scaled(*scale).filter(|it| it.unsigned_abs() < 10u128.saturating_pow(*precision)).map(Literal::decimal)
        }
        (&Value::Float(it), Primitive(P::Float)) => {
            (it.is_nan() || f64::from(it as f32) == it).then(|| Literal::float(it as f32))
        }
        (&Value::Float(it), Primitive(P::Double)) => Some(Literal::double(it)),
        (Value::Text(it), Primitive(P::String)) => Some(Literal::string(it)),
        (Value::Text(it), Primitive(P::Uuid)) => it.parse().ok().map(Literal::uuid),
        (Value::Bytes(it), Primitive(P::Uuid)) => Uuid::from_slice(it).ok().map(Literal::uuid),
        (Value::Bytes(it), Primitive(P::Binary)) => Some(Literal::binary(it.clone())),
        (Value::Bytes(it), Primitive(P::Fixed(size))) => (it.len() as u64 == *size).then(|| Literal::fixed(it.clone())),
        (&Value::Date(it), Primitive(P::Date)) => (it.unsigned_abs() < MAX_DAYS).then(|| Literal::date(it as i32)),
        (&Value::Time(it), Primitive(P::Time)) => (0..DAY_MICROS).contains(&it).then(|| Literal::long(it)),
        (&Value::Timestamp(it), Primitive(P::Timestamp | P::Timestamptz)) => {
            ((it / DAY_MICROS).unsigned_abs() < MAX_DAYS).then(|| Literal::long(it))
        }
        (Value::Struct(row), Type::Struct(ty)) => Some(Literal::Struct(fit(&row.0, ty)?)),
        (Value::List(items), Type::List(ty)) => {
            Some(Literal::List(items.iter().map(|it| literal(it, &ty.element_field)).collect::<Result<_>>()?))
        }
        (Value::Map(entries), Type::Map(ty)) => {
            let mut map = Map::new();
            for (key, value) in entries {
                let key = literal(key, &ty.key_field)?.ok_or_else(|| refused("NULL as a key"))?;
                map.insert(key, literal(value, &ty.value_field)?);
            }
            Some(Literal::Map(map))
        }
        _ => return Err(fatal(format!("{} is written with another type", column()), ADAPT)),
    };
    fitted.map(Some).ok_or_else(|| refused("this value"))
}

fn rescaled(digits: i128, from: u32, to: u32) -> Option<i128> {
    let factor = 10i128.checked_pow(from.abs_diff(to))?;
    if to >= from { digits.checked_mul(factor) } else { (digits % factor == 0).then(|| digits / factor) }
}

/// The value of the field with this id, also in nested structs.
pub(crate) fn find<'a>(row: &'a Struct, ty: &StructType, id: i32) -> Option<&'a Literal> {
    ty.fields().iter().zip(row.iter()).find_map(|(field, value)| match (&*field.field_type, value?) {
        (Type::Struct(ty), Literal::Struct(row)) => find(row, ty, id),
        (_, value) => (field.id == id).then_some(value),
    })
}
