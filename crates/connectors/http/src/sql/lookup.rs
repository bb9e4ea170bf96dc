//! Turns the key of a lookup join into a request, and the response into rows.

use super::endpoint::{Side, codes, items};
use super::in_table;
use crate::{Endpoint, HttpLookup};
use keystead_connectors::sql::Table;
use keystead_connectors::sql::lookup::Lookup;
use keystead_connectors::sql::lookup_cache;
use keystead_connectors::sql::options::{printable, suggestion};
use keystead_formats::sql::json::{self, Style};
use keystead_formats::sql::{bad, in_column, json_writer, located};
use keystead_sql_types::data::{Column, Row, Value, codec};
use keystead_stream::{Error, ErrorKind, Result};
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) const SIDE: Side =
    Side { prefix: "http.source.lookup.", method: "lookup-method", retries: "lookup.max-retries" };
const RESULT_TYPE: &str = "http.source.lookup.result-type";
const CONTINUE: &str = "http.source.lookup.continue-on-error";
/// Accepted for Flink's sake, as `asyncPolling` is: a partition sends one request at a time.
const POOLS: [&str; 2] =
    ["http.source.lookup.request.thread-pool.size", "http.source.lookup.response.thread-pool.size"];
pub(super) const OPTIONS: [&str; 11] = [
    "http.request.url-map",
    "http.request.body-template",
    "http.source.lookup.query-creator",
    "http.source.lookup.success-codes",
    "http.source.lookup.ignored-response-codes",
    "http.source.lookup.response.max-size",
    RESULT_TYPE,
    CONTINUE,
    "asyncPolling",
    POOLS[0],
    POOLS[1],
];
const MAX_ROWS: usize = 10_000;

/// The URL with the names of columns in its placeholders.
fn url(table: &Table) -> Result<String> {
    let columns = table.parsed("http.request.url-map", "pairs such as 'column:placeholder,id:key'", |map| {
        let pair = |(column, name): (&str, &str)| (name.trim().to_owned(), column.trim().to_owned());
        items(map).map(|item| item.split_once(':').map(pair)).collect::<Option<BTreeMap<_, _>>>()
    })?;
    let renamed = |part: &str| {
        let (name, rest) = part.split_once("}}")?;
        Some([columns.as_ref()?.get(name.trim())?, "}}", rest].concat())
    };
    let parts = table.required("url")?.split("{{").map(|part| renamed(part).unwrap_or_else(|| part.to_owned()));
    Ok(parts.collect::<Vec<_>>().join("{{"))
}

pub(super) fn remote(table: &Table) -> Result<HttpLookup> {
    let mut endpoint = SIDE.configure(table, Endpoint::new(url(table)?))?;
    if let Some(codes) = codes(table, "http.source.lookup.success-codes")? {
        endpoint = endpoint.success_codes(codes);
    }
    let missing = codes(table, "http.source.lookup.ignored-response-codes")?.unwrap_or_default();
    let mut remote = HttpLookup::new(endpoint).missing_codes(missing);
    if let Some(template) = table.option("http.request.body-template") {
        remote = remote.body_template(template);
    }
    if let Some(bytes) = table.size("http.source.lookup.response.max-size")? {
        remote = remote.max_response_bytes(bytes as usize);
    }
    remote.validate().map_err(|error| in_table(table, &error))?;
    let columns = || table.physical().iter().map(|column| column.name.as_str());
    if let Some(name) = remote.placeholders().find(|name| columns().all(|column| column != *name)) {
        let cause = format!("the placeholder '{}' names no column", printable(name));
        return Err(table.invalid(cause).with_remedy(suggestion(name, columns())));
    }
    Ok(remote)
}

/// Checks the values of the options.
pub(super) fn check(table: &Table) -> Result<()> {
    table.flag("asyncPolling")?;
    POOLS.iter().try_for_each(|name| table.number(name, 0, u64::MAX).map(drop))?;
    table.choice("http.source.lookup.query-creator", &["http-generic-json-url", "http-generic-get-query"])?;
    if table.flag(CONTINUE)? == Some(true) {
        let cause = format!("'{CONTINUE}' is not supported: a failure would look like an answer");
        return Err(table.invalid(cause).with_remedy("remove it, and SET 'pipeline.on-error' = 'dead-letter'"));
    }
    lookup_cache::check(table)?;
    Service::new(table).map(drop)
}

