//! The functions and operators of arrays, which have one dimension.

use super::binder::Binder;
use super::casts::common;
use super::rows::Bound;
use crate::functions::{elements, number, strings, text};
use crate::{Error, Result, Type, Value};
use std::collections::BTreeSet;

pub(super) fn array_of(element: Type) -> Result<Type> {
    element.or_text().array().ok_or_else(|| Error::unsupported(format!("an array of {element}")))
}

/// The elements of an array with their subscripts.
pub(super) fn numbered(array: &Value, ty: Type) -> impl Iterator<Item = (i64, &Value)> {
    (i64::from(!ty.is_vector())..).zip(elements(array))
}

fn concatenate(arrays: &[Value]) -> Result<Value> {
    let joined = || Value::List(arrays.iter().flat_map(elements).cloned().collect());
    Ok(if arrays.iter().all(Value::is_null) { Value::Null } else { joined() })
}

impl Binder {
    /// Gives an array and a value the same type of element.
    pub(super) fn array_and_element(&mut self, array: Bound, value: Bound) -> Result<Vec<Bound>> {
        let element = common([array.ty.element().unwrap_or(Type::UNKNOWN), value.ty])?;
        Ok(vec![self.coerce(array, array_of(element)?)?, self.cast(value, element)?])
    }

    pub(super) fn array_function(&mut self, name: &str, arguments: &[Bound]) -> Result<Option<Bound>> {
        let has_array = arguments.iter().any(|argument| argument.ty.element().is_some());
        Ok(Some(match (name, arguments) {
            ("array", _) => {
                let (all, ty) = self.unify(arguments.to_vec())?;
                Bound::apply(array_of(ty)?, all, |values| Ok(Value::List(values.to_vec())))
            }
            ("||" | "array_cat" | "array_append" | "array_prepend", [_, _]) if has_array => {
                let takes_arrays = matches!(name, "||" | "array_cat");
                let as_array =
                    |side: &Bound| match side.ty.element().is_some() || side.ty == Type::UNKNOWN && takes_arrays {
                        true => Ok(side.clone()),
                        false => self.scalar("array", vec![side.clone()]),
                    };
                let sides = arguments.iter().map(as_array).collect::<Result<_>>()?;
                self.unify(sides).map(|(sides, ty)| Bound::apply(ty, sides, concatenate))?
            }
            ("@>" | "<@" | "&&", [_, _]) if has_array => {
                let (outer, needs_all) = (usize::from(name == "<@"), name != "&&");
                Bound::strict(Type::BOOL, self.unify(arguments.to_vec())?.0, move |values| {
                    let present: BTreeSet<&Value> =
                        elements(&values[outer]).iter().filter(|value| !value.is_null()).collect();
                    let has_exception =
                        elements(&values[1 - outer]).iter().any(|value| present.contains(value) != needs_all);
                    Ok(Value::Bool(has_exception != needs_all))
                })
            }
            (_, [array, rest @ ..]) => return self.of_array(name, array.clone(), rest),
            _ => return Ok(None),
        }))
    }

    fn of_array(&mut self, name: &str, array: Bound, rest: &[Bound]) -> Result<Option<Bound>> {
        let ty = array.ty;
        let Some(element) = ty.element() else { return Ok(None) };
        let mut with_numbers =
            || self.coerce_all(rest.to_vec(), Type::INT4).map(|rest| [vec![array.clone()], rest].concat());
        Ok(Some(match (name, rest) {
            ("[]", [_]) => Bound::strict(element, with_numbers()?, move |values| {
                Ok(numbered(&values[0], ty)
                    .find(|(at, _)| *at == number(&values[1]))
                    .map_or(Value::Null, |(_, value)| value.clone()))
            }),
            ("[]", [_, _]) => Bound::strict(array_of(element)?, with_numbers()?, move |values| {
                let slice =
                    numbered(&values[0], ty).filter(|(at, _)| (number(&values[1])..=number(&values[2])).contains(at));
                Ok(Value::List(slice.map(|(_, value)| value.clone()).collect()))
            }),
            ("cardinality", []) => {
                Bound::strict(Type::INT4, vec![array], |values| Ok(Value::Int(elements(&values[0]).len() as i64)))
            }
            ("array_length" | "array_lower" | "array_upper", [_]) => {
                let (is_lower, shift) = (name == "array_lower", i64::from(ty.is_vector() && name != "array_length"));
                Bound::strict(Type::INT4, with_numbers()?, move |values| {
                    match (elements(&values[0]).len() as i64, number(&values[1])) {
                        (length @ 1.., 1) => Ok(Value::Int(if is_lower { 1 } else { length } - shift)),
                        _ => Ok(Value::Null),
                    }
                })
            }
            ("array_position", [value]) => {
                Bound::apply(Type::INT4, self.array_and_element(array, value.clone())?, move |values| {
                    Ok(numbered(&values[0], ty)
                        .find(|(_, value)| **value == values[1])
                        .map_or(Value::Null, |(at, _)| Value::Int(at)))
                })
            }
            ("array_remove", [value]) => {
                let operands = self.array_and_element(array, value.clone())?;
                Bound::apply(operands[0].ty, operands, |values| match &values[0] {
                    Value::List(all) => {
                        Ok(Value::List(all.iter().filter(|value| **value != values[1]).cloned().collect()))
                    }
                    _ => Ok(Value::Null),
                })
            }
            ("array_to_string", [separator]) if element != Type::BOOL => {
                let operands = vec![self.cast(array, Type::TEXT_ARRAY)?, self.coerce(separator.clone(), Type::TEXT)?];
                Bound::strict(Type::TEXT, operands, |values| strings::join(elements(&values[0]), text(&values[1])))
            }
            _ => return Ok(None),
        }))
    }
}
