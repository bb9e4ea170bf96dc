//! One form for the conditions that an optimizer may write in several ways.

use crate::data::{SqlType, Value};
use crate::expr::Expr;

/// An `IN` with at most this many values may be planned as that many comparisons.
const MAX_SHORT_LIST: usize = 3;

/// The expression with each short `IN` list written as comparisons, and chains of `AND` and `OR` flat.
pub fn canonical(expr: &Expr) -> Expr {
    let Expr::Call(name, arguments, ty) = expr else { return expr.clone() };
    if let Some(comparisons) = compare_with_list(expr, "=") {
        return chain("or", comparisons);
    }
    if let ("not", [operand]) = (name.as_str(), arguments.as_slice())
        && let Some(comparisons) = compare_with_list(operand, "<>")
    {
        return chain("and", comparisons);
    }
    let arguments = arguments.iter().map(canonical).collect();
    match name.as_str() {
        "and" | "or" => chain(name, arguments),
        _ => Expr::Call(name.clone(), arguments, ty.clone()),
    }
}

/// If the expression is an `IN` with a short list: its operand compared with each of the values.
fn compare_with_list(expr: &Expr, operator: &str) -> Option<Vec<Expr>> {
    let Expr::Call(name, arguments, _) = expr else { return None };
    let (operand, values) = arguments.split_first()?;
    let is_short = (1..=MAX_SHORT_LIST).contains(&values.len());
    // Copies of an operand with a list of its own would multiply.
    if name != "in" || !is_short || has_list(operand) {
        return None;
    }
    let operand = canonical(operand);
    let compare = |value| Expr::Call(operator.to_owned(), vec![operand.clone(), canonical(value)], SqlType::Boolean);
    Some(values.iter().map(compare).collect())
}

fn has_list(expr: &Expr) -> bool {
    matches!(expr, Expr::Call(name, arguments, _) if name == "in" || arguments.iter().any(has_list))
}

fn chain(operator: &str, operands: Vec<Expr>) -> Expr {
    let mut flat = Vec::new();
    for operand in operands {
        match operand {
            Expr::Call(name, inner, _) if name == operator => flat.extend(inner),
            other => flat.push(other),
        }
    }
    match <[Expr; 1]>::try_from(flat) {
        Ok([only]) => only,
        Err(flat) => Expr::Call(operator.to_owned(), flat, SqlType::Boolean),
    }
}

/// A comparison of some value with a constant that is not `NULL`.
#[derive(Clone, Copy)]
pub(super) struct Bound<'a> {
    pub(super) operator: &'a str,
    pub(super) constant: &'a Value,
}

impl Bound<'_> {
    /// The bound of the values that are outside of this one.
    pub(super) fn negated(self) -> Self {
        let operator = match self.operator {
            "=" => "<>",
            "<>" => "=",
            "<" => ">=",
            "<=" => ">",
            ">" => "<=",
            _ => "<",
        };
        Bound { operator, ..self }
    }

    /// Whether each value within this bound is also within the other one.
    pub(super) fn implies(self, other: Bound<'_>) -> bool {
        let order = self.constant.cmp(other.constant);
        match (self.operator, other.operator) {
            ("=", "=") | ("<>", "<>") => order.is_eq(),
            ("=", "<>") => order.is_ne(),
            (">", ">" | ">=" | "<>") | (">=" | "=", ">=") => order.is_ge(),
            (">=" | "=", ">") | (">=", "<>") => order.is_gt(),
            ("<", "<" | "<=" | "<>") | ("<=" | "=", "<=") => order.is_le(),
            ("<=" | "=", "<") | ("<=", "<>") => order.is_lt(),
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bound_implies_another_exactly_if_no_number_tells_them_apart() {
        let holds = |operator: &str, value: i64, constant: i64| match operator {
            "=" => value == constant,
            "<>" => value != constant,
            "<" => value < constant,
            "<=" => value <= constant,
            ">" => value > constant,
            _ => value >= constant,
        };
        let bounds = ["=", "<>", "<", "<=", ">", ">="].map(|operator| [0, 2, 4].map(|constant| (operator, constant)));
        for (first, a) in bounds.concat() {
            for (second, b) in bounds.concat() {
                let expected = (-2..7).all(|value| !holds(first, value, a) || holds(second, value, b));
                let own = Bound { operator: first, constant: &Value::Int(a) };
                let implies = own.implies(Bound { operator: second, constant: &Value::Int(b) });
                assert_eq!(implies, expected, "{first} {a} and {second} {b}");
            }
        }
    }
}