pub(super) fn lookup(table: &Table, keys: &[(usize, usize)]) -> Result<Lookup> {
    let service = Service::new(table)?;
    let (remote, name) = (&service.remote, |(_, column): &(usize, usize)| table.columns[*column].name.as_str());
    if let Some(unbound) = remote.placeholders().find(|wanted| keys.iter().all(|key| name(key) != *wanted)) {
        let cause = format!("a lookup needs a value for the column '{}'", printable(unbound));
        return Err(table.invalid(cause).with_remedy("compare it with `=` in ON"));
    } else if keys.is_empty() {
        return Err(table.invalid("a lookup needs a key").with_remedy("compare one of its columns with `=` in ON"));
    }
    // The join compares the other keys with the response.
    let is_sent = |key: &(usize, usize)| remote.sends_whole_key() || remote.placeholders().any(|it| it == name(key));
    let (inputs, sent): (Vec<usize>, Vec<usize>) = keys.iter().copied().filter(is_sent).unzip();
    Ok(Lookup {
        compares_text: false,
        key: Arc::new(move |row, out| inputs.iter().for_each(|at| codec::put_value(out, &row[*at]))),
        find: lookup_cache::cached(table, move |mut key| {
            let values = sent.iter().map(|column| Ok((*column, codec::take_value(&mut key)?)));
            service.find(&values.collect::<Result<_>>()?)
        })?,
    })
}

/// The values in a request, by their columns.
type Key = BTreeMap<usize, Value>;

struct Service {
    remote: HttpLookup,
    columns: Vec<Column>,
    primary_key: Vec<usize>,
    style: Style,
    has_arrays: bool,
}

impl Service {
    fn new(table: &Table) -> Result<Service> {
        Ok(Service {
            remote: remote(table)?,
            columns: table.physical().to_vec(),
            primary_key: table.primary_key.clone(),
            style: Style::new(table, "json.")?,
            has_arrays: table.choice(RESULT_TYPE, &["single-value", "array"])? == Some("array"),
        })
    }

    fn find(&self, key: &Key) -> Result<Vec<Row>> {
        let mut fields = BTreeMap::<&str, Box<RawValue>>::new();
        for (at, value) in key {
            let (Column { name, ty, .. }, mut json) = (&self.columns[*at], Vec::new());
            json_writer::write(&mut json, value, ty, self.style).map_err(|error| in_column(error, name))?;
            fields.insert(name, serde_json::from_slice(&json)?);
        }
        let Some(response) = self.remote.find::<Box<RawValue>>(&fields)? else { return Ok(Vec::new()) };
        self.rows(&response, key).map_err(|error| {
            let shown = Error::new(error.kind(), self.remote.quote(error.cause()));
            located(shown.at(error.location()).with_remedy(error.remedy()), &self.remote.to_string())
        })
    }

    fn rows(&self, response: &RawValue, key: &Key) -> Result<Vec<Row>> {
        let objects = match self.has_arrays {
            true => serde_json::from_str(response.get()).map_err(|_| self.other_shape())?,
            false => vec![response],
        };
        if objects.len() > MAX_ROWS {
            let cause = format!("the response has more than {MAX_ROWS} rows");
            return Err(Error::new(ErrorKind::TooLarge, cause).with_remedy("look up by a narrower key"));
        }
        objects.into_iter().map(|object| self.row(object, key)).collect()
    }

    fn row(&self, object: &RawValue, key: &Key) -> Result<Row> {
        let members: BTreeMap<String, &RawValue> =
            serde_json::from_str(object.get()).map_err(|_| self.other_shape())?;
        let value = |(at, column): (usize, &Column)| {
            let value = match (members.get(&column.name), key.get(&at)) {
                // An unreadable key must not pass for another key's row.
                (Some(json), sent) => {
                    let style = Style { lenient: self.style.lenient && sent.is_none(), ..self.style };
                    json::read(json.get().as_bytes(), &column.ty, style)
                }
                // A server need not repeat what it was asked for.
                (None, Some(sent)) if key.len() == 1 || self.is_declared_key(at) => Ok(sent.clone()),
                // The value may come from a filter in WHERE, which the server has ignored.
                (None, Some(_)) => Err(bad("the response does not repeat a value that was sent")
                    .with_remedy("name the columns that the server looks up by as placeholders, such as ?id={{id}}")),
                (None, None) if self.style.requires_fields => Err(bad("the response lacks a field")),
                (None, None) => Ok(Value::Null),
            };
            let checked = value.and_then(|value| match value.is_null() && !column.nullable {
                true => Err(bad("the response has no value for a NOT NULL column")),
                false => Ok(value),
            });
            checked.map_err(|error| in_column(error, &column.name))
        };
        self.columns.iter().enumerate().map(value).collect()
    }

    fn is_declared_key(&self, column: usize) -> bool {
        self.primary_key.contains(&column) || self.remote.placeholders().any(|name| name == self.columns[column].name)
    }

    fn other_shape(&self) -> Error {
        let expected = if self.has_arrays { "an array of objects" } else { "an object" };
        bad(format!("the response is not {expected}")).with_remedy(format!("check the URL and '{RESULT_TYPE}'"))
    }
}
