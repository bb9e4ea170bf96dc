//! Makes the key of a join with `USING` or `NATURAL` the left side's column, by naming that column in the query.
//!
//! For `*`, DataFusion keeps the key of the table whose name sorts first, which is `NULL` in a left join's row without
//! a match if that is the right one. The key's place stays, because views and inserts depend on it. In a subquery, it
//! takes the key's bare name for a column of the outer query.

use super::normalize::distinct_name;
use crate::syntax::visit;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion::Continue};
use datafusion::common::{Column, ScalarValue};
use datafusion::logical_expr::utils::{expand_wildcard, split_conjunction};
use datafusion::logical_expr::{self as df, JoinConstraint, JoinType, LogicalPlan};
use datafusion::sql::sqlparser::ast::{self, Expr, Ident, Query, Select, SelectItem, TableFactor, VisitorMut};
use keystead_stream::{Error, Result};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

const MARK: &str = "$select ";

struct Key {
    left: Column,
    right: Column,
    /// Whether `*` can give the right column although that differs from the left one.
    is_mistaken: bool,
}

fn keys_of(plan: &LogicalPlan) -> Vec<Key> {
    let LogicalPlan::Join(join) = plan else { return Vec::new() };
    let on = join.on.iter().filter(|_| join.join_constraint == JoinConstraint::Using);
    let key = |(left, right): (&Column, &Column)| {
        let is_mistaken = join.join_type == JoinType::Left && right < left;
        Key { left: left.clone(), right: right.clone(), is_mistaken }
    };
    on.filter_map(|(left, right)| left.try_as_col().zip(right.try_as_col())).map(key).collect()
}

/// Whether a plan may have one of the two faults. Other plans stay as they are, because savepoints depend on them.
pub(super) fn is_doubtful(plan: &LogicalPlan) -> bool {
    let (mut keys, mut outer) = (Vec::new(), BTreeSet::new());
    // The closures do not fail.
    let _ = plan.apply_with_subqueries(|node| {
        keys.extend(keys_of(node));
        node.apply_expressions(|expr| {
            expr.apply(|part| {
                if let df::Expr::OuterReferenceColumn(_, column) = part {
                    outer.insert(column.name.clone());
                }
                Ok(Continue)
            })
        })
    });
    keys.iter().any(|key| key.is_mistaken || outer.contains(&key.left.name))
}

/// The query with its keys named. `plan_of` plans a copy with marks, which shows what each `FROM` has.
pub(super) fn with_named_keys(mut query: Query, plan_of: impl Fn(Query) -> Result<LogicalPlan>) -> Result<Query> {
    let mut marked = query.clone();
    visit(&mut marked, &mut Marks(0))?;
    let mut sources = BTreeMap::new();
    // The closure does not fail.
    let _ = plan_of(marked)?.apply_with_subqueries(|node| {
        if let LogicalPlan::Filter(filter) = node
            && let Some(df::Expr::IsNotNull(mark)) = split_conjunction(&filter.predicate).first()
            && let Some(ScalarValue::Utf8(Some(mark))) = mark.as_literal()
            && let Some(number) = mark.strip_prefix(MARK).and_then(|number| number.parse().ok())
        {
            sources.insert(number, Source::of(&filter.input));
        }
        Ok(Continue)
    });
    visit(&mut query, &mut Names { sources, selects: 0, scopes: Vec::new() }).map(|()| query)
}

/// Starts each select's condition with its number.
struct Marks(usize);

impl VisitorMut for Marks {
    type Break = Error;

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        self.0 += 1;
        let mark = Expr::IsNotNull(Expr::value(ast::Value::SingleQuotedString(format!("{MARK}{}", self.0))).into());
        select.selection = Some(match select.selection.take() {
            Some(own) => Expr::BinaryOp { left: mark.into(), op: ast::BinaryOperator::And, right: own.into() },
            None => mark,
        });
        ControlFlow::Continue(())
    }
}

/// The content of a `FROM`.
#[derive(Default)]
struct Source {
    /// Those of the leftmost join come first.
    keys: Vec<Key>,
    columns: Vec<Column>,
    /// DataFusion's columns for `*`.
    wildcard: Vec<Column>,
}

