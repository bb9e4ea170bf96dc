//! The connector `keystead`: a map of the grid as a stream, an upsert sink and a lookup table.

use crate::data::{Column, Row, SqlType, Value};
use crate::tables::{Capabilities, Table, managed};
use keystead_connectors::sql::lookup::Lookup;
use keystead_connectors::sql::options::printable;
use keystead_connectors::sql::sink::{Encode, End, Mode, Target};
use keystead_connectors::sql::{Connector, names};
use keystead_formats::sql::json::{Style, read_json};
use keystead_formats::sql::{Field, bad, in_column, json_writer, located, msgpack, scalar};
use keystead_stream::{Error, Key, KeyFormat, MapCodec, Result};
use serde_json::Value as Json;
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::sync::Arc;

/// How the entries of a map are the rows of a table: the key is the primary key, and the value an object with a
/// member for each column.
#[derive(Clone, Debug)]
pub struct MapFormat {
    map: String,
    columns: Vec<Column>,
    /// The columns as a `ROW`.
    row_type: SqlType,
    key: Vec<usize>,
    key_format: KeyFormat,
    codec: MapCodec,
    /// The only column outside the key, which takes a value that is not an object.
    sole: Option<usize>,
    is_raw: bool,
}

impl MapFormat {
    /// The format of a table with the connector `keystead`.
    pub fn new(table: &Table) -> Result<MapFormat> {
        let (columns, key) = (table.physical().to_vec(), table.primary_key.clone());
        let single = if let [at] = key[..] { Some(&columns[at].ty) } else { None };
        let is_scalar = |ty: &SqlType| !ty.is_nested();
        let key_format = match (table.choice("key.format", &["utf8", "i64", "u64", "bytes", "json"])?, single) {
            _ if key.is_empty() => KeyFormat::Utf8,
            (None, Some(SqlType::String)) => KeyFormat::Utf8,
            (None | Some("i64"), Some(ty)) if ty.is_integer() => KeyFormat::I64,
            (Some("u64"), Some(ty)) if ty.is_integer() => KeyFormat::U64,
            (None, Some(SqlType::Bytes)) | (Some("bytes"), Some(SqlType::Bytes | SqlType::String)) => KeyFormat::Bytes,
            (Some("utf8"), Some(ty)) if is_scalar(ty) => KeyFormat::Utf8,
            (None | Some("json"), _) => KeyFormat::Json,
            (Some(name), _) => {
                let cause = format!("the key format '{name}' does not fit the primary key");
                return Err(table.invalid(cause).with_remedy("remove the option 'key.format', or set it to 'json'"));
            }
        };
        let mut others = (0..columns.len()).filter(|at| !key.contains(at));
        let sole = others.next().filter(|_| others.next().is_none());
        let name = table.choice("value.format", &["json", "msgpack", "raw"])?;
        let codec = match (name, sole.map(|at| &columns[at].ty)) {
            (Some("msgpack"), _) => MapCodec::Msgpack,
            (Some("raw"), Some(SqlType::String)) => MapCodec::Utf8,
            (Some("raw"), Some(SqlType::Bytes)) => MapCodec::Bytes,
            (Some("raw"), Some(ty)) if ty.is_integer() => MapCodec::I64,
            (Some("raw"), None) => {
                let cause = "the value format 'raw' takes exactly one column outside the primary key";
                return Err(table.invalid(cause).with_remedy("use the value format 'json'"));
            }
            _ => MapCodec::Json,
        };
        let (map, row_type) = (table.option("map").unwrap_or(&table.name).to_owned(), SqlType::Row(columns.clone()));
        Ok(MapFormat { map, columns, row_type, key, key_format, codec, sole, is_raw: name == Some("raw") })
    }

    /// The map's name.
    pub fn map(&self) -> &str {
        &self.map
    }

    /// The formats of its keys and values.
    pub fn formats(&self) -> (KeyFormat, MapCodec) {
        (self.key_format, self.codec)
    }

    /// Names an entry in an error.
    pub(crate) fn place(&self, key: &[u8]) -> String {
        format!("map {}, key {}", printable(&self.map), printable(&self.key_format.show(key)))
    }

    /// Refuses an entry that would lose something if its row were written back.
    pub fn check_declared(&self, key: &[u8], codec: MapCodec, value: &[u8]) -> Result<()> {
        let converted = (codec == MapCodec::Msgpack).then(|| msgpack::to_json(value)).transpose()?;
        let json = serde_json::from_slice(converted.as_deref().unwrap_or(value)).unwrap_or(Json::Null);
        let is_json = matches!(codec, MapCodec::Json | MapCodec::Msgpack);
        let ty = self.sole.filter(|_| self.is_raw).map_or(&self.row_type, |at| &self.columns[at].ty);
        let (cause, remedy) = match undeclared(&json, ty).filter(|_| is_json) {
            Some(name) => {
                (format!("the entry has a field '{}', which the update would lose", printable(name)), "declare it")
            }
            None if codec == self.codec && (self.is_raw || json.is_object()) => return Ok(()),
            None => ("the update would change the entry's format".to_owned(), "set the table's option 'value.format'"),
        };
        Err(bad(cause).at(self.place(key)).with_remedy(remedy))
    }

