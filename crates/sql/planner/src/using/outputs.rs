//! Decides where a name in a later clause means an item of the select list instead of a key.

use super::source::{Meaning, Source, identifier, names_column};
use datafusion::common::Column;
use datafusion::sql::sqlparser::ast::{Expr, GroupByExpr, Select, SelectItem, Value, ValueWithSpan};
use std::collections::BTreeMap;

/// The selected names that a clause prefers, with what replaces each, if anything.
pub(super) type Preferred = BTreeMap<String, Option<Expr>>;

enum Output<'a> {
    Alias(Box<Expr>),
    Column(&'a Column),
}

/// The selected names that do not mean just one column of the tables.
pub(super) struct Outputs<'a> {
    named: BTreeMap<String, Output<'a>>,
    source: &'a Source,
}

impl<'a> Outputs<'a> {
    pub(super) fn new(items: &[SelectItem], source: &'a Source) -> Self {
        let mut named = BTreeMap::<String, Vec<Output<'_>>>::new();
        let mut add = |name: &str, output| named.entry(name.to_owned()).or_default().push(output);
        for item in items {
            match item {
                SelectItem::ExprWithAlias { alias, expr } => add(&alias.value, Output::Alias(Box::new(expr.clone()))),
                _ => source.selected_by(item).for_each(|column| add(&column.name, Output::Column(column))),
            }
        }
        named.retain(|name, outputs| outputs.len() == 1 && !matches!(source.meaning(name), Meaning::Column(_)));
        Outputs { named: named.into_iter().map(|(name, mut outputs)| (name, outputs.remove(0))).collect(), source }
    }

    /// A selected column stands in for the key only if it would otherwise not be grouped.
    pub(super) fn for_group_by(&self, select: &Select) -> Preferred {
        self.preferred(true, &|name, output| match output {
            Output::Alias(_) => self.is_only_alias(name),
            Output::Column(column) => !self.is_grouped(column, select) && !self.source.is_merged(name),
        })
    }

    /// For `HAVING`, where a grouped key comes first.
    pub(super) fn for_groups(&self, select: &Select) -> Preferred {
        self.preferred(false, &|name, _| !self.is_grouped_key(name, select) && !self.source.is_merged(name))
    }

    /// For a name that is a whole key of `ORDER BY` or `DISTINCT ON`.
    pub(super) fn for_sort_key(&self) -> Preferred {
        self.preferred(true, &|_, _| true)
    }

    /// For `QUALIFY` and the expressions of `ORDER BY`. The right key of a left join counts only if the left one cannot.
    pub(super) fn for_rows(&self, select: &Select, finds_aliases: bool) -> Preferred {
        let has_key =
            |name: &str| select.distinct.is_none() && (!has_groups(select) || self.is_grouped_key(name, select));
        self.preferred(finds_aliases, &|name, output| match output {
            Output::Alias(_) => true,
            Output::Column(_) if self.source.is_merged(name) => false,
            Output::Column(column) => self.source.value_of(column) == *column || !has_key(name),
        })
    }

    pub(super) fn for_windows(&self, select: &Select) -> Preferred {
        if has_groups(select) { self.for_groups(select) } else { Preferred::new() }
    }

    /// With `finds_aliases`, DataFusion resolves an alias by itself.
    fn preferred(&self, finds_aliases: bool, applies: &dyn Fn(&str, &Output<'_>) -> bool) -> Preferred {
        let value = |name: &str, output: &Output<'_>| match output {
            Output::Alias(_) if finds_aliases || self.is_only_alias(name) => None,
            Output::Alias(value) => Some((**value).clone()),
            Output::Column(column) => Some(identifier(column)),
        };
        let named = self.named.iter().filter(|(name, output)| applies(name, output));
        named.map(|(name, output)| (name.clone(), value(name, output))).collect()
    }

    fn is_only_alias(&self, name: &str) -> bool {
        matches!(self.source.meaning(name), Meaning::Nothing)
    }

    fn is_grouped_key(&self, name: &str, select: &Select) -> bool {
        matches!(self.source.meaning(name), Meaning::Key(key) if self.is_grouped(key, select))
    }

    /// Whether the column by itself is in `GROUP BY`, by its qualified name, an alias or a position.
    fn is_grouped(&self, column: &Column, select: &Select) -> bool {
        let is_item = |item: &SelectItem| matches!(item, SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } if names_column(expr, column));
        let GroupByExpr::Expressions(keys, _) = &select.group_by else { return select.projection.iter().any(is_item) };
        keys.iter().flat_map(members).any(|key| match key {
            Expr::Identifier(name) if self.is_only_alias(&name.value) => {
                matches!(self.named.get(&name.value), Some(Output::Alias(value)) if names_column(value, column))
            }
            Expr::Value(ValueWithSpan { value: Value::Number(position, _), .. }) => {
                let at = position.parse::<usize>().ok().and_then(|position| position.checked_sub(1));
                at.and_then(|at| select.projection.get(at)).is_some_and(is_item)
            }
            other => names_column(other, column),
        })
    }
}

fn has_groups(select: &Select) -> bool {
    !matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty())
}

/// The single keys in an element of `GROUP BY`.
fn members(key: &Expr) -> Vec<&Expr> {
    match key {
        Expr::Nested(inner) => members(inner),
        Expr::Tuple(keys) => keys.iter().flat_map(members).collect(),
        Expr::Rollup(sets) | Expr::Cube(sets) | Expr::GroupingSets(sets) => {
            sets.iter().flatten().flat_map(members).collect()
        }
        other => vec![other],
    }
}
