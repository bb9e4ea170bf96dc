//! Turns a logged row into the changes that a capture gets, and fetches the values that the log leaves out.

use super::catalog::table_name;
use super::pgoutput::RelationColumn;
use super::position::{PAGE_BYTES, Table};
use super::session::Session;
use super::visibility::{Covered, Segment};
use super::{malformed, unavailable};
use keystead_connectors::change::{Cell, Identity, Operation};
use keystead_stream::Result;

/// For each captured column: its place in a logged row, and whether old rows have it.
pub(super) struct Projection(Vec<(usize, bool)>);

impl Projection {
    /// `None` if the logged rows do not fit the table's definition.
    pub(super) fn new(table: &Table, logged: &[RelationColumn]) -> Option<Projection> {
        let definition = &table.definition;
        let needs_all = table.capture.identity == Identity::Row || definition.key.is_empty();
        let places = definition.attributes.iter().enumerate().map(|(index, attribute)| {
            let at =
                logged.iter().position(|it| it.name == attribute.column.name && it.type_id == attribute.type_id)?;
            let is_needed = needs_all || definition.key.contains(&index);
            // The flag is that of a partition's root, and the partition may log less.
            let is_reliable = is_needed || definition.is_full || !definition.is_partitioned;
            (logged[at].identifies || !is_needed).then_some((at, logged[at].identifies && is_reliable))
        });
        places.collect::<Option<_>>().map(Projection)
    }

    pub(super) fn old_row(&self, logged: &[Cell]) -> Result<Vec<Cell>> {
        let cell =
            |(at, is_logged): &(usize, bool)| if *is_logged { logged.get(*at).cloned() } else { Some(Cell::Missing) };
        self.0.iter().map(cell).collect::<Option<_>>().ok_or_else(malformed)
    }

    /// Takes unchanged values from the old row, if that has them.
    pub(super) fn new_row(&self, logged: &[Cell], old: Option<&[Cell]>) -> Result<Vec<Cell>> {
        let cell = |(at, _): &(usize, bool)| match (logged.get(*at)?, old.and_then(|old| old.get(*at))) {
            (Cell::Missing, Some(cell @ Cell::Text(_))) | (cell, _) => Some(cell.clone()),
        };
        self.0.iter().map(cell).collect::<Option<_>>().ok_or_else(malformed)
    }
}

/// What leads from an old row to a new one, without what the snapshot has.
pub(super) fn operations(
    table: &Table,
    covered: Covered<'_>,
    rows: (Option<Vec<Cell>>, Option<Vec<Cell>>),
    session: &Session,
) -> Result<[Option<Operation>; 2]> {
    let uncovered = |row: Option<Vec<Cell>>| -> Result<_> {
        let Some(row) = row else { return Ok(None) };
        Ok((!covered.has(table, &row, session)?).then_some(row))
    };
    Ok(match rows {
        (Some(old), Some(new)) if table.definition.key.iter().all(|at| old[*at] == new[*at]) => {
            [uncovered(Some(new))?.map(|new| Operation::Update(old, new)), None]
        }
        (old, new) => [uncovered(old)?.map(Operation::Delete), uncovered(new)?.map(Operation::Insert)],
    })
}

/// The present values of a row's missing columns; none if the row is gone.
pub(super) fn fetch(table: &Table, row: &[Cell], transaction: u32, session: &Session) -> Result<Vec<Cell>> {
    let definition = &table.definition;
    let missing = Vec::from_iter((0..row.len()).filter(|at| row[*at] == Cell::Missing));
    let (columns, name) = (definition.names(missing.iter().copied()), table_name(&table.capture));
    let (key, wanted) = (definition.key_names(), definition.key_literals(&definition.key_of(row)));
    let query = format!(
        "SELECT pg_current_snapshot(), t.* FROM (SELECT) one \
         LEFT JOIN (SELECT true, {columns} FROM {name} WHERE ({key}) = ({wanted})) t ON true"
    );
    // A commit is logged before it is visible.
    for pause in 0..50 {
        let found = session.row(&*query)?;
        if Segment::parse(found.text(0), 0).ok_or_else(malformed)?.sees(transaction) {
            let values = || (2..missing.len() + 2).map(|at| found.get(at));
            if !found.flag(1) {
                return Ok(Vec::new());
            } else if values().flatten().map(str::len).sum::<usize>() > PAGE_BYTES {
                return Ok(vec![Cell::Missing; missing.len()]);
            }
            return Ok(values().map(|it| it.map_or(Cell::Null, |text| Cell::Text(text.to_owned().into()))).collect());
        }
        std::thread::sleep(std::time::Duration::from_millis(pause));
    }
    Err(unavailable("a commit waits for PostgreSQL's synchronous standby"))
}