    /// The old entry with the assigned fields of the new one. The others keep their bytes, which their columns might
    /// round or retype, and those that it lacks stay absent.
    pub fn keep_unassigned(&self, key: &[u8], old: &[u8], new: &[u8], assigned: &[usize]) -> Result<Vec<u8>> {
        if self.is_raw {
            return Ok(new.to_vec());
        }
        let is_packed = self.codec == MapCodec::Msgpack;
        let members = if is_packed { msgpack::members } else { json_members };
        let (mut all, new) = (members(old).map_err(|error| located(error, &self.place(key)))?, members(new)?);
        // An update cannot change the key.
        for name in assigned.iter().filter(|at| !self.key.contains(at)).map(|at| &self.columns[*at].name) {
            match new.iter().find(|member| member.0 == *name) {
                Some(member) if all.iter().all(|it| it.0 != *name) => all.push(member.clone()),
                Some(member) => all.iter_mut().filter(|it| it.0 == *name).for_each(|it| it.1 = member.1),
                None => all.retain(|it| it.0 != *name),
            }
        }
        if is_packed { msgpack::of_members(&all) } else { json_of_members(&all) }
    }

    /// Whether several keys may be read as the same values.
    pub fn has_loose_keys(&self) -> bool {
        self.key_format == KeyFormat::Json
            || self.key_format == KeyFormat::Utf8 && self.key.iter().any(|at| self.columns[*at].ty != SqlType::String)
    }

    /// Enforces `NOT NULL`.
    pub fn check_null(value: &Value, column: &Column) -> Result<()> {
        if value.is_null() && !column.nullable {
            return Err(
                bad(format!("the column `{}` is NOT NULL, but gets NULL", column.name)).with_remedy("give it a value")
            );
        }
        Ok(())
    }

    /// Appends the key with these values of the primary key.
    pub fn write_key(&self, key: &[Value], out: &mut Vec<u8>) -> Result<()> {
        self.write_key_of(key.iter(), out)
    }

