//! Spells out `row.*`, and a `*` that repeats a name of the select list.

use super::source::{Meaning, Source, identifier};
use crate::environment::Provider;
use crate::normalize::distinct_name;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::Column;
use datafusion::logical_expr::ExprSchemable;
use datafusion::sql::planner::PlannerContext;
use datafusion::sql::sqlparser::ast::{AccessExpr, Expr, Ident, SelectItem, SelectItemQualifiedWildcardKind as Kind};
use keystead_sql_syntax::calls::text;
use keystead_sql_syntax::refuse;
use keystead_stream::Result;
use std::collections::BTreeSet;

pub(super) fn field(row: Expr, name: &str) -> Expr {
    let root = Box::new(Expr::Nested(Box::new(row)));
    Expr::CompoundFieldAccess { root, access_chain: vec![AccessExpr::Dot(text(name))] }
}

/// What cannot be resolved is left for DataFusion's error.
pub(super) fn spell_out(items: &mut Vec<SelectItem>, source: &Source, provider: &Provider<'_>) -> Result<()> {
    let mut all = Vec::new();
    for item in items.drain(..) {
        let columns: Vec<&Column> = match &item {
            SelectItem::Wildcard(_) => source.columns.iter().collect(),
            SelectItem::QualifiedWildcard(..) => source.selected_by(&item).collect(),
            _ => Vec::new(),
        };
        match &item {
            _ if !columns.is_empty() => all.extend(columns.into_iter().map(identifier).map(SelectItem::UnnamedExpr)),
            SelectItem::QualifiedWildcard(row, _) => all.extend(fields(row, source, provider)?.unwrap_or(vec![item])),
            _ => all.push(item),
        }
    }
    // Columns of different tables may share a name, so that a query around this one finds it ambiguous.
    let (mut taken, mut seen) = (BTreeSet::new(), Vec::<Column>::new());
    for item in &mut all {
        let (column, expr) = match &*item {
            SelectItem::ExprWithAlias { expr, alias } => (Some(Column::new_unqualified(&alias.value)), expr),
            SelectItem::UnnamedExpr(expr @ Expr::Identifier(name)) => match source.meaning(&name.value) {
                Meaning::Column(column) => (Some(column.clone()), expr),
                _ => continue,
            },
            SelectItem::UnnamedExpr(expr) => (source.selected_by(item).next().cloned(), expr),
            _ => continue,
        };
        let Some(mut column) = column else { continue };
        let name = distinct_name(&column.name, &mut taken);
        let is_apart =
            |other: &Column| other.relation.as_ref().zip(column.relation.as_ref()).is_some_and(|(a, b)| a != b);
        if seen.iter().any(|other| other.name == column.name && !is_apart(other)) {
            column = Column::new_unqualified(&name);
            *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: Ident::with_quote('`', name) };
        }
        seen.push(column);
    }
    *items = all;
    Ok(())
}

fn fields(written: &Kind, source: &Source, provider: &Provider<'_>) -> Result<Option<Vec<SelectItem>>> {
    let row = match written {
        Kind::Expr(row) => row.clone(),
        Kind::ObjectName(name) => {
            match &Vec::from_iter(name.0.iter().filter_map(|part| part.as_ident().cloned()))[..] {
                [only] => Expr::Identifier(only.clone()),
                parts => Expr::CompoundIdentifier(parts.to_vec()),
            }
        }
    };
    let schema = source.schema();
    let planned = provider.planner().sql_to_expr(row.clone(), &schema, &mut PlannerContext::new());
    let fields = match planned.and_then(|row| row.get_type(&schema)) {
        Ok(DataType::Struct(fields)) => fields,
        Ok(_) => return Err(refuse("`.*` needs a table or a ROW before it", "leave it out")),
        // Selecting the value itself has the same error.
        Err(_) if matches!(written, Kind::Expr(_)) => return Ok(Some(vec![SelectItem::UnnamedExpr(field(row, "*"))])),
        Err(_) => return Ok(None),
    };
    let item = |name: &str| {
        Ok(SelectItem::ExprWithAlias {
            expr: field(super::names::copy(&row)?, name),
            alias: Ident::with_quote('`', name),
        })
    };
    fields.iter().map(|field| item(field.name())).collect::<Result<_>>().map(Some)
}
