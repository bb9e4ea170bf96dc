//! Reads the events that describe a table's columns and carry its rows.

use super::values::{Storage, Text};
use super::{Input, inflate};
use crate::catalog::{Attribute, Kind};
use crate::session::Pool;
use bytes::Bytes;
use keystead_connectors::change::Cell;
use keystead_stream::Error;

/// Types of events: both versions, and both as MariaDB compresses them.
const INSERTS: [u8; 4] = [23, 30, 166, 169];
const UPDATES: [u8; 4] = [24, 31, 167, 170];
const DELETES: [u8; 4] = [25, 32, 168, 171];
const PARTIAL_UPDATE: u8 = 39;
/// The optional fields of a table map.
const NAMES: usize = 4;
const SET_LABELS: usize = 5;
const ENUM_LABELS: usize = 6;

pub(super) fn is_rows(kind: u8) -> bool {
    kind == PARTIAL_UPDATE || [INSERTS, UPDATES, DELETES].as_flattened().contains(&kind)
}

/// Why rows cannot be read.
pub(crate) enum Unread {
    /// What the log has instead.
    Because(&'static str),
    Failed(Error),
}

const UNFIT: Unread = Unread::Because("rows that do not fit the table's definition");

/// A row before and after a change.
pub(crate) type Images = (Option<Vec<Cell>>, Option<Vec<Cell>>);

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct TableMap {
    pub(crate) database: Bytes,
    pub(crate) name: Bytes,
    columns: Bytes,
}

impl TableMap {
    pub(super) fn new(data: Bytes) -> Option<TableMap> {
        let mut input = Input(&data);
        let mut name = || input.prefixed(1).zip(input.take(1)).map(|(name, _zero)| data.slice_ref(name));
        Some(TableMap { database: name()?, name: name()?, columns: data.slice_ref(input.0) })
    }
}

pub(crate) struct Rows {
    pub(crate) table: TableMap,
    pub(super) kind: u8,
    pub(super) data: Bytes,
}

/// How the rows of one table map hold the captured columns.
pub(crate) struct Layout {
    pub(crate) table: TableMap,
    /// Without `binlog_row_metadata = FULL`, columns are found by their places in the definition.
    pub(crate) has_names: bool,
    storages: Vec<Storage>,
    /// Each with the place and labels that the log gives.
    attributes: Vec<Attribute>,
}

struct Logged<'a> {
    storage: Storage,
    name: Option<&'a [u8]>,
    labels: Option<Vec<&'a [u8]>>,
}

fn logged_columns(data: &[u8]) -> Option<Vec<Logged<'_>>> {
    let mut input = Input(data);
    let (types, mut parameters) = (input.packed_bytes()?, Input(input.packed_bytes()?));
    let _nullable = input.take(types.len().div_ceil(8))?;
    let column = |code: &u8| Some(Logged { storage: Storage::read(*code, &mut parameters)?, name: None, labels: None });
    let mut columns: Vec<_> = types.iter().map(column).collect::<Option<_>>()?;
    while let Some(field) = input.number(1) {
        let mut values = Input(input.packed_bytes()?);
        for column in &mut columns {
            match (field, column.storage) {
                (NAMES, _) => column.name = values.packed_bytes(),
                (SET_LABELS, Storage::Set(_)) | (ENUM_LABELS, Storage::Enum(_)) => {
                    column.labels = (0..values.packed_number()?).map(|_| values.packed_bytes()).collect();
                }
                _ => {}
            }
        }
    }
    Some(columns)
}

