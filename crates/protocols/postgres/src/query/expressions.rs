//! Binds expressions.

use super::arrays::array_of;
use super::binder::Binder;
use super::rows::Bound;
use super::{operators, sets};
use crate::functions::elements;
use crate::syntax::tree::{Body, Expr, Query, Usage};
use crate::{Error, Result, Type, Value};

/// The name of a column without an alias.
pub(super) fn column_name(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Name(path) => path.last().map(String::as_str),
        Expr::Call(name, operands) if name == "[]" => column_name(operands.first()?),
        Expr::Call(name, _) if ["and", "or", "not", "is", "in", "between"].contains(&name.as_str()) => None,
        Expr::Call(name, _) => name.contains(char::is_alphabetic).then_some(name),
        Expr::Window { name, .. } | Expr::Field(_, name) => Some(name),
        Expr::Aggregate(call) => Some(&call.name),
        Expr::Cast(inner, ty) => {
            let mut inner = &**inner;
            while let Expr::Cast(next, _) = inner {
                inner = next;
            }
            column_name(inner).or(Some(ty.element().unwrap_or(*ty).name()))
        }
        Expr::Case { default, .. } => {
            column_name(default).filter(|_| !matches!(**default, Expr::Cast(..))).or(Some("case"))
        }
        Expr::Subquery(Usage::Exists, _) => Some("exists"),
        Expr::Subquery(Usage::Array, _) => Some("array"),
        Expr::Subquery(Usage::Scalar, query) => {
            let Body::Select(select) = &query.body else { return None };
            select.items.first().and_then(|(expr, alias)| alias.as_deref().or_else(|| column_name(expr)))
        }
        _ => None,
    }
}

impl Binder {
    pub(super) fn expr(&mut self, expr: &Expr) -> Result<Bound> {
        let ungrouped = self.scope.ungrouped.len();
        let bound = self.nested(|binder| binder.bind(expr))?;
        if self.scope.group.contains(expr) {
            self.scope.ungrouped.truncate(ungrouped);
        }
        Ok(bound)
    }

    pub(super) fn exprs<'a>(&mut self, all: impl IntoIterator<Item = &'a Expr>) -> Result<Vec<Bound>> {
        all.into_iter().map(|expr| self.expr(expr)).collect()
    }

    pub(super) fn typed(&mut self, expr: &Expr, ty: Type) -> Result<Bound> {
        self.expr(expr).and_then(|bound| self.coerce(bound, ty))
    }

    fn bind(&mut self, expr: &Expr) -> Result<Bound> {
        match expr {
            Expr::Constant(value, ty) => Ok(Bound::constant(value.clone(), *ty)),
            Expr::Parameter(at) => self.parameter(*at),
            Expr::Name(path) => self.column(path),
            Expr::Star(_) => Err(Error::unsupported("* in an expression")),
            Expr::Call(name, arguments) => self.call(name, arguments),
            Expr::Aggregate(call) => self.aggregate(call),
            Expr::Window { name, partition, order } => self.ranking(name, partition, order),
            Expr::Cast(inner, ty) => match self.expr(inner)? {
                // Such an array still starts at 0, and only the type records that.
                vector if vector.ty.is_vector() && vector.ty.element() == ty.element() => Ok(vector),
                bound => self.cast(bound, *ty),
            },
            Expr::Case { operand, branches, default } => self.case(operand.as_deref(), branches, default),
            Expr::Quantified { left, operator, is_all, array } => self.quantified(left, operator, *is_all, array),
            Expr::Field(record, name) => sets::field(self.expr(record)?, name),
            Expr::Subquery(usage, query) => self.subquery(*usage, query),
        }
    }

    fn case(&mut self, operand: Option<&Expr>, branches: &[(Expr, Expr)], default: &Expr) -> Result<Bound> {
        let truth = Expr::Constant(Value::Bool(true), Type::BOOL);
        let tests = self.exprs([operand.unwrap_or(&truth)].into_iter().chain(branches.iter().map(|(test, _)| test)))?;
        let results = self.exprs(branches.iter().map(|(_, result)| result).chain([default]))?;
        let ((tests, _), (results, ty)) = (self.unify(tests)?, self.unify(results)?);
        Ok(Bound::apply(ty, tests[..1].to_vec(), move |operand| {
            for (test, result) in tests[1..].iter().zip(&results) {
                if !operand[0].is_null() && test.value()? == operand[0] {
                    return result.value();
                }
            }
            results[results.len() - 1].value()
        }))
    }

    fn quantified(&mut self, left: &Expr, operator: &str, is_all: bool, array: &Expr) -> Result<Bound> {
        let (left, array) = (self.expr(left)?, self.expr(array)?);
        let operands = self.array_and_element(array, left)?;
        let test = operators::predicate(&self.catalog, operator, operands[1].ty)
            .ok_or_else(|| super::calls::unknown(operator, &operands))?;
        Ok(Bound::apply(Type::BOOL, operands, move |values| match &values[0] {
            Value::Null => Ok(Value::Null),
            array => operators::fold(
                is_all,
                elements(array).iter().map(|element| test(&[values[1].clone(), element.clone()])),
            ),
        }))
    }

    fn subquery(&mut self, usage: Usage, query: &Query) -> Result<Bound> {
        let relation = self.query(query)?;
        let ty = match (usage, &relation.columns[..]) {
            (Usage::Exists, _) => Type::BOOL,
            (Usage::Scalar, [(_, ty)]) => ty.or_text(),
            (Usage::Array, [(_, ty)]) => array_of(*ty)?,
            _ => return Err(Error::new("42601", "subquery must return only one column")),
        };
        Ok(Bound::new(ty, move || match (usage, &(relation.run)()?[..]) {
            (Usage::Exists, rows) => Ok(Value::Bool(!rows.is_empty())),
            (Usage::Array, rows) => Ok(Value::List(rows.iter().map(|row| row[0].clone()).collect())),
            (Usage::Scalar, []) => Ok(Value::Null),
            (Usage::Scalar, [row]) => Ok(row[0].clone()),
            (Usage::Scalar, _) => {
                Err(Error::new("21000", "more than one row returned by a subquery used as an expression"))
            }
        }))
    }
}
