//! Finds what a call means, by its name and the types of its arguments.

use super::binder::Binder;
use super::operators::{self, compare, fold};
use super::rows::{Bound, Origin};
use super::{aggregates, casts};
use crate::codec::text::to_text;
use crate::functions::{self, Call, Function, json, strings};
use crate::syntax::tree::{Aggregate, Expr};
use crate::{Error, Result, Type, Value};
use std::cmp::Ordering;

const OF_ONE_TYPE: [&str; 7] = ["is", "in", "between", "coalesce", "nullif", "greatest", "least"];

pub(super) fn unknown(name: &str, arguments: &[Bound]) -> Error {
    let types = Vec::from_iter(arguments.iter().map(|argument| argument.ty.to_string())).join(", ");
    Error::new("42883", format!("a query of pg_catalog has no function {name}({types})"))
}

/// Arithmetic of two integers. That of constants gives a constant, unless it fails.
fn calculation(operator: &str, ty: Type, operands: Vec<Bound>) -> Option<Bound> {
    let is_constant = operands.iter().all(|operand| operand.origin == Origin::Constant);
    let kernel = operators::arithmetic(operator, ty).filter(|_| !ty.is_oid())?;
    let bound = Bound::apply(ty, operands, kernel);
    if is_constant && let Ok(value) = bound.value() {
        return Some(Bound::constant(value, ty));
    }
    Some(bound)
}

impl Binder {
    pub(super) fn call(&mut self, name: &str, arguments: &[Expr]) -> Result<Bound> {
        if aggregates::NAMES.contains(&name) {
            return self.aggregate(&Aggregate {
                name: name.to_owned(),
                arguments: arguments.to_vec(),
                ..Aggregate::default()
            });
        }
        let sets = |binder: &Self| binder.scope.calls.as_ref().map(|calls| calls.sets.len());
        let (before, arguments) = (sets(self), self.exprs(arguments)?);
        match self.set_function(name, &arguments)? {
            Some(_) if sets(self) != before => Err(Error::unsupported(format!("a set as an argument of {name}"))),
            Some(relation) => self.select_set(name, relation),
            None => self.scalar(name, arguments),
        }
    }

    pub(super) fn scalar(&mut self, name: &str, arguments: Vec<Bound>) -> Result<Bound> {
        if let Some(bound) = self.array_function(name, &arguments)? {
            return Ok(bound);
        }
        // Only a query that is refused before it runs can go to DataFusion.
        if let ("regexp_replace", [_, _, _, flags @ Bound { origin: Origin::Constant, .. }]) = (name, &arguments[..]) {
            strings::check_flags(functions::text(&flags.value()?))?;
        }
        let types: Vec<Type> = arguments.iter().map(|argument| argument.ty).collect();
        if let Some(function) = functions::find(name, &types) {
            return self.listed(function, arguments);
        }
        Ok(match (name, &types[..]) {
            ("and" | "or", _) => {
                let (operands, is_all) = (self.coerce_all(arguments, Type::BOOL)?, name == "and");
                Bound::new(Type::BOOL, move || fold(is_all, operands.iter().map(Bound::value)))
            }
            ("not", [_]) => Bound::strict(Type::BOOL, self.coerce_all(arguments, Type::BOOL)?, |values| {
                Ok(Value::Bool(values[0] == Value::Bool(false)))
            }),
            ("pg_typeof", [ty]) => Bound::constant(Value::Int(ty.0.into()), Type::REGTYPE),
            ("||", [_, _]) if types.iter().any(|ty| ty.or_text().is_text()) => {
                let texts = arguments.into_iter().map(|argument| self.cast(argument, Type::TEXT));
                Bound::strict(Type::TEXT, texts.collect::<Result<_>>()?, |values| strings::join(values, ""))
            }
            ("concat", _) => Bound::apply(Type::TEXT, self.printed(arguments), |values| strings::join(values, "")),
            ("concat_ws", [_, ..]) => Bound::apply(Type::TEXT, self.printed(arguments), |values| match &values[0] {
                Value::Text(separator) => strings::join(&values[1..], separator),
                _ => Ok(Value::Null),
            }),
            ("format", [_, ..]) => Bound::apply(Type::TEXT, self.printed(arguments), strings::format),
            ("json_build_object", _) if types.len().is_multiple_of(2) && types.iter().copied().all(json::takes) => {
                Bound::apply(Type::JSON, arguments, move |values| json::object(values, &types))
            }
            _ => self.of_one_type(name, arguments)?,
        })
    }

