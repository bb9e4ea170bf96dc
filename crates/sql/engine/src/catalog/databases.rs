//! Databases. The catalogue and the maps stay flat: the table `t` of the database `d` is named `d.t` there, and the
//! database itself has the row `d.`.

use super::is_default_qualifier;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

pub(crate) const DEFAULT_CATALOG: &str = "default_catalog";
pub(crate) const DEFAULT_DATABASE: &str = "default_database";
pub(crate) const FUNCTION: &str = "current_database";
/// These qualify other things than the catalogue's objects.
pub(crate) const RESERVED: [&str; 6] = ["maps", "state", "system", "physical", "pg_catalog", "information_schema"];
const FORMAT: u32 = 1;

/// An object's name in the catalogue.
pub(crate) fn key(database: Option<&str>, name: &str) -> String {
    database.map_or_else(|| name.to_owned(), |database| format!("{database}.{name}"))
}

/// The same for a name in a query; `None` if it cannot be one of the catalogue's.
pub(crate) fn key_of(parts: &[String]) -> Option<String> {
    let (name, qualifiers) = parts.split_last()?;
    match &qualifiers[qualifiers.iter().take_while(|part| is_default_qualifier(part)).count()..] {
        [] => Some(name.clone()),
        [database] if !RESERVED.contains(&database.as_str()) => Some(key(Some(database), name)),
        _ => None,
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Database {
    pub(crate) comment: String,
    pub(crate) options: BTreeMap<String, String>,
}

#[derive(Serialize, Deserialize)]
struct Stored {
    format: u32,
    database: Database,
}

impl Database {
    pub(crate) fn encode(self) -> keystead_stream::Result<String> {
        Ok(serde_json::to_string(&Stored { format: FORMAT, database: self })?)
    }

    /// The database in a row of the catalogue, with its name; `None` for another kind of row.
    pub(crate) fn decode(key: &str, text: &str) -> Option<(String, Database)> {
        let name = key.strip_suffix('.')?;
        serde_json::from_str(text)
            .ok()
            .filter(|it: &Stored| it.format == FORMAT)
            .map(|it| (name.to_owned(), it.database))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_database_has_golden_text() {
        let golden = r#"{"format":1,"database":{"comment":"c","options":{"k":"v"}}}"#;
        let (name, database) = Database::decode("d.", golden).unwrap();
        assert_eq!([name, database.encode().unwrap()], ["d", golden]);
    }
}