impl Source {
    fn of(plan: &LogicalPlan) -> Source {
        fn keys(plan: &LogicalPlan) -> Vec<Key> {
            let LogicalPlan::Join(join) = plan else { return Vec::new() };
            [keys(&join.left), keys(&join.right), keys_of(plan)].into_iter().flatten().collect()
        }
        let wildcard = expand_wildcard(plan.schema(), plan, None).unwrap_or_default();
        let wildcard = wildcard.iter().filter_map(df::Expr::try_as_col).cloned().collect();
        Source { keys: keys(plan), columns: plan.schema().columns(), wildcard }
    }

    /// The column behind a bare name, if only keys have that name.
    fn key(&self, name: &str) -> Option<&Column> {
        let is_key = |column: &Column| self.keys.iter().any(|key| key.left == *column || key.right == *column);
        let mut named = self.columns.iter().filter(|column| column.name == name);
        named.clone().next().filter(|_| named.all(is_key))
    }

    fn left_of(&self, column: &Column) -> Option<&Column> {
        self.keys.iter().find(|key| key.is_mistaken && key.right == *column).map(|key| &key.left)
    }

    fn expand(&self, items: &mut Vec<SelectItem>) {
        let is_plain =
            |item: &SelectItem| matches!(item, SelectItem::Wildcard(options) if options.to_string().is_empty());
        if !items.iter().any(is_plain) || self.wildcard.iter().all(|column| self.left_of(column).is_none()) {
            return;
        }
        let columns = self.wildcard.iter().map(|column| identifier(self.left_of(column).unwrap_or(column)));
        let columns: Vec<_> = columns.map(SelectItem::UnnamedExpr).collect();
        *items = items.drain(..).flat_map(|item| if is_plain(&item) { columns.clone() } else { vec![item] }).collect();
        // A left key may now be there twice, which DataFusion refuses.
        let aliases = items.iter().filter_map(|item| match item {
            SelectItem::ExprWithAlias { alias, .. } => Some(&alias.value),
            _ => None,
        });
        let mut taken = self.columns.iter().map(|column| &column.name).chain(aliases).cloned().collect();
        let mut seen = BTreeSet::new();
        for item in items {
            let SelectItem::UnnamedExpr(Expr::CompoundIdentifier(parts)) = &*item else { continue };
            let [.., table, name] = &parts[..] else { continue };
            if !seen.insert((table.value.clone(), name.value.clone())) {
                let alias = Ident::with_quote('`', distinct_name(&name.value, &mut taken));
                *item = SelectItem::ExprWithAlias { expr: Expr::CompoundIdentifier(parts.clone()), alias };
            }
        }
    }
}

fn identifier(column: &Column) -> Expr {
    let quoted = |name: &str| Ident::with_quote('`', name);
    match &column.relation {
        Some(table) => {
            Expr::CompoundIdentifier(table.to_vec().iter().chain([&column.name]).map(|name| quoted(name)).collect())
        }
        None => Expr::Identifier(quoted(&column.name)),
    }
}

struct Names {
    sources: BTreeMap<usize, Source>,
    selects: usize,
    scopes: Vec<Source>,
}

impl VisitorMut for Names {
    type Break = Error;

    /// A query's `ORDER BY` lies outside of its select, and must not see the keys of the select around it.
    fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<Error> {
        self.scopes.push(Source::default());
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<Error> {
        self.scopes.pop();
        ControlFlow::Continue(())
    }

    /// Nor do the arguments of a table function.
    fn pre_visit_table_factor(&mut self, _: &mut TableFactor) -> ControlFlow<Error> {
        self.scopes.push(Source::default());
        ControlFlow::Continue(())
    }

    fn post_visit_table_factor(&mut self, _: &mut TableFactor) -> ControlFlow<Error> {
        self.scopes.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, _: &mut Select) -> ControlFlow<Error> {
        self.selects += 1;
        self.scopes.push(self.sources.remove(&self.selects).unwrap_or_default());
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        self.scopes.pop().unwrap_or_default().expand(&mut select.projection);
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        if let Expr::Identifier(name) = &*expr
            && let Some(key) = self.scopes.last().and_then(|source| source.key(&name.value))
        {
            *expr = identifier(key);
        }
        ControlFlow::Continue(())
    }
}