    fn write_key_of<'a>(&'a self, values: impl Iterator<Item = &'a Value>, out: &mut Vec<u8>) -> Result<()> {
        let mut typed = values.zip(self.key.iter().map(|at| &self.columns[*at].ty));
        if self.key.len() > 1 {
            return json_writer::write_array(out, typed, Style::default());
        }
        match (self.key_format, typed.next()) {
            (KeyFormat::Json, Some((value, ty))) => json_writer::write(out, value, ty, Style::default())?,
            (_, None | Some((Value::Null, _))) => {
                return Err(Error::failed("the primary key is NULL").with_remedy("filter such rows out"));
            }
            (KeyFormat::I64, Some((Value::Int(number), _))) => number.write(out),
            (KeyFormat::U64, Some((Value::Int(number), _))) => {
                u64::try_from(*number).map_err(|_| Error::failed(format!("the key {number} is negative")))?.write(out);
            }
            (KeyFormat::Bytes, Some((Value::Bytes(bytes), _))) => out.extend_from_slice(bytes),
            (_, Some((value, ty))) => scalar::write(out, value, ty)?,
        }
        Ok(())
    }

    /// Appends the columns of an entry to `row`.
    pub fn read(&self, key: &[u8], codec: MapCodec, value: &[u8], row: &mut Row) -> Result<()> {
        let read = || {
            let mut values = self.read_value(codec, value)?;
            self.key.iter().zip(self.read_key(key)?).for_each(|(at, value)| values[*at] = value);
            Ok(values)
        };
        row.extend(read().map_err(|error| located(error, &self.place(key)))?);
        Ok(())
    }

    /// The row of an entry that is gone: its key's columns, and `NULL` in the others.
    pub fn row_of_key(&self, key: &[u8]) -> Result<Row> {
        let (mut row, parts) = (vec![Value::Null; self.columns.len()], self.read_key(key));
        self.key
            .iter()
            .zip(parts.map_err(|error| located(error, &self.place(key)))?)
            .for_each(|(at, part)| row[*at] = part);
        Ok(row)
    }

    /// A key as text that no other key of the map has.
    pub fn show_key(&self, key: &[u8]) -> String {
        match (self.key_format, str::from_utf8(key)) {
            (KeyFormat::I64 | KeyFormat::U64, _) => self.key_format.show(key),
            (KeyFormat::Utf8 | KeyFormat::Json, Ok(text)) if !text.contains('\0') && !text.starts_with("\\x") => {
                text.to_owned()
            }
            _ => key.iter().fold("\\x".to_owned(), |text, byte| text + &format!("{byte:02x}")),
        }
    }

    fn read_key(&self, key: &[u8]) -> Result<Row> {
        let number = |number: Option<i64>, ty| {
            let wrong = || bad("the key is not a 64-bit integer").with_remedy("check the option 'key.format'");
            scalar::parse(number.ok_or_else(wrong)?.to_string().as_bytes(), ty)
        };
        let [at] = self.key[..] else {
            let parts = SqlType::Row(self.key.iter().map(|at| self.columns[*at].clone()).collect());
            return if self.key.is_empty() { Ok(Row::new()) } else { read_json(key, &parts).map(elements) };
        };
        let ty = &self.columns[at].ty;
        Ok(vec![match self.key_format {
            KeyFormat::Json => read_json(key, ty)?,
            KeyFormat::I64 => number(i64::read(key), ty)?,
            KeyFormat::U64 => number(u64::read(key).and_then(|number| number.try_into().ok()), ty)?,
            KeyFormat::Bytes if *ty == SqlType::Bytes => Value::Bytes(key.to_vec()),
            _ => scalar::parse(key, ty)?,
        }])
    }

    fn read_value(&self, codec: MapCodec, value: &[u8]) -> Result<Row> {
        let converted = match codec {
            MapCodec::Msgpack => Some(msgpack::to_json(value)?),
            MapCodec::I64 => {
                let bytes = value.try_into().map_err(|_| bad("the value is not a 64-bit integer"))?;
                Some(i64::from_le_bytes(bytes).to_string().into_bytes())
            }
            _ => None,
        };
        let text = converted.as_deref().unwrap_or(value);
        let is_json = !matches!(codec, MapCodec::Utf8 | MapCodec::Bytes);
        // Text may hold an object too, if no single column could take it.
        if text.trim_ascii_start().starts_with(b"{") && !self.is_raw && (is_json || self.sole.is_none()) {
            return read_json(text, &self.row_type).map(elements);
        }
        let mut row = vec![Value::Null; self.columns.len()];
        match self.sole.map(|at| (at, &self.columns[at])) {
            Some((at, Column { ty: SqlType::Bytes, .. })) if !is_json => row[at] = Value::Bytes(value.to_vec()),
            Some((at, Column { name, ty, .. })) => {
                let value = if is_json { read_json(text, ty) } else { scalar::parse(text, ty) };
                row[at] = value.map_err(|error| in_column(error, name))?;
            }
            None if self.key.len() == self.columns.len() => {}
            None => return Err(bad("the value is not an object, but the table has several columns outside its key")),
        }
        Ok(row)
    }

    /// Writes the value of a row's entry.
    pub fn encoder(&self, table: &Table) -> Encode {
        let (encode, columns) = (self.unchecked_encoder(table), self.columns.clone());
        if !table.is_managed {
            return encode;
        }
        let limits = table.physical().iter().enumerate();
        let lengths = Vec::from_iter(limits.filter_map(|(at, column)| Some((at, column.details.max_length?))));
        Box::new(move |row, out| {
            row.iter().zip(&columns).try_for_each(|(value, column)| Self::check_null(value, column))?;
            for (at, limit) in &lengths {
                if matches!(&row[*at], Value::Text(text) if text.len() as u64 > *limit && text.chars().count() as u64 > *limit)
                {
                    let cause = format!("the column `{}` takes at most {limit} characters", columns[*at].name);
                    return Err(bad(cause).with_remedy("shorten the value"));
                }
            }
            encode(row, out)
        })
    }

    fn unchecked_encoder(&self, table: &Table) -> Encode {
        let (codec, row_type) = (self.codec, self.row_type.clone());
        let Some((at, column)) = self.sole.filter(|_| self.is_raw).map(|at| (at, self.columns[at].clone())) else {
            return match codec {
                MapCodec::Msgpack => Box::new(move |row, out| msgpack::write_row(out, row, &row_type)),
                _ => json_writer::encoder(&Field::list(table, table.written(), &table.written()), Style::default()),
            };
        };
        Box::new(move |row, out| {
            match (codec, &row[at]) {
                (MapCodec::Json, value) => json_writer::write(out, value, &column.ty, Style::default())?,
                (_, Value::Int(number)) => out.extend_from_slice(&number.to_le_bytes()),
                (_, Value::Text(text)) => out.extend_from_slice(text.as_bytes()),
                (_, Value::Bytes(bytes)) => out.extend_from_slice(bytes),
                _ => return Err(in_column(Error::failed("a raw value cannot be NULL"), &column.name)),
            }
            Ok(())
        })
    }
}

