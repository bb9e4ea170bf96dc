//! Checks `CREATE TABLE` and `CREATE VIEW`, and makes their entries.

use super::environment::Environment;
use super::resolve::Resolver;
use super::source::expression;
use crate::catalog::{Catalog, Entry, TableEntry, ViewEntry, spelled};
use keystead_connectors::sql::Table;
use keystead_connectors::sql::options::option_of;
use keystead_sql_streaming::tables::{self, Connectors};
use keystead_sql_syntax::{
    ColumnKind, Create, Definition, Feature, Inherit, Name, Query, TableSyntax, invalid, refuse, unknown,
};
use keystead_sql_types::data::{Column, Details, SqlType};
use keystead_stream::Result;
use std::collections::BTreeSet;

/// The option that holds `PARTITIONED BY`.
pub(super) const PARTITION_KEYS: &str = "partition.keys";

pub(super) fn entry(create: &Create, resolver: &mut Resolver<'_>) -> Result<Entry> {
    let mut view = |names: &[Name], query: &Query| -> Result<ViewEntry> {
        // SHOW CREATE VIEW prints the query as it was written.
        if query.all_options().any(|(name, value)| tables::holds_secret(name, value)) {
            let error = refuse("a hint in a view cannot hold a secret", "put the option into the table's WITH clause");
            return Err(query.locate(error));
        }
        resolver.expanding.push(create.name.text.clone());
        Ok(ViewEntry { query: query.text.clone(), columns: rename(resolver.columns(query)?, names)? })
    };
    match &create.definition {
        Definition::View { columns, query } => view(columns, query).map(Entry::View),
        Definition::MaterializedView { columns, query } => view(columns, query).map(Entry::MaterializedView),
        Definition::Table(syntax) => {
            table(&create.name, inherit(syntax, resolver.catalog)?, resolver.environment).map(Entry::Table)
        }
    }
}

/// Gives a view's columns the names that follow the view's.
pub(super) fn rename(columns: Vec<Column>, names: &[Name]) -> Result<Vec<Column>> {
    let Some(first) = names.first() else { return Ok(columns) };
    if names.len() != columns.len() {
        let cause = format!("{} columns are named, but the query has {}", names.len(), columns.len());
        return Err(invalid(cause).at(first.location()));
    }
    check_distinct("column", names)?;
    Ok(columns.into_iter().zip(names).map(|(column, name)| Column { name: name.text.clone(), ..column }).collect())
}

pub(super) fn check_distinct<'a>(what: &str, names: impl IntoIterator<Item = &'a Name>) -> Result<()> {
    let mut seen = BTreeSet::new();
    match names.into_iter().find(|name| !seen.insert(name.text.as_str())) {
        Some(name) => Err(invalid(format!("the {what} `{}` is given twice", name.text)).at(name.location())),
        None => Ok(()),
    }
}

pub(super) fn find_column(what: &str, columns: &[Column], name: &Name) -> Result<usize> {
    let index = columns.iter().position(|column| column.name == name.text);
    index
        .ok_or_else(|| unknown(what, &name.text, columns.iter().map(|column| column.name.as_str())).at(name.location()))
}

