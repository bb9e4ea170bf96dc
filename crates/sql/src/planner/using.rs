//! Makes `*` over a left join with `USING` or `NATURAL` give the left side's key.
//!
//! DataFusion keeps the key of the table whose name sorts first, which is `NULL` in a row without a match if that is
//! the right one. The key's place among the columns stays, because views and inserts depend on it.

use crate::syntax::visit;
use datafusion::common::Column;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::{JoinConstraint, JoinType, LogicalPlan};
use datafusion::sql::sqlparser::ast::{
    self, Expr, Ident, JoinOperator, ReplaceSelectElement, ReplaceSelectItem, Select, SelectItem, TableFactor,
    TableWithJoins, VisitorMut,
};
use keystead_stream::{Error, Result};
use std::ops::ControlFlow;

/// The keys of right sides that `*` would give.
pub(super) struct MistakenKeys(Vec<Column>);

impl MistakenKeys {
    pub(super) fn of(plan: &LogicalPlan) -> Option<Self> {
        let mut keys = Vec::new();
        plan.apply_with_subqueries(|node| {
            if let LogicalPlan::Join(join) = node
                && (join.join_type, join.join_constraint) == (JoinType::Left, JoinConstraint::Using)
            {
                let columns = join.on.iter().filter_map(|(left, right)| left.try_as_col().zip(right.try_as_col()));
                keys.extend(columns.filter(|(left, right)| right < left).map(|(_, right)| right.clone()));
            }
            Ok(TreeNodeRecursion::Continue)
        })
        .ok()?;
        (!keys.is_empty()).then_some(MistakenKeys(keys))
    }

    /// Adds `REPLACE (key AS key)` to the wildcards. DataFusion takes a bare name for the left side's.
    pub(super) fn replace_in(mut self, query: &mut ast::Query) -> Result<()> {
        visit(query, &mut self)
    }

    fn names_in<'a>(&'a self, from: &TableWithJoins, names: &mut Vec<&'a str>) {
        for factor in from.joins.iter().map(|join| &join.relation).chain([&from.relation]) {
            if let TableFactor::NestedJoin { table_with_joins, alias: None } = factor {
                self.names_in(table_with_joins, names);
            }
        }
        for join in &from.joins {
            let (JoinOperator::Left(on) | JoinOperator::LeftOuter(on)) = &join.join_operator else { continue };
            let table = super::scopes::name_of(&join.relation);
            let is_key = |right: &&Column| match on {
                ast::JoinConstraint::Using(keys) => {
                    keys.iter().filter_map(|key| key.0.last()?.as_ident()).any(|key| key.value == right.name)
                }
                ast::JoinConstraint::Natural => {
                    table.is_none() || table.as_deref() == right.relation.as_ref().map(|name| name.table())
                }
                _ => false,
            };
            names.extend(self.0.iter().filter(is_key).map(|key| key.name.as_str()));
        }
    }
}

impl VisitorMut for MistakenKeys {
    type Break = Error;

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        let mut names = Vec::new();
        select.from.iter().for_each(|from| self.names_in(from, &mut names));
        for item in &mut select.projection {
            let SelectItem::Wildcard(options) = item else { continue };
            for name in &names {
                let column_name = Ident::with_quote('`', *name);
                let items = &mut options.opt_replace.get_or_insert(ReplaceSelectItem { items: Vec::new() }).items;
                let expr = Expr::Identifier(column_name.clone());
                items.push(Box::new(ReplaceSelectElement { expr, column_name, as_keyword: true }));
            }
        }
        ControlFlow::Continue(())
    }
}