impl Layout {
    /// `None` if the columns cannot be found. `have_moved` says that their places may not be those of the definition.
    pub(crate) fn new(
        table: &TableMap,
        attributes: &[Attribute],
        have_moved: bool,
        pool: &Pool,
    ) -> Result<Option<Layout>, Unread> {
        let columns =
            logged_columns(&table.columns).ok_or(Unread::Because("a column of an unknown or obsolete type"))?;
        let (has_names, mut attributes) = (columns.iter().any(|it| it.name.is_some()), attributes.to_vec());
        if have_moved && !has_names {
            return Ok(None);
        }
        for attribute in &mut attributes {
            if has_names {
                let is_it =
                    |it: &Logged<'_>| it.name.is_some_and(|name| attribute.is_named(&String::from_utf8_lossy(name)));
                attribute.place = columns.iter().position(is_it).ok_or(UNFIT)?;
            }
            let (Kind::Enum(labels) | Kind::Set(labels)) = &mut attribute.kind else { continue };
            if let Some(logged) = &columns.get(attribute.place).ok_or(UNFIT)?.labels {
                let label = |raw: &&[u8]| {
                    Text::of(raw, &attribute.charset).resolve(pool).map(|it| String::from_utf8_lossy(&it).into_owned())
                };
                *labels = logged.iter().map(label).collect::<Result<_, _>>().map_err(Unread::Failed)?;
            } else if !matches!(&*attribute.charset, "ascii" | "latin1" | "utf8" | "utf8mb3")
                && labels.iter().any(|label| label.contains('?'))
            {
                // That is how the catalogue shows a character of four bytes.
                return Err(Unread::Because("an ENUM or SET whose labels need binlog_row_metadata = FULL"));
            }
        }
        Ok(Some(Layout {
            table: table.clone(),
            has_names,
            storages: columns.iter().map(|it| it.storage).collect(),
            attributes,
        }))
    }

    pub(crate) fn decode(&self, Rows { kind, data, .. }: &Rows, pool: &Pool) -> Result<Vec<Images>, Unread> {
        if *kind == PARTIAL_UPDATE {
            return Err(Unread::Because("a partial update, as binlog_row_value_options = PARTIAL_JSON writes it"));
        }
        let (present, body) = self.split(*kind, data).ok_or(UNFIT)?;
        if present.iter().flatten().any(|bits| self.attributes.iter().any(|it| !is_set(bits, it.place))) {
            return Err(Unread::Because("incomplete rows, which were written without binlog_row_image = FULL"));
        }
        let (mut input, mut rows, mut values) = (Input(&body), Vec::new(), Vec::new());
        while !input.0.is_empty() {
            let mut image = |present| {
                self.take_values(&mut input, present, &mut values).ok_or(UNFIT)?;
                self.attributes.iter().map(|it| self.cell(it, &values, &body, pool)).collect::<Result<Vec<_>, _>>()
            };
            rows.push((present[0].map(&mut image).transpose()?, present[1].map(&mut image).transpose()?));
        }
        Ok(rows)
    }

    /// Which columns the old and the new rows have, and the rows.
    fn split<'a>(&self, kind: u8, data: &'a Bytes) -> Option<([Option<&'a [u8]>; 2], Bytes)> {
        let mut input = Input(data);
        if matches!(kind, 30..=32 | 169..) {
            let extra = input.number(2)?.checked_sub(2)?;
            input.take(extra)?;
        }
        let width = input.packed_number().filter(|width| *width == self.storages.len())?;
        let mut bits = |is_absent| if is_absent { Some(None) } else { input.take(width.div_ceil(8)).map(Some) };
        let present = [bits(INSERTS.contains(&kind))?, bits(DELETES.contains(&kind))?];
        Some((present, if kind >= 166 { inflate(input.0)?.into() } else { data.slice_ref(input.0) }))
    }

    fn take_values<'a>(&self, input: &mut Input<'a>, present: &[u8], values: &mut Vec<Option<&'a [u8]>>) -> Option<()> {
        let places = || (0..self.storages.len()).filter(|at| is_set(present, *at));
        let nulls = input.take(places().count().div_ceil(8)).filter(|nulls| !nulls.is_empty())?;
        values.resize(self.storages.len(), None);
        for (index, at) in places().enumerate() {
            values[at] = if is_set(nulls, index) { None } else { Some(self.storages[at].take(input)?) };
        }
        Some(())
    }

    fn cell(&self, attribute: &Attribute, values: &[Option<&[u8]>], body: &Bytes, pool: &Pool) -> Result<Cell, Unread> {
        let Some(value) = values.get(attribute.place).ok_or(UNFIT)? else { return Ok(Cell::Null) };
        Ok(Cell::Text(match self.storages[attribute.place].text(value, attribute).ok_or(UNFIT)? {
            Text::Same(text) => body.slice_ref(text),
            text => text.resolve(pool).map_err(Unread::Failed)?,
        }))
    }
}

fn is_set(bits: &[u8], at: usize) -> bool {
    bits.get(at / 8).is_some_and(|byte| byte >> (at % 8) & 1 == 1)
}