/// The members of a JSON object in their order, each with the text of its value.
fn json_members(json: &[u8]) -> Result<Vec<(String, &[u8])>> {
    let by_name: BTreeMap<String, &RawValue> = serde_json::from_slice(json)?;
    let mut members = Vec::from_iter(by_name.into_iter().map(|(name, value)| (name, value.get().as_bytes())));
    // The values are slices of the text, so their addresses have its order.
    members.sort_by_key(|member| member.1.as_ptr().addr());
    Ok(members)
}

fn json_of_members(members: &[(String, &[u8])]) -> Result<Vec<u8>> {
    let mut out = vec![b'{'];
    for (name, value) in members {
        if out.len() > 1 {
            out.push(b',');
        }
        serde_json::to_writer(&mut out, name)?;
        out.push(b':');
        out.extend_from_slice(value);
    }
    out.push(b'}');
    Ok(out)
}

/// A member of an object, at any depth, that its type does not have.
fn undeclared<'a>(json: &'a Json, ty: &SqlType) -> Option<&'a str> {
    match (json, ty) {
        (Json::Object(members), SqlType::Row(fields)) => members.iter().find_map(|(name, member)| {
            fields
                .iter()
                .find(|field| field.name == *name)
                .map_or(Some(name.as_str()), |field| undeclared(member, &field.ty))
        }),
        (Json::Object(members), SqlType::Map(_, element)) => members.values().find_map(|it| undeclared(it, element)),
        (Json::Array(items), SqlType::Array(element)) => items.iter().find_map(|it| undeclared(it, element)),
        _ => None,
    }
}

fn elements(list: Value) -> Row {
    if let Value::List(values) = list { values } else { Row::new() }
}

pub(super) struct Keystead;

impl Connector for Keystead {
    fn options(&self, table: &Table) -> Result<Vec<String>> {
        let declared = ["map", "key.format", "value.format", managed::CLOCK_LAG];
        Ok(names(if table.is_managed { &managed::OPTIONS } else { &declared }))
    }

    fn capabilities(&self, table: &Table) -> Result<Capabilities> {
        let lookup = !MapFormat::new(table)?.key.is_empty();
        managed::retention_ms(table)?;
        let updating = managed::follow(table, &table.name)?.shards.is_none();
        Ok(Capabilities {
            scan: true,
            lookup,
            insert: managed::redis_stream(table).is_none(),
            updating,
            accepts_updates: updating,
            ..Capabilities::default()
        })
    }

    fn target(&self, table: &Table) -> Result<Target> {
        let format = MapFormat::new(table)?;
        let (label, encode) = (format!("map {:?}", format.map), format.encoder(table));
        let end = End::Map { map: format.map.clone(), key: format.key_format, codec: format.codec };
        let key: Encode = Box::new(move |row, out| format.write_key_of(format.key.iter().map(|at| &row[*at]), out));
        let mode = match table.is_single_row {
            _ if !table.primary_key.is_empty() => Mode::Upserts(key),
            true => {
                Mode::Upserts(Box::new(|_, out| Ok(std::io::Write::write_all(out, managed::SINGLE_KEY.as_bytes())?)))
            }
            false => Mode::Multiset,
        };
        Ok(Target { label, mode, encode, end })
    }

    fn lookup(&self, table: &Table, keys: &[(usize, usize)]) -> Result<Lookup> {
        let format = Arc::new(MapFormat::new(table)?);
        let input_of = |column: &usize| keys.iter().find(|(_, table)| table == column).map(|(input, _)| *input);
        let inputs = format.key.iter().map(input_of).collect::<Option<Vec<usize>>>().filter(|key| !key.is_empty());
        let inputs = inputs.ok_or_else(|| {
            table
                .invalid("a map is looked up by its whole primary key")
                .with_remedy("declare a PRIMARY KEY, and compare each of its columns with `=` in ON")
        })?;
        let writer = Arc::clone(&format);
        Ok(Lookup {
            compares_text: false,
            key: Arc::new(move |row, out| {
                // No entry has a key that cannot be written, and the join compares what it finds.
                let _ = writer.write_key_of(inputs.iter().map(|at| &row[*at]), out);
            }),
            find: Arc::new(move |key, cx| {
                let Some(entry) = cx.lookup(&format.map, key)? else { return Ok(Vec::new()) };
                let mut row = Row::new();
                format.read(key, entry.codec, &entry.data, &mut row).map(|()| vec![row])
            }),
        })
    }
}
