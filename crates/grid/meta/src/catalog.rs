//! The meta rows of SQL's catalogue: one for each table or view. Their definitions are opaque here, apart from
//! the member `indexes`, which every peer must know.

use super::codec::{Extra, Row};
use super::view::{Versioned, put, read};
use keystead_base::error::Result;
use keystead_index::Definition as Index;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const PREFIX: &str = "sql/";

/// The row `sql/<name>`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct ObjectRow {
    definition: String,
    #[serde(flatten)]
    extra: Extra,
}

impl Row for ObjectRow {}

/// The stored tables and views.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Catalog(BTreeMap<String, Versioned<ObjectRow>>);

fn indexes_in(definition: &str) -> Vec<Index> {
    #[derive(Deserialize)]
    struct Indexed {
        indexes: Vec<Index>,
    }
    let parsed = definition.contains(r#""indexes":["#).then(|| serde_json::from_str::<Indexed>(definition));
    parsed.and_then(|parsed| parsed.ok()).map_or(Vec::new(), |parsed| parsed.indexes)
}

impl Catalog {
    /// Applies a meta row if it belongs to the catalogue.
    pub(super) fn set(&mut self, key: &str, revision: u64, bytes: Option<&[u8]>) -> Result<()> {
        if let Some(name) = key.strip_prefix(PREFIX) {
            put(&mut self.0, name.to_owned(), read(key, revision, bytes)?);
        }
        Ok(())
    }

    /// The indexes of all objects.
    pub fn indexes(&self) -> impl Iterator<Item = Index> {
        self.0.values().flat_map(|each| indexes_in(&each.row.definition))
    }
}

mod changes {
    use super::*;
    use crate::{MetaView, RowChange};
    use keystead_base::error::{Code, Error};
    use keystead_base::types::Condition;

    /// Every peer keeps all meta rows in memory, and decodes them after each change.
    const MAX_OBJECTS: usize = 1_024;
    const MAX_DEFINITION_BYTES: usize = 64 << 10;
    const MAX_TOTAL_BYTES: usize = 4 << 20;
    const MAX_NAME_BYTES: usize = 128;

    impl Catalog {
        /// Each object's name and definition.
        pub fn all(&self) -> impl Iterator<Item = (&String, &String)> {
            self.0.iter().map(|(name, each)| (name, &each.row.definition))
        }

        fn check_room(&self, name: &str, definition: &str) -> Result<()> {
            if !(1..=MAX_NAME_BYTES).contains(&name.len()) {
                let error = Error::new(Code::InvalidName, format!("the name has {} bytes", name.len()));
                return Err(error.remedy(format!("use 1 to {MAX_NAME_BYTES}")));
            }
            if definition.len() > MAX_DEFINITION_BYTES {
                let what =
                    format!("the definition has {} bytes; the limit is {MAX_DEFINITION_BYTES}", definition.len());
                return Err(Error::new(Code::TooLarge, what).remedy("split it into several views"));
            }
            let others = || self.all().filter(|(other, _)| *other != name).map(|(_, other)| other.len());
            if others().count() >= MAX_OBJECTS || others().sum::<usize>() + definition.len() > MAX_TOTAL_BYTES {
                let what = format!("a grid holds at most {MAX_OBJECTS} tables and views, of {MAX_TOTAL_BYTES} bytes");
                return Err(Error::new(Code::TooLarge, what).remedy("drop those that are not needed"));
            }
            Ok(())
        }
    }

    /// Replaces, creates or deletes a definition that is still `old`. No changes if it is `new` already.
    pub fn replace(view: &MetaView, name: &str, old: Option<&str>, new: Option<&str>) -> Result<Vec<RowChange>> {
        let catalog = &view.catalog;
        let present = catalog.0.get(name);
        let definition = present.map(|present| present.row.definition.as_str());
        if definition == new {
            return Ok(Vec::new());
        }
        if definition != old {
            let error = Error::new(Code::ConditionFailed, format!("another session has just changed {name}"));
            return Err(error.remedy("look at it with SHOW CREATE TABLE, and decide again"));
        }
        new.map(|new| catalog.check_room(name, new)).transpose()?;
        let condition = present.map_or(Condition::Absent, |present| Condition::Revision(present.revision));
        let value =
            new.map(|new| ObjectRow { definition: new.to_owned(), extra: Extra::new() }.encode()).transpose()?;
        Ok(vec![RowChange { key: format!("{PREFIX}{name}"), condition, value }])
    }
}

pub use changes::replace;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_has_golden_bytes() {
        let (row, golden) =
            (ObjectRow { definition: "{}".to_owned(), extra: Extra::new() }, b"\x01{\"definition\":\"{}\"}");
        assert_eq!(&row.encode().expect("encodes")[..], golden);
        let view = crate::MetaView::build([("sql/a/b", 7, &golden[..])]).expect("decodes");
        assert_eq!(view.catalog.0["a/b"], Versioned { revision: 7, row });
    }
}
