//! The names of databases, and the names that their objects have in the catalogue.

pub const DEFAULT_CATALOG: &str = "default_catalog";
pub const DEFAULT_DATABASE: &str = "default_database";
/// The function that gives the name of the current database.
pub const FUNCTION: &str = "current_database";

/// Whether this is a name that Flink or Postgres clients put before the names in the catalogue.
pub fn is_default_qualifier(name: &str) -> bool {
    matches!(name, "default_catalog" | "default_database" | "public" | "keystead")
}

/// An object's name in the catalogue.
pub fn key(database: Option<&str>, name: &str) -> String {
    database.map_or_else(|| name.to_owned(), |database| format!("{database}.{name}"))
}
