//! The parameters of a `Bind` message, and the description of a result.

use super::wire::{Failure, Result};
use crate::codec::{self, Field, Typed};
use crate::{Type, Value};
use pgwire::messages::PgWireBackendMessage as Backend;
use pgwire::messages::data::{FieldDescription, RowDescription};
use pgwire::messages::extendedquery::Bind;

/// What a client gives a statement.
#[derive(Default)]
pub struct Arguments {
    pub parameters: Vec<Typed>,
    /// The parameters' types in Postgres.
    pub types: Vec<Type>,
    /// The formats of the result's columns.
    pub formats: Vec<i16>,
}

/// Whether each of so many values is binary. No code means text, and one code stands for all.
fn are_binary(codes: &[i16], count: usize) -> Result<impl Iterator<Item = bool>> {
    if codes.len() > 1 && codes.len() != count {
        return Err(Failure::protocol(format!("{} formats are given for {count} values", codes.len())));
    }
    Ok((0..count).map(|at| codes.get(at).or(codes.first()) == Some(&1)))
}

impl Arguments {
    pub fn read(bind: &Bind, types: Vec<Type>, is_query: bool) -> Result<Self> {
        let (given, needed) = (bind.parameters.len(), types.len());
        if given != needed {
            return Err(Failure::protocol(format!("{given} parameters are given; {needed} are needed")));
        }
        let all = bind.parameters.iter().zip(&types).zip(are_binary(&bind.parameter_format_codes, given)?);
        let parameters = all.map(|((bytes, ty), is_binary)| {
            // The column that it is written to decides about an offset.
            let stays_text = !is_query
                && !is_binary
                && *ty == Type::TIMESTAMP
                && bytes.as_deref().is_some_and(keystead_sql_tables::has_offset);
            codec::decode(bytes.as_deref(), if stays_text { Type::UNKNOWN } else { *ty }, is_binary)
        });
        Ok(Arguments {
            parameters: parameters.collect::<Result<_, _>>()?,
            types,
            formats: bind.result_column_format_codes.clone(),
        })
    }

    /// Parameters that have these types and no values.
    pub fn placeholders(types: &[Type]) -> Self {
        Arguments {
            parameters: types.iter().map(|ty| (Value::Null, ty.own())).collect(),
            types: types.to_vec(),
            formats: Vec::new(),
        }
    }
}

/// Whether a parameter cannot be read without its type. Others are strings, which the planner casts where it needs to.
pub fn needs_types(bind: &Bind, types: &[Type]) -> Result<bool> {
    let mut all =
        bind.parameters.iter().zip(types).zip(are_binary(&bind.parameter_format_codes, bind.parameters.len())?);
    let is_special = |bytes: &[u8]| bytes.starts_with(b"{") || bytes.starts_with(b"\\x");
    Ok(all.any(|((bytes, ty), is_binary)| {
        *ty == Type::UNKNOWN && bytes.as_deref().is_some_and(|bytes| is_binary || is_special(bytes))
    }))
}

pub fn formatted(mut fields: Vec<Field>, formats: &[i16]) -> Result<Vec<Field>> {
    are_binary(formats, fields.len())?.zip(&mut fields).for_each(|(is_binary, field)| field.is_binary = is_binary);
    Ok(fields)
}

/// Whether a client that was told of these fields can read those. It finds columns by their old positions.
pub fn is_as_described(told: &[Field], fields: &[Field]) -> bool {
    let has_moved =
        |old: &Field, new: &Field| old.name != new.name && fields.iter().any(|other| other.name == old.name);
    told.len() == fields.len() && told.iter().zip(fields).all(|(old, new)| old.ty == new.ty && !has_moved(old, new))
}

pub fn description(fields: &[Field]) -> Backend {
    let described = |Field { name, ty, own, is_binary }: &Field| {
        FieldDescription::new(name.clone(), 0, 0, ty.0, ty.length(), Type::modifier(own), (*is_binary).into())
    };
    Backend::RowDescription(RowDescription::new(fields.iter().map(described).collect()))
}

/// Gives each parameter that has no type the first one that was found for its index.
pub fn complete(types: &mut [Type], found: &[(usize, Type)]) {
    for (at, new) in found {
        if let Some(ty @ &mut Type::UNKNOWN) = types.get_mut(*at) {
            *ty = *new;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keystead_sql_streaming::data::{Column, SqlType};

    #[test]
    fn columns_that_change_places_are_another_result() {
        let fields = |names: [&str; 2]| names.map(|name| Field::of(&Column::new(name, SqlType::Int)));
        assert!(is_as_described(&fields(["a", "b"]), &fields(["a", "c"])));
        assert!(!is_as_described(&fields(["a", "b"]), &fields(["b", "a"])));
    }
}
