//! Runs queries of the catalogue, with Postgres' rules for names, types and `NULL`.
//!
//! A query is bound to closures. Each table in it has a *slot* with its current row, which expressions read; a subquery
//! reads the slots of the queries around it in the same way. Rows that are kept count towards the statement's budget.

mod aggregates;
mod arrays;
mod binder;
mod calls;
mod casts;
mod expressions;
mod from;
mod join;
mod operators;
mod outline;
mod relations;
pub(crate) mod rows;
mod select;
mod selection;
mod sets;

pub use outline::Outline;

use crate::catalog::Catalog;
use crate::codec::Field;
use crate::syntax::{Parser, tree};
use crate::{Error, Result, Type, Value};
use binder::Binder;
use keystead_sql_streaming::budget::Held;
use rows::Relation;
use std::rc::Rc;

/// Enough for a tool that names each of a grid's tables in one query.
const MAX_TOKENS: usize = 20_000;

/// A parsed query.
#[derive(Debug)]
pub struct Query(tree::Query);

/// A query whose names and types are resolved.
pub struct Plan {
    /// The types of its parameters. Those that were unknown have the types of their places.
    pub parameters: Vec<Type>,
    relation: Relation,
    catalog: Rc<Catalog>,
}

impl Query {
    /// Parses a query.
    pub fn parse(mut parser: Parser<'_>) -> Result<Query> {
        if parser.count() > MAX_TOKENS {
            return Err(Error::new("54001", format!("a query of pg_catalog has at most {MAX_TOKENS} tokens")));
        }
        parser.whole(Parser::query).map(Query)
    }

    /// Resolves it, and reads no rows.
    pub fn plan(&self, catalog: &Rc<Catalog>, parameters: Vec<(Value, Type)>) -> Result<Plan> {
        let mut binder = Binder::new(catalog.clone(), parameters);
        let relation = binder.query(&self.0)?;
        if relation.columns.iter().any(|(_, ty)| ty.properties().is_none()) {
            return Err(Error::unsupported("a record in a result"));
        }
        Ok(Plan { parameters: binder.parameter_types, relation, catalog: catalog.clone() })
    }
}

impl Plan {
    /// The columns of its result.
    pub fn fields(&self) -> Vec<Field> {
        let field = |(name, ty): &(String, Type)| Field {
            name: name.clone(),
            ty: ty.or_text(),
            own: ty.own(),
            is_binary: false,
        };
        self.relation.columns.iter().map(field).collect()
    }

    /// Its rows, and their share of the budget. A `regclass` and its like is a name, unless its field is binary.
    pub fn run(&self, fields: &[Field]) -> Result<(Vec<Vec<Value>>, Held)> {
        let (mut all, mut held) = (Vec::new(), Held::default());
        for row in (self.relation.run)()?.iter() {
            let shown = |(value, field): (&Value, &Field)| match field.is_binary {
                true => Ok(value.clone()),
                false => casts::named(&self.catalog, value.clone(), field.ty),
            };
            let bytes = rows::weight(row);
            keystead_sql_streaming::budget::fits_one_value(bytes)?;
            held.add(bytes)?;
            all.push(row.iter().zip(fields).map(shown).collect::<Result<_>>()?);
        }
        Ok((all, held))
    }
}
