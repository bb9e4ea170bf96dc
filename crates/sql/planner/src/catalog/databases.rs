//! Databases. The catalogue and the maps stay flat: the table `t` of the database `d` is named `d.t` there, and the
//! database itself has the row `d.`.

use keystead_sql_syntax::databases::{is_default_qualifier, key};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// These qualify other things than the catalogue's objects.
pub const RESERVED: [&str; 6] = ["maps", "state", "system", "physical", "pg_catalog", "information_schema"];
const FORMAT: u32 = 1;

/// The catalogue's name for a name in a query; `None` if it cannot have one.
pub fn key_of(parts: &[String]) -> Option<String> {
    let (name, qualifiers) = parts.split_last()?;
    match &qualifiers[qualifiers.iter().take_while(|part| is_default_qualifier(part)).count()..] {
        [] => Some(name.clone()),
        [database] if !RESERVED.contains(&database.as_str()) => Some(key(Some(database), name)),
        _ => None,
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Database {
    pub comment: String,
    pub options: BTreeMap<String, String>,
}

#[derive(Serialize, Deserialize)]
struct Stored {
    format: u32,
    database: Database,
}

impl Database {
    pub fn encode(self) -> keystead_stream::Result<String> {
        Ok(serde_json::to_string(&Stored { format: FORMAT, database: self })?)
    }

    /// The database in a row of the catalogue, with its name; `None` for another kind of row.
    pub fn decode(key: &str, text: &str) -> Option<(String, Database)> {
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
