//! The grammar of queries.

use super::Parser;
use super::expressions::integer;
use super::tree::{Alias, Body, Direction, Expr, JoinKind, Query, Select, SetOperator, SortKey, Table};
use crate::Result;

const JOINS: [&str; 7] =
    ["join", "inner join", "cross join", "left join", "left outer join", "right join", "right outer join"];

impl Parser<'_> {
    /// Whether a query in parentheses comes next. It may start with parentheses of its own.
    pub(super) fn sees_subquery(&self) -> bool {
        let open = (self.at..).take_while(|at| self.is_at(*at, "(")).count();
        let is_any = |at: usize, words: &[&str]| words.iter().any(|word| self.is_at(at, word));
        if open == 0 || !is_any(self.at + open, &["select", "with", "values"]) {
            return false;
        }
        let (mut depth, mut unclosed) = (open, open);
        for at in self.at + open..self.count() {
            if unclosed == 1 {
                break;
            }
            depth = depth + usize::from(self.is_at(at, "(")) - usize::from(self.is_at(at, ")"));
            if depth < unclosed && !is_any(at + 1, &[")", "union", "intersect", "except", "order", "limit", "offset"]) {
                return false;
            }
            unclosed = unclosed.min(depth);
        }
        true
    }

    pub(crate) fn query(&mut self) -> Result<Query> {
        self.nested(|parser| {
            let is_recursive = parser.sees("with recursive");
            let with = parser.list_after(if is_recursive { "with recursive" } else { "with" }, Self::named_query)?;
            let body = parser.sets(&[("union", SetOperator::Union), ("except", SetOperator::Except)], |parser| {
                parser.sets(&[("intersect", SetOperator::Intersect)], Self::body)
            })?;
            let (order, mut limit, mut offset) = (parser.order()?, Expr::NULL, Expr::NULL);
            while let Some(word) = parser.choose(&["limit all", "limit", "offset", "fetch first", "fetch next"]) {
                match word {
                    "limit all" => {}
                    "offset" => offset = parser.expr()?,
                    _ => limit = if parser.sees("row") { integer(1) } else { parser.expr()? },
                }
                parser.choose(&["rows only", "row only", "rows", "row"]);
            }
            Ok(Query { with, is_recursive, body, order, limit, offset })
        })
    }

    fn named_query(&mut self) -> Result<(Alias, Query)> {
        let alias = self.alias("")?;
        self.expect("as")?;
        self.choose(&["materialized", "not materialized"]);
        Ok((alias, self.enclosed(Self::query)?))
    }

    fn sets(&mut self, operators: &[(&str, SetOperator)], read: fn(&mut Self) -> Result<Body>) -> Result<Body> {
        let mut body = read(self)?;
        while let Some(&(_, operator)) = operators.iter().find(|(word, _)| self.eat(word)) {
            let is_all = self.choose(&["all", "distinct"]) == Some("all");
            body = Body::Set { operator, is_all, left: Box::new(body), right: Box::new(read(self)?) };
        }
        Ok(body)
    }

    fn body(&mut self) -> Result<Body> {
        if self.eat("values") {
            return self.list(|parser| parser.enclosed_list(Self::expr)).map(Body::Values);
        }
        if !self.eat("select") {
            return Ok(Body::Nested(Box::new(self.enclosed(Self::query)?)));
        }
        let distinct = match self.choose(&["distinct on", "distinct", "all"]) {
            Some("distinct on") => Some(self.enclosed_list(Self::expr)?),
            word => (word == Some("distinct")).then(Vec::new),
        };
        Ok(Body::Select(Box::new(Select {
            distinct,
            items: if self.sees("from") {
                Vec::new()
            } else {
                self.list(|parser| Ok((parser.expr()?, parser.label()?)))?
            },
            from: self.list_after("from", Self::joined)?,
            filter: self.after("where", Self::expr)?,
            group: self.list_after("group by", Self::expr)?,
            having: self.after("having", Self::expr)?,
        })))
    }

    pub(super) fn order(&mut self) -> Result<Vec<SortKey>> {
        self.list_after("order by", |parser| {
            let (key, is_descending) = (parser.expr()?, parser.choose(&["asc", "desc"]) == Some("desc"));
            let nulls_first = parser.eat("nulls first") || !parser.eat("nulls last") && is_descending;
            Ok((key, Direction { is_descending, nulls_first }))
        })
    }

    fn label(&mut self) -> Result<Option<String>> {
        (self.eat("as") || self.sees_name()).then(|| self.name()).transpose()
    }

    fn alias(&mut self, default: &str) -> Result<Alias> {
        let name = self.label()?.unwrap_or_else(|| default.to_owned());
        Ok(Alias { name, columns: if self.sees("(") { self.enclosed_list(Self::name)? } else { Vec::new() } })
    }

    fn joined(&mut self) -> Result<Table> {
        self.nested(|parser| {
            let mut table = parser.table()?;
            while let Some(words) = parser.choose(&JOINS) {
                table = parser.join(table, words)?;
            }
            Ok(table)
        })
    }

    fn join(&mut self, left: Table, words: &str) -> Result<Table> {
        let kind = match words.split(' ').next() {
            Some("left") => JoinKind::Left,
            Some("right") => JoinKind::Right,
            _ => JoinKind::Inner,
        };
        let left = Box::new(left);
        if words == "cross join" {
            return Ok(Table::Join { kind, left, right: Box::new(self.table()?), on: None, using: Vec::new() });
        }
        let (right, on) = (Box::new(self.joined()?), self.after("on", Self::expr)?);
        let using = if on.is_some() {
            Vec::new()
        } else {
            self.expect("using").and_then(|()| self.enclosed_list(Self::name))?
        };
        Ok(Table::Join { kind, left, right, on, using })
    }

    fn table(&mut self) -> Result<Table> {
        let is_lateral = self.choose(&["lateral", "only"]) == Some("lateral");
        if self.sees_subquery() {
            return Ok(Table::Derived {
                query: Box::new(self.enclosed(Self::query)?),
                is_lateral,
                alias: self.alias("")?,
            });
        }
        if self.sees("(") {
            return self.enclosed(Self::joined);
        }
        let path = self.path()?;
        if !self.sees("(") {
            let alias = self.alias(&path[path.len() - 1])?;
            return Ok(Table::Named(path, alias));
        }
        let Expr::Call(name, arguments) = self.call(path)? else { return Err(self.unexpected()) };
        Ok(Table::Function { has_ordinality: self.eat("with ordinality"), alias: self.alias(&name)?, name, arguments })
    }
}
