//! The columns of a `FROM`, and which of them are one key.

use crate::normalize::{constraint_mut, distinct_name, merges_keys};
use datafusion::common::{Column, DFSchema, DFSchemaRef};
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Distinct, Expr, GroupByExpr, Ident, JoinConstraint, JoinOperator, OrderByExpr, Select, SelectItem,
    SelectItemQualifiedWildcardKind, Value,
};
use keystead_sql_batch::visit::visit_expressions;
use keystead_sql_syntax::calls::call;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

#[derive(Clone)]
struct Key {
    left: Column,
    right: Column,
    /// Whether the right column is `NULL` in a row without a match.
    is_optional: bool,
}

#[derive(Clone, Default)]
pub(super) struct Source {
    pub(super) columns: Vec<Column>,
    /// The columns of `*` in standard SQL, where the keys of a join come first.
    standard: Vec<Column>,
    /// The values of the keys of right and full joins, by their leftmost columns.
    pub(super) merged: BTreeMap<Column, Expr>,
    /// Those of a nested join come before those of the join around it.
    keys: Vec<Key>,
    tables: Vec<DFSchemaRef>,
    /// Whether one of its tables has not been planned.
    pub(super) is_partial: bool,
}

/// What a bare name stands for.
pub(super) enum Meaning<'a> {
    Nothing,
    Column(&'a Column),
    /// The leftmost of the key's columns.
    Key(&'a Column),
    Ambiguous,
}

impl Source {
    pub(super) fn of_table(schema: Option<&DFSchemaRef>) -> Source {
        let (columns, tables) = (schema.map(|it| it.columns()).unwrap_or_default(), Vec::from_iter(schema.cloned()));
        Source { standard: columns.clone(), columns, tables, is_partial: schema.is_none(), ..Source::default() }
    }

    pub(super) fn schema(&self) -> DFSchema {
        let mut all = DFSchema::empty();
        self.tables.iter().for_each(|table| all.merge(table));
        all
    }

    pub(super) fn beside(&self, right: &Source) -> Source {
        Source {
            columns: [&self.columns[..], &right.columns].concat(),
            keys: [&self.keys[..], &right.keys].concat(),
            standard: [&self.standard[..], &right.standard].concat(),
            merged: self.merged.clone().into_iter().chain(right.merged.clone()).collect(),
            tables: [&self.tables[..], &right.tables].concat(),
            is_partial: self.is_partial || right.is_partial,
        }
    }

    fn named<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Column> {
        self.columns.iter().filter(move |column| column.name == name)
    }

    /// The columns of an item that is `table.column` or `table.*`.
    pub(super) fn selected_by<'a>(&'a self, item: &SelectItem) -> impl Iterator<Item = &'a Column> {
        self.columns.iter().filter(move |column| match (item, &column.relation) {
            (SelectItem::UnnamedExpr(expr), _) => names_column(expr, column),
            (SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(table), _), Some(own)) => {
                table.0.last().and_then(|part| part.as_ident()).is_some_and(|table| table.value == own.table())
            }
            _ => false,
        })
    }

    pub(super) fn meaning(&self, name: &str) -> Meaning<'_> {
        let mut own = self.named(name).filter(|column| self.keys.iter().all(|key| key.right != **column));
        match (own.next(), own.next()) {
            (None, _) => Meaning::Nothing,
            (Some(column), None) if self.named(name).count() == 1 => Meaning::Column(column),
            (Some(column), None) => Meaning::Key(column),
            _ => Meaning::Ambiguous,
        }
    }

    /// Both sides with the join's keys. A join that DataFusion would refuse or misread gets its keys as `ON`.
    pub(super) fn join(&self, right: &Source, operator: &mut JoinOperator) -> Source {
        let mut both = self.beside(right);
        let is_optional = matches!(operator, JoinOperator::Left(_) | JoinOperator::LeftOuter(_));
        let merges = merges_keys(operator);
        let Some(constraint) = constraint_mut(operator).filter(|_| !both.is_partial) else { return both };
        let names: BTreeSet<&str> = match &*constraint {
            JoinConstraint::Using(names) => {
                names.iter().flat_map(|name| &name.0).filter_map(|part| Some(&*part.as_ident()?.value)).collect()
            }
            JoinConstraint::Natural => right
                .columns
                .iter()
                .map(|column| &*column.name)
                .filter(|name| self.named(name).next().is_some())
                .collect(),
            _ => return both,
        };
        let key = |name: &&str| match (self.meaning(name), right.meaning(name)) {
            (Meaning::Column(left) | Meaning::Key(left), Meaning::Column(right) | Meaning::Key(right)) => {
                Some(Key { left: left.clone(), right: right.clone(), is_optional })
            }
            _ => None,
        };
        let Some(keys) = names.iter().map(key).collect::<Option<Vec<_>>>() else {
            return Source { is_partial: true, ..both };
        };
        // It finds a key among two columns at most, and makes any join without keys a cross join.
        let is_long = |name: &&str| self.named(name).count() > 2 || right.named(name).count() > 2;
        let mut first: Vec<Column> = keys.iter().map(|key| key.left.clone()).collect();
        first.sort_by_key(|key| match &*constraint {
            JoinConstraint::Using(names) => names
                .iter()
                .flat_map(|name| &name.0)
                .position(|it| it.as_ident().is_some_and(|it| it.value == key.name)),
            _ => self.standard.iter().position(|column| column == key),
        });
        both.standard.retain(|column| keys.iter().all(|key| key.left != *column && key.right != *column));
        both.standard.splice(..0, first);
        for key in keys.iter().filter(|_| merges) {
            both.merged
                .insert(key.left.clone(), call("coalesce", [self.key_value(&key.left), right.key_value(&key.right)]));
        }
        if names.iter().any(is_long) || keys.is_empty() && is_optional || merges || !both.merged.is_empty() {
            let binary = |left, op, right| Expr::BinaryOp { left: Box::new(left), op, right: Box::new(right) };
            let equalities = keys
                .iter()
                .map(|key| binary(self.key_value(&key.left), BinaryOperator::Eq, right.key_value(&key.right)));
            let all = equalities.reduce(|left, right| binary(left, BinaryOperator::And, right));
            *constraint = JoinConstraint::On(all.unwrap_or_else(|| Expr::value(Value::Boolean(true))));
        }
        both.keys.extend(keys);
        both
    }

    /// The value of the key with this leftmost column.
    pub(super) fn key_value(&self, column: &Column) -> Expr {
        self.merged.get(column).cloned().unwrap_or_else(|| identifier(column))
    }

    pub(super) fn is_merged(&self, name: &str) -> bool {
        matches!(self.meaning(name), Meaning::Key(column) if self.merged.contains_key(column))
    }

    /// Replaces `*` over a right or full join, and lets a selected key keep its name when it becomes an expression.
    pub(super) fn name_merged_keys(&self, items: &mut Vec<SelectItem>) {
        if self.is_partial || self.merged.is_empty() {
            return;
        }
        let of_column = |column: &Column| match self.merged.get(column) {
            Some(value) => {
                SelectItem::ExprWithAlias { expr: value.clone(), alias: Ident::with_quote('`', &column.name) }
            }
            None => SelectItem::UnnamedExpr(identifier(column)),
        };
        let named = items.drain(..).flat_map(|item| match item {
            SelectItem::Wildcard(_) => self.standard.iter().map(of_column).collect(),
            SelectItem::UnnamedExpr(Expr::Identifier(name)) if self.is_merged(&name.value) => {
                vec![SelectItem::ExprWithAlias { expr: Expr::Identifier(name.clone()), alias: name }]
            }
            other => vec![other],
        });
        *items = named.collect();
    }

    /// The column that has a key's value in every row. It is the column itself where that does.
    pub(super) fn value_of<'a>(&'a self, column: &'a Column) -> &'a Column {
        let (mut value, mut leftmost) = (column, column);
        for key in &self.keys {
            if key.right == *leftmost {
                leftmost = &key.left;
                value = if key.is_optional { leftmost } else { value };
            }
        }
        value
    }

    /// The places of `*`. Stored views and inserts depend on them: a join's key has that of the table whose name
    /// sorts first.
    fn wildcard(&self) -> impl Iterator<Item = &Column> {
        self.columns.iter().filter(|column| self.keys.iter().all(|key| (&key.left).max(&key.right) != *column))
    }

    /// Replaces `*` over several tables by its columns. `is_scalar` says whether equal rows give an expression one value.
    pub(super) fn expand(&self, select: &mut Select, order: &[OrderByExpr], is_scalar: &dyn Fn(&Expr) -> bool) {
        let is_plain =
            |item: &SelectItem| matches!(item, SelectItem::Wildcard(options) if options.to_string().is_empty());
        let items = &mut select.projection;
        if self.is_partial || self.tables.len() < 2 || !items.iter().any(is_plain) {
            return;
        }
        let columns: Vec<_> = self.wildcard().map(|column| identifier(self.value_of(column))).collect();
        let is_sorted_by = |column: &Column| order.iter().any(|key| has(&key.expr, &|part| names_column(part, column)));
        let varies = |item: &SelectItem| matches!(item, SelectItem::ExprWithAlias { expr, .. } if has(expr, &|part| !is_scalar(part)));
        // DISTINCT can sort only by what it selects. The right keys follow from the other columns, so they split no group.
        if let (Some(Distinct::Distinct), None) = (&select.distinct, &select.qualify)
            && let GroupByExpr::Expressions(keys, _) = &mut select.group_by
            && keys.is_empty()
            && !items.iter().any(varies)
            && self.wildcard().any(|column| self.value_of(column) != column && is_sorted_by(column))
        {
            (select.distinct, *keys) = (None, self.columns.iter().map(identifier).collect());
        }
        let columns: Vec<_> = columns.into_iter().map(SelectItem::UnnamedExpr).collect();
        *items = items.drain(..).flat_map(|item| if is_plain(&item) { columns.clone() } else { vec![item] }).collect();
        self.rename_repeats(items);
    }

    /// A left key may be selected twice, which DataFusion refuses.
    fn rename_repeats(&self, items: &mut [SelectItem]) {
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

pub(crate) fn has(expr: &Expr, is_wanted: &dyn Fn(&Expr) -> bool) -> bool {
    let mut is_found = false;
    // The walk fails only if the callback does.
    let _ = visit_expressions(&mut expr.clone(), &mut |part| {
        is_found |= is_wanted(part);
        ControlFlow::Continue(())
    });
    is_found
}

pub(super) fn identifier(column: &Column) -> Expr {
    let quoted = |name: &str| Ident::with_quote('`', name);
    match &column.relation {
        Some(table) => {
            Expr::CompoundIdentifier(table.to_vec().iter().chain([&column.name]).map(|name| quoted(name)).collect())
        }
        None => Expr::Identifier(quoted(&column.name)),
    }
}

/// Whether an expression is the column's name with that of its table.
pub(super) fn names_column(expr: &Expr, column: &Column) -> bool {
    let (Expr::CompoundIdentifier(parts), Some(own)) = (expr, &column.relation) else { return false };
    matches!(&parts[..], [.., table, name] if table.value == own.table() && name.value == column.name)
}