    pub(super) fn coerce_all(&mut self, all: Vec<Bound>, ty: Type) -> Result<Vec<Bound>> {
        all.into_iter().map(|bound| self.coerce(bound, ty)).collect()
    }

    /// Values as a client would get them, which for a boolean differs from a cast.
    fn printed(&self, all: Vec<Bound>) -> Vec<Bound> {
        let print = |bound: Bound| {
            let (catalog, ty) = (self.catalog.clone(), bound.ty);
            Bound::strict(Type::TEXT, vec![bound], move |values| {
                Ok(Value::Text(to_text(&casts::named(&catalog, values[0].clone(), ty)?, ty)))
            })
        };
        all.into_iter().map(print).collect()
    }

    fn listed(&mut self, function: &'static Function, arguments: Vec<Bound>) -> Result<Bound> {
        let arguments = arguments.into_iter().zip(function.parameters).map(|(argument, ty)| self.coerce(argument, *ty));
        let (arguments, catalog) = (arguments.collect::<Result<_>>()?, self.catalog.clone());
        Ok(Bound::apply(function.result, arguments, move |values| function.apply(&Call { catalog: &catalog, values })))
    }

    /// The calls whose arguments are converted to their common type.
    fn of_one_type(&mut self, name: &str, arguments: Vec<Bound>) -> Result<Bound> {
        let refusal = unknown(name, &arguments);
        casts::common(arguments.iter().map(|argument| argument.ty)).map_err(|_| refusal.clone())?;
        let is_known = !name.contains(char::is_alphabetic) || OF_ONE_TYPE.contains(&name);
        let (all, ty) = self.unify(arguments).map_err(|error| if is_known { error } else { refusal.clone() })?;
        Ok(match (name, all.len()) {
            ("is", 2) => Bound::apply(Type::BOOL, all, |values| Ok(Value::Bool(values[0] == values[1]))),
            ("in", 2..) => Bound::apply(Type::BOOL, all[..1].to_vec(), move |left| {
                fold(false, all[1..].iter().map(|right| Ok(compare(&left[0], &right.value()?, Ordering::is_eq))))
            }),
            ("between", 3) => Bound::apply(Type::BOOL, all, |values| {
                fold(
                    true,
                    [(1, 0), (0, 2)].map(|(low, high)| Ok(compare(&values[low], &values[high], Ordering::is_le))),
                )
            }),
            ("coalesce", 1..) => Bound::new(ty, move || {
                all.iter().map(Bound::value).find(|value| !matches!(value, Ok(Value::Null))).unwrap_or(Ok(Value::Null))
            }),
            ("nullif", 2) => {
                Bound::apply(ty, all, |values| Ok(if values[0] == values[1] { Value::Null } else { values[0].clone() }))
            }
            ("greatest", 1..) => Bound::apply(ty, all, |values| Ok(aggregates::extreme(values.iter(), Ord::max))),
            ("least", 1..) => Bound::apply(ty, all, |values| Ok(aggregates::extreme(values.iter(), Ord::min))),
            (_, 2 | 3) => match operators::predicate(&self.catalog, name, ty) {
                Some(test) => Bound::apply(Type::BOOL, all, test),
                None if all.len() == 2 => calculation(name, ty, all).ok_or(refusal)?,
                None => return Err(refusal),
            },
            _ => return Err(refusal),
        })
    }
}
