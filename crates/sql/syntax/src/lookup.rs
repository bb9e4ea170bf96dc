//! Recognises `SELECT columns FROM table [WHERE ...] [ORDER BY columns] [LIMIT ...]`, which may need no batch query.

use datafusion::sql::sqlparser::ast::{self, Expr, LimitClause, OrderByKind, SelectItem, SetExpr, TableFactor};

pub struct Lookup<'a> {
    pub table: &'a str,
    /// What qualifies its columns.
    pub alias: &'a str,
    /// Each column with its name in the result; `None` for `*`.
    pub columns: Option<Vec<(&'a str, &'a str)>>,
    pub filter: Option<&'a Expr>,
    pub order: &'a [ast::OrderByExpr],
    pub limit: Option<&'a Expr>,
    pub offset: Option<&'a Expr>,
}

/// The name of a column of the table with this alias.
pub fn column_name<'a>(expr: &'a Expr, alias: &str) -> Option<&'a str> {
    match expr {
        Expr::Identifier(name) => Some(&name.value),
        Expr::CompoundIdentifier(parts) if parts.len() == 2 && parts[0].value == alias => Some(&parts[1].value),
        _ => None,
    }
}

fn shown(prefix: &str, clause: Option<impl ToString>) -> String {
    clause.map_or(String::new(), |clause| format!("{prefix}{}", clause.to_string()))
}

impl Lookup<'_> {
    pub fn of<'a>(tree: &'a ast::Query) -> Option<Lookup<'a>> {
        let SetExpr::Select(select) = &*tree.body else { return None };
        let TableFactor::Table { name, alias: renamed, .. } = &select.from.first()?.relation else { return None };
        let parts = name.0.iter().map(|part| Some(part.as_ident()?.value.as_str())).collect::<Option<Vec<_>>>()?;
        let ([table] | ["public", table]) = parts[..] else { return None };
        let alias = renamed.as_ref().map_or(table, |alias| &alias.name.value);
        let named = |item: &'a SelectItem| match item {
            SelectItem::UnnamedExpr(expr) => column_name(expr, alias).map(|name| (name, name)),
            SelectItem::ExprWithAlias { expr, alias: name } => Some((column_name(expr, alias)?, &*name.value)),
            _ => None,
        };
        let columns: Option<Vec<_>> = select.projection.iter().map(named).collect();
        let order = match &tree.order_by {
            Some(ast::OrderBy { kind: OrderByKind::Expressions(keys), interpolate: None }) => &keys[..],
            other => other.is_none().then_some(&[][..])?,
        };
        let (limit, offset) = match &tree.limit_clause {
            Some(LimitClause::LimitOffset { limit, offset, limit_by }) if limit_by.is_empty() => {
                (limit.as_ref(), offset.as_ref().map(|offset| &offset.value))
            }
            other => other.is_none().then_some((None, None))?,
        };
        let items = Vec::from_iter(select.projection.iter().map(SelectItem::to_string)).join(", ");
        // Whatever other clause the parser knows, now or later, shows in the text.
        let text = [
            format!("SELECT {} FROM {name}", if columns.is_some() { &items } else { "*" }),
            shown(" ", renamed.as_ref().filter(|alias| alias.columns.is_empty())),
            shown(" WHERE ", select.selection.as_ref()),
            shown(" ", tree.order_by.as_ref()),
            shown("", tree.limit_clause.as_ref()),
        ];
        let is_all = tree.to_string() == text.concat() && order.iter().all(|key| key.with_fill.is_none());
        is_all.then_some(Lookup { table, alias, columns, filter: select.selection.as_ref(), order, limit, offset })
    }
}
