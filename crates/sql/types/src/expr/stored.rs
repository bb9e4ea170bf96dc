//! Serializes an expression as a flat list in postfix order, because JSON readers limit nesting.

use super::Expr;
use crate::data::{SqlType, Value};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::borrow::Cow;

/// Deeper expressions are refused when they are read. The planner makes none.
const MAX_DEPTH: usize = 2_000;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Item<'a> {
    Column(usize),
    Literal(Cow<'a, Value>, Cow<'a, SqlType>),
    /// With the number of its arguments, which come before it.
    Call(Cow<'a, str>, usize, Cow<'a, SqlType>),
}

fn flatten<'a>(expr: &'a Expr, items: &mut Vec<Item<'a>>) {
    let item = match expr {
        Expr::Column(column) => Item::Column(*column),
        Expr::Literal(value, ty) => Item::Literal(Cow::Borrowed(value), Cow::Borrowed(ty)),
        Expr::Call(name, arguments, ty) => {
            arguments.iter().for_each(|argument| flatten(argument, items));
            Item::Call(name.into(), arguments.len(), Cow::Borrowed(ty))
        }
    };
    items.push(item);
}

fn assemble(items: Vec<Item<'_>>) -> Option<Expr> {
    // The finished expressions with their depths.
    let mut stack: Vec<(Expr, usize)> = Vec::new();
    for item in items {
        let next = match item {
            Item::Column(column) => (Expr::Column(column), 1),
            Item::Literal(value, ty) => (Expr::Literal(value.into_owned(), ty.into_owned()), 1),
            Item::Call(name, count, ty) => {
                let (arguments, depths): (_, Vec<usize>) = stack.drain(stack.len().checked_sub(count)?..).unzip();
                let depth = Some(1 + depths.into_iter().max().unwrap_or(0)).filter(|depth| *depth <= MAX_DEPTH)?;
                (Expr::Call(name.into_owned(), arguments, ty.into_owned()), depth)
            }
        };
        stack.push(next);
    }
    stack.pop().filter(|_| stack.is_empty()).map(|(expr, _)| expr)
}

impl Serialize for Expr {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut items = Vec::new();
        flatten(self, &mut items);
        items.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Expr {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        assemble(Vec::deserialize(from)?).ok_or_else(|| de::Error::custom("an expression is damaged or too deep"))
    }
}
