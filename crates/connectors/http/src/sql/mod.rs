//! The connector `http`: a sink and lookups, with the options of Apache Flink's HTTP connector.

mod endpoint;
mod lookup;
mod sink;

use keystead_connectors::sql::lookup::Lookup;
use keystead_connectors::sql::sink::Target;
use keystead_connectors::sql::{Access, Capabilities, Connector, Table, lookup_cache, names};
use keystead_formats::sql::Format;
use keystead_stream::{Error, Result};

pub struct Http;

/// Whether the connector's name allows lookups.
fn reads(table: &Table) -> bool {
    !table.connector().ends_with("-sink")
}

fn writes(table: &Table) -> bool {
    table.connector() != "rest-lookup"
}

fn in_table(table: &Table, error: &Error) -> Error {
    table.invalid(error.cause()).with_remedy(error.remedy())
}

impl Connector for Http {
    fn options(&self, table: &Table) -> Result<Vec<String>> {
        table.choice("format", if writes(table) { &["json", "csv", "raw"] } else { &["json"] })?;
        let mut options = vec![Format::options(table, "")?];
        if reads(table) {
            options.extend([lookup::SIDE.options(), names(&lookup::OPTIONS), names(&lookup_cache::OPTIONS)]);
        }
        if writes(table) {
            options.extend([sink::SIDE.options(), names(&sink::OPTIONS)]);
        }
        Ok(options.concat())
    }

    fn capabilities(&self, table: &Table) -> Result<Capabilities> {
        let lookup = reads(table) && table.option("format") == Some("json");
        let insert = writes(table) && !(lookup && table.required("url")?.contains("{{"));
        if insert {
            sink::target(table)?;
        }
        if lookup {
            lookup::check(table)?;
        }
        Ok(Capabilities { lookup, insert, ..Capabilities::default() })
    }

    fn target(&self, table: &Table) -> Result<Target> {
        sink::target(table)
    }

    fn lookup(&self, table: &Table, keys: &[(usize, usize)]) -> Result<Lookup> {
        lookup::lookup(table, keys)
    }

    fn probe(&self, table: &Table, access: Access) -> Result<()> {
        if access == Access::Write { sink::writer(table)?.check() } else { lookup::remote(table)?.check() }
    }
}