fn table(name: &Name, mut syntax: TableSyntax, environment: &Environment) -> Result<TableEntry> {
    check_distinct("column", syntax.columns.iter().map(|(name, _)| name))?;
    let options = syntax.options.iter().map(|(key, _)| Name { text: option_of(&key.text).to_owned(), ..key.clone() });
    check_distinct("option", &Vec::from_iter(options))?;
    check_distinct("key column", &syntax.primary_key)?;
    spelled::absorb(&mut syntax)?;
    let table = connector_table(name, &syntax, environment.connectors)?;
    let types: Vec<SqlType> = table.columns.iter().map(|column| column.ty.clone()).collect();
    let mut columns = Vec::new();
    for (name, kind) in &syntax.columns {
        columns.push(match kind {
            ColumnKind::Computed(query) => {
                let ty = expression(query, &table.columns, environment)?.ty(&types);
                (Column::new(&name.text, ty), Some(query.text.clone()))
            }
            _ => (table.columns[find_column("column", &table.columns, name)?].without_details(), None),
        });
    }
    let mut watermark = None;
    if let Some((time, query)) = syntax.watermark.as_deref() {
        let all: Vec<Column> = columns.iter().map(|(column, _)| column.clone()).collect();
        let ty = &all[find_column("column", &all, time)?].ty;
        if !matches!(ty, SqlType::Timestamp(0..=3)) {
            let cause = format!("the event time `{}` is of type {ty}", time.text);
            return Err(refuse(cause, "use a TIMESTAMP(3) column, which may be computed").at(time.location()));
        }
        let types: Vec<SqlType> = all.iter().map(|column| column.ty.clone()).collect();
        if !matches!(expression(query, &all, environment)?.ty(&types), SqlType::Timestamp(_)) {
            return Err(query.locate(invalid("a watermark must be a timestamp")));
        }
        watermark = Some((time.text.clone(), query.text.clone()));
    }
    Ok(TableEntry { table, columns, watermark, key_name: syntax.key_name.map(|name| name.text) })
}

fn connector_table(name: &Name, syntax: &TableSyntax, connectors: Connectors) -> Result<Table> {
    let (mut columns, mut metadata_columns, mut metadata) = (Vec::new(), Vec::new(), Vec::new());
    for (name, kind) in &syntax.columns {
        match kind {
            ColumnKind::Physical { ty, nullable, details } => {
                columns.push(Column {
                    name: name.text.clone(),
                    ty: ty.clone(),
                    nullable: *nullable,
                    details: details.clone(),
                });
            }
            ColumnKind::Metadata { ty, key, is_virtual, details } => {
                metadata_columns.push(Column { details: details.clone(), ..Column::new(&name.text, ty.clone()) });
                metadata.push((key.clone(), *is_virtual));
            }
            ColumnKind::Computed(_) => {}
        }
    }
    if columns.is_empty() {
        return Err(invalid("a table needs at least one physical column").at(name.location()));
    }
    let positions = |names: &[Name]| -> Result<Vec<usize>> {
        names.iter().map(|name| find_column("physical column", &columns, name)).collect()
    };
    let (primary_key, partition_keys) = (positions(&syntax.primary_key)?, positions(&syntax.partition_keys)?);
    primary_key.iter().for_each(|key| columns[*key].nullable = false);
    let partition_keys: Vec<&str> = partition_keys.iter().map(|key| columns[*key].name.as_str()).collect();
    let partitioning = (!partition_keys.is_empty()).then(|| (PARTITION_KEYS.to_owned(), partition_keys.join(",")));
    let options =
        syntax.options.iter().map(|(key, value)| (key.text.clone(), value.clone())).chain(partitioning).collect();
    columns.extend(metadata_columns);
    let table = Table {
        name: name.text.clone(),
        columns,
        metadata,
        primary_key,
        options,
        is_managed: syntax.is_managed,
        enforces_key: syntax.enforces_key,
        is_single_row: false,
        distribution: syntax.distribution.clone(),
    };
    tables::check(&table, connectors).map_err(|error| {
        let mut quoted = error.cause().split(['`', '\'']).skip(1).step_by(2);
        let option = quoted
            .find_map(|word| syntax.options.iter().find(|(key, value)| option_of(&key.text) == word || value == word));
        let at = option.map_or(name, |(key, _)| key).location();
        error.at(at)
    })?;
    Ok(table)
}

