//! Recognises `SELECT columns FROM table WHERE column = constant AND ...`, which needs no planner.

use datafusion::sql::sqlparser::ast::{self, BinaryOperator, Expr, SelectItem, SetExpr, TableFactor};

/// Longer conditions are left to the planner, which has the stack for them.
const MAX_CONDITIONS: usize = 16;

#[derive(Debug)]
pub(crate) enum Constant {
    Integer(i64),
    Text(String),
    /// With its index.
    Parameter(usize),
}

#[derive(Debug)]
pub(crate) struct Lookup {
    pub(crate) table: String,
    /// Each column with its name in the result; `None` for `*`.
    pub(crate) columns: Option<Vec<(String, String)>>,
    pub(crate) conditions: Vec<(String, Constant)>,
}

fn column(expr: &Expr, table: &str) -> Option<String> {
    match expr {
        Expr::Identifier(name) => Some(name.value.clone()),
        Expr::CompoundIdentifier(parts) if parts.len() == 2 && parts[0].value == table => Some(parts[1].value.clone()),
        _ => None,
    }
}

fn constant(expr: &Expr) -> Option<Constant> {
    let Expr::Value(literal) = expr else { return None };
    match &literal.value {
        ast::Value::Number(digits, false) => digits.parse().ok().map(Constant::Integer),
        ast::Value::SingleQuotedString(text) => Some(Constant::Text(text.clone())),
        ast::Value::Placeholder(name) => {
            name.strip_prefix('$')?.parse::<usize>().ok()?.checked_sub(1).map(Constant::Parameter)
        }
        _ => None,
    }
}

fn conditions(filter: &Expr, table: &str) -> Option<Vec<(String, Constant)>> {
    let (mut open, mut found) = (vec![filter], Vec::new());
    while let Some(next) = open.pop() {
        match next {
            Expr::BinaryOp { left, op: BinaryOperator::And, right } => open.extend([&**left, right]),
            Expr::BinaryOp { left, op: BinaryOperator::Eq, right } => {
                found.push((column(left, table)?, constant(right)?))
            }
            _ => return None,
        }
    }
    Some(found).filter(|found| found.len() <= MAX_CONDITIONS)
}

impl Lookup {
    pub(super) fn of(tree: &ast::Query) -> Option<Lookup> {
        let SetExpr::Select(select) = &*tree.body else { return None };
        let TableFactor::Table { name, alias, .. } = &select.from.first()?.relation else { return None };
        let ([part], Some(filter)) = (&name.0[..], &select.selection) else { return None };
        let table = part.as_ident()?;
        let qualifier = &alias.as_ref().map_or(table, |alias| &alias.name).value;
        let conditions = conditions(filter, qualifier)?;
        let named = |item: &SelectItem| match item {
            SelectItem::UnnamedExpr(expr) => column(expr, qualifier).map(|name| (name.clone(), name)),
            SelectItem::ExprWithAlias { expr, alias } => Some((column(expr, qualifier)?, alias.value.clone())),
            _ => None,
        };
        let columns: Option<Vec<_>> = select.projection.iter().map(named).collect();
        let items = if columns.is_some() {
            Vec::from_iter(select.projection.iter().map(SelectItem::to_string)).join(", ")
        } else {
            "*".to_owned()
        };
        let alias =
            alias.as_ref().filter(|alias| alias.columns.is_empty()).map_or(String::new(), |alias| format!(" {alias}"));
        // Whatever other clause the parser knows, now or later, shows in the text.
        let is_all = tree.to_string() == format!("SELECT {items} FROM {table}{alias} WHERE {filter}");
        is_all.then(|| Lookup { table: table.value.clone(), columns, conditions })
    }
}
