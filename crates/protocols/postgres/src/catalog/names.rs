//! Converts between the names and ids of objects, for `regclass` and its like.

use super::{Catalog, Cell, Class, DATABASE, INFORMATION_SCHEMA, PG_CATALOG, SCHEMAS, YIELDING};
use crate::functions::text;
use crate::syntax::Parser;
use crate::syntax::keywords::quote_ident;
use crate::{Error, Result, Type};

/// The schema and name in a path. A path into another database has an empty name.
pub(crate) fn qualified(path: &[String]) -> (Option<&str>, &str) {
    match path {
        [name] => (None, name),
        [schema, name] => (Some(schema), name),
        [database, schema, name] if database == DATABASE => (Some(schema), name),
        _ => (None, ""),
    }
}

/// The table that lists a type's objects, and its column of names.
fn listing(ty: Type) -> (&'static str, &'static str) {
    match ty {
        Type::REGPROC => ("pg_proc", "proname"),
        Type::REGROLE => ("pg_authid", "rolname"),
        _ => ("pg_namespace", "nspname"),
    }
}

impl Catalog {
    pub(crate) fn class_named(&self, path: &[String]) -> Option<&Class> {
        let (schema, name) = qualified(path);
        let is_in = |oid| schema.map_or(oid != INFORMATION_SCHEMA, |schema| SCHEMAS.contains(&(oid, schema)));
        self.classes()
            .find(|class| class.name == name && is_in(class.schema) && (schema.is_some() || !self.is_shadowed(class)))
    }

    /// Whether one of the grid's objects has taken the name of this table of the catalogue.
    pub(crate) fn is_shadowed(&self, class: &Class) -> bool {
        class.schema == PG_CATALOG
            && YIELDING.contains(&class.name.as_str())
            && self.classes.values().any(|own| own.name == class.name)
    }

    pub(crate) fn oid_of(&self, ty: Type, name: &str) -> Result<i64> {
        self.find_oid(ty, name).map_err(|error| match error {
            Error::State("42704", message) => Error::NoSuchObject(message),
            other => other,
        })
    }

    fn find_oid(&self, ty: Type, name: &str) -> Result<i64> {
        let mut parser = Parser::of_name(name)?;
        match ty {
            Type::REGTYPE => parser.whole(Parser::type_name).map(|(ty, _)| ty.0.into()),
            Type::REGROLE if name == self.connection.user => Ok(super::OWNER),
            Type::REGCLASS => {
                let class = self.class_named(&parser.whole(Parser::path)?);
                class.map(|class| class.oid).ok_or_else(|| Error::missing("42P01", "relation", name))
            }
            _ => {
                let ((table, column), wanted) = (listing(ty), parser.whole(Parser::path)?.pop().value());
                let oid = self.look_up(table, (column, &wanted), "oid")?.and_then(|oid| oid.as_int());
                oid.ok_or_else(|| Error::missing("42704", "object", name))
            }
        }
    }

    pub(crate) fn name_of(&self, ty: Type, oid: i64) -> Result<String> {
        let name = match ty {
            _ if oid == 0 => Some("-".to_owned()),
            Type::REGTYPE => Type::from_oid(oid as u32).map(|ty| ty.to_string()),
            Type::REGCLASS => self.class(oid).map(|class| {
                let schema = match class.schema {
                    INFORMATION_SCHEMA => "information_schema.",
                    _ if self.is_shadowed(class) => "pg_catalog.",
                    _ => "",
                };
                format!("{schema}{}", quote_ident(&class.name))
            }),
            _ => {
                let (table, column) = listing(ty);
                self.look_up(table, ("oid", &oid.value()), column)?.map(|name| quote_ident(text(&name)))
            }
        };
        Ok(name.unwrap_or_else(|| oid.to_string()))
    }
}