/// Merges in the table that `LIKE` names.
pub(crate) fn inherit(own: &TableSyntax, catalog: &Catalog) -> Result<TableSyntax> {
    let Some((like, choices)) = own.like.as_deref() else { return Ok(own.clone()) };
    let Entry::Table(base) = catalog.find(like)? else {
        return Err(invalid(format!("LIKE needs a table, but `{}` is a view", like.text)).at(like.location()));
    };
    let choice = |feature: Feature| {
        let given = |wanted| choices.iter().rev().find(|(_, given)| *given == wanted).map(|(choice, _)| *choice);
        let default = if feature == Feature::Options { Inherit::Overwriting } else { Inherit::Including };
        given(feature).or(given(Feature::All)).unwrap_or(default)
    };
    // Whether the other table's part is taken, given whether this table has one too.
    let takes = |feature: Feature, has_own: bool, what: &str| match choice(feature) {
        Inherit::Including if has_own => {
            let remedy = "add OVERWRITING or EXCLUDING in parentheses after LIKE";
            Err(refuse(format!("`{}` already has {what}", like.text), remedy).at(like.location()))
        }
        choice => Ok(choice != Inherit::Excluding && !has_own),
    };
    let named = |text: &str| Name { text: text.to_owned(), ..like.clone() };
    let (mut merged, mut added) = (TableSyntax { columns: Vec::new(), like: None, ..own.clone() }, own.columns.clone());
    // A table of the grid is one by its lack of a connector, and only such a table has defaults and lengths.
    let takes_options = choice(Feature::Options) != Inherit::Excluding;
    merged.is_managed = takes_options && base.table.is_managed;
    merged.enforces_key = takes_options && base.table.enforces_key;
    for (column, computed) in &base.columns {
        let ty = column.ty.clone();
        let declared = base.table.column(&column.name).map(|it| it.details.clone()).unwrap_or_default();
        let details = if takes_options { declared } else { Details::with_instants(&declared.instants) };
        let (feature, kind) = match (computed, base.metadata(&column.name).cloned()) {
            (Some(sql), _) => (Feature::Generated, ColumnKind::Computed(Query::parse_expression(sql)?)),
            (None, Some((key, is_virtual))) => {
                (Feature::Metadata, ColumnKind::Metadata { ty, key, is_virtual, details })
            }
            (None, None) => {
                merged
                    .columns
                    .push((named(&column.name), ColumnKind::Physical { ty, nullable: column.nullable, details }));
                continue;
            }
        };
        let replacement = added.iter().position(|(name, _)| name.text == column.name);
        if takes(feature, replacement.is_some(), &format!("a column `{}`", column.name))? {
            merged.columns.push((named(&column.name), kind));
        } else if choice(feature) == Inherit::Overwriting {
            merged.columns.extend(replacement.map(|index| added.remove(index)));
        }
    }
    merged.columns.extend(added);
    if let Some((time, sql)) = &base.watermark
        && takes(Feature::Watermarks, own.watermark.is_some(), "a watermark")?
    {
        merged.watermark = Some(Box::new((named(time), Query::parse_expression(sql)?)));
    }
    if !base.table.primary_key.is_empty() && takes(Feature::Constraints, !own.primary_key.is_empty(), "a primary key")?
    {
        merged.primary_key = base.primary_key().into_iter().map(named).collect();
        merged.key_name = base.key_name.as_deref().map(|name| Box::new(named(name)));
    }
    if base.table.distribution.is_some() && takes(Feature::Distribution, own.distribution.is_some(), "a distribution")?
    {
        merged.distribution.clone_from(&base.table.distribution);
    }
    for (key, value) in &base.table.options {
        let (feature, has_own) = match key.as_str() {
            PARTITION_KEYS => (Feature::Partitions, !own.partition_keys.is_empty()),
            _ => (Feature::Options, own.options.iter().any(|(own, _)| option_of(&own.text) == option_of(key))),
        };
        if takes(feature, has_own, &format!("the option '{}'", option_of(key)))? {
            merged.options.push((named(key), value.clone()));
        }
    }
    Ok(merged)
}
