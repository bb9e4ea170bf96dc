//! Creates the publication, and checks that it has all changes of a table.

use super::catalog::{Definition, table_name};
use super::fatal;
use super::position::Position;
use super::session::{Session, identifier, literal};
use keystead_connectors::change::Capture;
use keystead_connectors::errors::quoted;
use keystead_stream::Result;
use std::collections::BTreeSet;

pub(super) fn id(session: &Session, name: &str) -> Result<Option<u32>> {
    let rows = session.rows(format!("SELECT oid FROM pg_publication WHERE pubname = {}", literal(name)))?;
    rows.first().map(|row| row.number(0)).transpose()
}

/// A new partition does not inherit the replica identity, and the server would refuse to change its published rows.
fn check_harmless(definition: &Definition, capture: &Capture) -> Result<()> {
    if definition.is_partitioned && definition.key.is_empty() {
        let remedy =
            "give it a primary key; or publish it yourself, and make each new partition's REPLICA IDENTITY FULL";
        return Err(fatal(format!("the partitioned table {} has no key", capture.name()), remedy));
    }
    Ok(())
}

/// A table's definition. It must be whole in the publication, if that exists.
pub(super) fn check_table(session: &Session, capture: &Capture, publication: Option<&str>) -> Result<Definition> {
    let mut definition = Definition::read(session, capture)?;
    let Some(publication) = publication else { return check_harmless(&definition, capture).map(|()| definition) };
    let columns = serde_json::Value::from_iter(definition.attributes.iter().map(|it| it.column.name.as_str()));
    let [name, schema, table, columns] =
        [publication, &capture.schema, &capture.table, &columns.to_string()].map(literal);
    // Row filters, column lists and published schemas exist from version 15 on.
    let rows = session.rows(format!(
        "SELECT pubinsert AND pubupdate AND pubdelete AND pubtruncate AND EXISTS (SELECT FROM pg_publication_tables t \
            WHERE t.pubname = {name} AND schemaname = {schema} AND tablename = {table} \
            AND to_jsonb(t) ->> 'rowfilter' IS NULL AND coalesce(to_jsonb(t) -> 'attnames' @> {columns}, true)), \
         concat(p.xmin, '/', (SELECT r.oid FROM pg_publication_rel r WHERE prpubid = p.oid AND prrelid = {})), \
         p.oid, to_regclass('pg_publication_namespace') IS NOT NULL \
         FROM pg_publication p WHERE pubname = {name}",
        definition.id
    ))?;
    if let Some(row) = rows.first() {
        if !row.flag(0) {
            let cause = format!("the publication {} lacks changes of {}", quoted(publication), capture.name());
            let remedy = "add the table with all its rows, columns and operations; a partitioned one needs \
                publish_via_partition_root";
            return Err(fatal(cause, remedy));
        }
        row.text(1).clone_into(&mut definition.publication_version);
        if row.flag(3) {
            let entries = session.rows(format!(
                "SELECT n.oid FROM pg_publication_namespace n JOIN pg_class c ON relnamespace = pnnspid \
                 WHERE pnpubid = {} AND c.oid = {}",
                row.number::<u32>(2)?,
                definition.id
            ))?;
            definition.publication_version.extend(entries.iter().flat_map(|entry| ["/", entry.text(0)]));
        }
    }
    Ok(definition)
}

pub(super) fn create(session: &Session, position: &Position) -> Result<()> {
    let exists = id(session, &position.publication)?.is_some();
    let tables = BTreeSet::from_iter(position.tables.iter().map(|table| table_name(&table.capture)));
    let (name, tables) = (identifier(&position.publication), Vec::from_iter(tables).join(", "));
    let statement = match (exists, position.owns_publication) {
        (false, _) => format!("CREATE PUBLICATION {name} FOR TABLE {tables} WITH (publish_via_partition_root)"),
        (true, true) => format!("ALTER PUBLICATION {name} SET TABLE {tables}"),
        (true, false) => return Ok(()),
    };
    position.tables.iter().try_for_each(|table| check_table(session, &table.capture, None).map(drop))?;
    match session.rows(statement) {
        // A reader before this one, or another job, was creating it too.
        Err(_) if !exists && id(session, &position.publication)?.is_some() => Ok(()),
        outcome => outcome.map(drop).map_err(|error| {
            error.with_remedy("connect as the tables' owner, or name their publication in 'debezium.publication.name'")
        }),
    }
}
