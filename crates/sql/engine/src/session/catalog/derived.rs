//! Gives a table that declares no physical column those of its schema.

use crate::session::{Error, Result, Session, access};
use crate::tables::CONNECTORS;
use keystead_connectors::sql::Table;
use keystead_sql_streaming::tables::derived;
use keystead_sql_syntax::{ColumnKind, Create, Definition, MAX_COLUMNS, Name};
use keystead_sql_types::data::Column;

impl Session {
    pub(in crate::session) async fn with_derived_columns(&self, mut create: Create) -> Result<Create> {
        let Create { name, definition: Definition::Table(syntax), .. } = &mut create else { return Ok(create) };
        let options = syntax.options.iter().map(|(key, value)| (key.text.clone(), value.clone())).collect();
        let table = Table { name: name.text.clone(), options, ..Table::default() };
        let has_own = syntax.columns.iter().any(|(_, kind)| matches!(kind, ColumnKind::Physical { .. }));
        if has_own || syntax.like.is_some() || !access::is_external(&table) {
            return Ok(create);
        }
        self.check_administrator()?;
        let derive = |table: &Table| derived::columns(table, CONNECTORS);
        let columns = self.blocking(move |resolver| resolver.once(&table, derive)).await?.unwrap_or_default();
        if columns.len() + syntax.columns.len() > MAX_COLUMNS {
            return Err(Error::invalid(format!("a table has at most {MAX_COLUMNS} columns"), "declare those you need"));
        }
        let declare = |Column { name: text, ty, nullable, details }| {
            (Name { text, ..name.clone() }, ColumnKind::Physical { ty, nullable, details })
        };
        syntax.columns.splice(..0, columns.into_iter().map(declare));
        Ok(create)
    }
}
