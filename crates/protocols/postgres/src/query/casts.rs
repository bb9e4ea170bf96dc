//! Casts, written or implied.

use super::binder::Binder;
use super::rows::{Bound, Origin, weight};
use crate::catalog::Catalog;
use crate::codec::text;
use crate::{Error, Result, Type, Value};

pub(super) fn common(types: impl IntoIterator<Item = Type>) -> Result<Type> {
    let both = |first: Type, second: Type| {
        first.common(second).ok_or_else(|| Error::new("42804", format!("types {first} and {second} cannot be matched")))
    };
    types.into_iter().try_fold(Type::UNKNOWN, both).map(Type::or_text)
}

/// Whether the values of both types are held and compared alike.
fn are_alike(first: Type, second: Type) -> bool {
    first == second || first.is_text() && second.is_text() || first.is_integer() && second.is_integer()
}

fn can_cast(from: Type, to: Type) -> bool {
    let is_number = |ty: Type| ty.is_integer() || ty.is_float();
    match (from.element(), to.element()) {
        // Their values need a scale or a unit, which a `Type` lacks.
        (_, element) if matches!(element.unwrap_or(to), Type::NUMERIC | Type::INTERVAL) => false,
        (Some(from), Some(to)) => can_cast(from, to),
        _ if to.is_text() => from.properties().is_some() && (to != Type::CHAR || from.or_text().is_text()),
        (_, element) if from.or_text().is_text() => {
            let to = element.unwrap_or(to);
            to.own() != Type::TEXT.own() || to.is_text()
        }
        _ => {
            from == to
                || is_number(from) && is_number(to)
                || matches!((from, to), (Type::BOOL, Type::INT4) | (Type::INT4, Type::BOOL))
        }
    }
}

pub(super) fn in_range(number: Option<i64>, ty: Type) -> Result<Value> {
    let fits = |number: &i64| if ty.is_oid() { u32::try_from(*number).is_ok() } else { ty.own().holds(*number) };
    number.filter(fits).map(Value::Int).ok_or_else(|| Error::new("22003", format!("{ty} out of range")))
}

/// Replaces the ids in a `regclass` and its like with names.
pub(super) fn named(catalog: &Catalog, value: Value, ty: Type) -> Result<Value> {
    match value {
        Value::Int(oid) if ty.is_reference() => catalog.name_of(ty, oid).map(Value::Text),
        Value::List(_) if ty.element().is_some_and(Type::is_reference) => convert(catalog, value, ty, Type::TEXT_ARRAY),
        _ => Ok(value),
    }
}

pub(super) fn convert(catalog: &Catalog, value: Value, from: Type, to: Type) -> Result<Value> {
    Ok(match (value, to.element()) {
        (value, _) if value.is_null() || from == to => value,
        (Value::List(parts), Some(to)) => {
            let from = from.element().unwrap_or(Type::TEXT);
            Value::List(parts.into_iter().map(|part| convert(catalog, part, from, to)).collect::<Result<_>>()?)
        }
        (Value::Text(text), Some(element)) if element.is_reference() => {
            convert(catalog, text::read(&text, to)?.0, Type::TEXT_ARRAY, to)?
        }
        (Value::Text(name), _) if to.is_reference() => Value::Int(name.parse().or_else(|_| catalog.oid_of(to, &name))?),
        (Value::Text(text), _) if to == Type::CHAR => Value::Text(text.chars().take(1).collect()),
        (Value::Text(text), element) => {
            let commas = || text.bytes().filter(|byte| b", ".contains(byte)).count();
            keystead_sql_streaming::budget::fits(element.map_or(0, |_| commas() * size_of::<crate::codec::Typed>()))?;
            text::read(&text, to)?.0
        }
        (Value::Bool(truth), _) if to.is_text() => Value::Text(truth.to_string()),
        (value, _) if to.is_text() => Value::Text(text::to_text(&named(catalog, value, from)?, from)),
        (Value::Bool(truth), _) => Value::Int(truth.into()),
        (Value::Int(number), _) if to == Type::BOOL => Value::Bool(number != 0),
        (Value::Int(number), _) if to.is_float() => convert(catalog, Value::Float(number as f64), Type::FLOAT8, to)?,
        (Value::Int(number), _) => in_range(Some(number), to)?,
        (Value::Float(number), _) if to.is_integer() => in_range(format!("{number:.0}").parse().ok(), to)?,
        (Value::Float(number), _) if to == Type::FLOAT4 => Value::Float((number as f32).into()),
        (value, _) => value,
    })
}

impl Binder {
    pub(super) fn cast(&mut self, bound: Bound, to: Type) -> Result<Bound> {
        let (from, origin, catalog) = (bound.ty, bound.origin, self.catalog.clone());
        if from == to {
            return Ok(bound);
        }
        if !(can_cast(from, to) || origin == Origin::Constant && bound.value()?.is_null()) {
            return Err(Error::unsupported(format!("a cast from {from} to {to}")));
        }
        if let Origin::Parameter(at) = origin
            && self.parameter_types[at] == Type::UNKNOWN
        {
            self.parameter_types[at] = to;
        }
        let cast = Bound::apply(to, vec![bound], move |values| convert(&catalog, values[0].clone(), from, to));
        if !matches!(origin, Origin::Constant | Origin::Parameter(_)) {
            return Ok(cast);
        }
        let value = cast.value()?;
        self.charge(weight(std::slice::from_ref(&value)))?;
        Ok(Bound::constant(value, to))
    }

    /// Converts a value for a place that needs a type.
    pub(super) fn coerce(&mut self, bound: Bound, to: Type) -> Result<Bound> {
        if !(bound.ty.is_text() && to.is_reference()) {
            common([bound.ty, to])?;
        }
        self.cast(bound, to)
    }

    /// Converts values to their common type.
    pub(super) fn unify(&mut self, all: Vec<Bound>) -> Result<(Vec<Bound>, Type)> {
        let ty = common(all.iter().map(|bound| bound.ty))?;
        // A column stays one, so that a join can search it.
        let convert =
            |bound: Bound| if are_alike(bound.ty, ty) { Ok(Bound { ty, ..bound }) } else { self.cast(bound, ty) };
        Ok((all.into_iter().map(convert).collect::<Result<_>>()?, ty))
    }
}
