//! Reads JSON objects. Members that are not read are only checked, and numbers keep every digit.

use super::columns::{Builder, Columns};
use super::{Field, bad, in_column, scalar};
use keystead_connectors::sql::Table;
use keystead_connectors::sql::options::printable;
use keystead_sql_types::data::{SqlType, Value, decimal, multiset};
use keystead_stream::engine::Kind;
use keystead_stream::{Error, ErrorKind, Result};
use serde::de::{self, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

/// The rows of an array are one event of the source, which has room for 65,535 records.
pub(super) const MAX_ARRAY_ROWS: usize = 10_000;

pub const OPTIONS: [&str; 6] = [
    "read-arrays",
    "fail-on-missing-field",
    "ignore-parse-errors",
    "timestamp-format.standard",
    "encode.decimal-as-plain-number",
    "encode.ignore-null-fields",
];

/// The variant of JSON that is read or written.
#[derive(Clone, Copy, Debug, Default)]
pub struct Style {
    /// Timestamps are written with a `T`. Both forms are always read.
    pub iso: bool,
    /// A number is read as a timestamp in milliseconds since 1970, as the Rust API writes it.
    pub epoch_millis: bool,
    /// Bytes are PostgreSQL's `\x` and hexadecimal digits instead of base64.
    pub hex: bool,
    pub omits_nulls: bool,
    pub requires_fields: bool,
    /// A member or element of the wrong type is `NULL`, and an integer loses its fraction.
    pub lenient: bool,
    /// A message may be an array of rows.
    pub reads_arrays: bool,
    /// A column's instants are written with a `Z`.
    pub writes_zones: bool,
    /// The instants within the value that is written.
    pub instants: scalar::Instants,
}

impl Style {
    pub fn new(table: &Table, prefix: &str) -> Result<Style> {
        let flag = |name: &str| table.flag(&format!("{prefix}{name}")).map(|flag| flag.unwrap_or(false));
        let standard = table.choice(&format!("{prefix}timestamp-format.standard"), &["SQL", "ISO-8601"])?;
        // Decimals are always written as plain numbers.
        flag("encode.decimal-as-plain-number")?;
        let style = Style {
            writes_zones: table.connector() == "filesystem",
            iso: standard == Some("ISO-8601"),
            omits_nulls: flag("encode.ignore-null-fields")?,
            requires_fields: flag("fail-on-missing-field")?,
            lenient: flag("ignore-parse-errors")?,
            reads_arrays: table.flag(&format!("{prefix}read-arrays"))?.unwrap_or(true),
            ..Style::default()
        };
        if style.requires_fields && style.lenient {
            return Err(table.invalid("'fail-on-missing-field' and 'ignore-parse-errors' cannot both be true"));
        }
        Ok(style)
    }
}

/// Reads one JSON value as a type, by the rules for the values of maps. An object is read as a `ROW` or `MAP`.
pub fn read_json(text: &[u8], ty: &SqlType) -> Result<Value> {
    read(text, ty, Style { epoch_millis: true, ..Style::default() })
}

pub fn read(text: &[u8], ty: &SqlType, style: Style) -> Result<Value> {
    value(serde_json::from_slice::<&RawValue>(text).map_err(not_json)?.get(), ty, style)
}

#[cold]
pub(super) fn not_json(error: serde_json::Error) -> Error {
    let message = error.to_string();
    let cause = printable(message.split(" at line ").next().unwrap_or_default());
    bad(format!("the text is not the expected JSON: {cause} at character {}", error.column()))
        .with_remedy("give each line or message one JSON object; `jq -c '.[]'` converts an array")
}

/// The content of a JSON string, or the text of any other value.
#[inline]
pub(super) fn content(json: &str) -> Result<Cow<'_, str>> {
    match json.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(text) if memchr::memchr(b'\\', text.as_bytes()).is_none() => Ok(Cow::Borrowed(text)),
        Some(_) => serde_json::from_str(json).map(Cow::Owned).map_err(not_json),
        None => Ok(Cow::Borrowed(json)),
    }
}

/// Converts text that is known to be one JSON value. The type bounds the recursion.
#[inline]
fn value(json: &str, ty: &SqlType, style: Style) -> Result<Value> {
    match exact_value(json, ty, style) {
        Err(_) if style.lenient => Ok(whole_part(json, ty).map_or(Value::Null, Value::Int)),
        value => value,
    }
}

#[cold]
fn whole_part(number: &str, ty: &SqlType) -> Option<i64> {
    let whole = i64::try_from(decimal::parse(number, 38, 19)? / decimal::power(19)?).ok()?;
    (matches!(ty, SqlType::Int | SqlType::BigInt) && ty.holds(whole)).then_some(whole)
}

#[inline]
fn exact_value(json: &str, ty: &SqlType, style: Style) -> Result<Value> {
    match (json.as_bytes().first(), ty) {
        (Some(b'n'), _) => Ok(Value::Null),
        (_, SqlType::Array(_) | SqlType::Map(..) | SqlType::Multiset(_) | SqlType::Row(_) | SqlType::Bytes) => {
            composite(json, ty, style)
        }
        (Some(b'-' | b'0'..=b'9'), SqlType::Timestamp(digits)) if style.epoch_millis => {
            let micros = scalar::integer(json.as_bytes()).and_then(|millis| millis.checked_mul(1_000));
            let micros = micros.filter(|micros| *micros > i64::MIN / 2);
            let micros = micros.ok_or_else(|| scalar::mismatch(json.as_bytes(), ty))?;
            Ok(Value::Int(scalar::truncate(micros, *digits)))
        }
        _ => scalar::parse(content(json)?.as_bytes(), ty),
    }
}

fn composite(json: &str, ty: &SqlType, style: Style) -> Result<Value> {
    let mismatch = || scalar::mismatch(json.as_bytes(), ty);
    let items = || serde_json::from_str::<Vec<&RawValue>>(json).map_err(not_json);
    let mut values = Vec::new();
    match (json.as_bytes().first(), ty) {
        (Some(b'['), SqlType::Array(element)) => {
            values = items()?.iter().map(|item| value(item.get(), element, style)).collect::<Result<_>>()?;
        }
        // A tuple, or a struct that was written without its field names.
        (Some(b'['), SqlType::Row(fields)) => {
            let items = Some(items()?).filter(|items| items.len() == fields.len()).ok_or_else(mismatch)?;
            for (item, field) in items.iter().zip(fields) {
                values.push(exact_value(item.get(), &field.ty, style).map_err(|error| in_column(error, &field.name))?);
            }
        }
        (Some(b'{'), SqlType::Row(fields)) => {
            values.resize(fields.len(), Value::Null);
            members(json, |name, json| {
                if let Some(at) = fields.iter().position(|field| field.name == name) {
                    values[at] = value(json, &fields[at].ty, style).map_err(|error| in_column(error, name))?;
                }
                Ok(())
            })?;
        }
        (Some(b'{'), SqlType::Map(..) | SqlType::Multiset(_)) => {
            let [key, element] = ty.entry();
            members(json, |name, json| {
                values.extend([scalar::parse(name.as_bytes(), key)?, value(json, element, style)?]);
                Ok(())
            })?;
            drop_repeated_keys(&mut values);
            if let SqlType::Multiset(_) = ty {
                return multiset::from_entries(&values);
            }
        }
        (Some(b'['), SqlType::Bytes) => return serde_json::from_str(json).map(Value::Bytes).map_err(|_| mismatch()),
        (Some(b'"'), SqlType::Bytes) if style.hex => {
            let text = content(json)?;
            let pairs = text.strip_prefix("\\x").ok_or_else(mismatch)?.as_bytes().chunks(2);
            let bytes = pairs.map(|pair| u8::from_str_radix(str::from_utf8(pair).ok()?, 16).ok());
            return bytes.collect::<Option<_>>().map(Value::Bytes).ok_or_else(mismatch);
        }
        (Some(b'"'), SqlType::Bytes) => return scalar::parse(content(json)?.as_bytes(), ty),
        _ => return Err(mismatch()),
    }
    Ok(Value::List(values))
}

/// Of a map's entries with one key the last counts.
fn drop_repeated_keys(parts: &mut Vec<Value>) {
    let mut last = foldhash::HashMap::default();
    last.extend(parts.iter().step_by(2).zip(0_usize..));
    if last.len() * 2 < parts.len() {
        let kept = parts.as_chunks::<2>().0.iter().enumerate().filter(|(at, entry)| last[&entry[0]] == *at);
        *parts = kept.flat_map(|(_, entry)| entry).cloned().collect();
    }
}

/// Calls `each` with the name and the text of every member of an object.
pub(super) fn members<'a>(json: &'a str, each: impl FnMut(&str, &'a str) -> Result<()>) -> Result<()> {
    struct Members<F>(F);

    impl<'de, F: FnMut(&str, &'de str) -> Result<()>> Visitor<'de> for Members<F> {
        type Value = Result<()>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("an object")
        }

        fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self::Value, A::Error> {
            let mut outcome = Ok(());
            while let Some((name, json)) = map.next_entry::<&RawValue, &RawValue>()? {
                outcome = outcome.and_then(|()| (self.0)(&content(name.get())?, json.get()));
            }
            Ok(outcome)
        }
    }

    let mut parser = serde_json::Deserializer::from_str(json);
    parser.deserialize_map(Members(each)).and_then(|outcome| parser.end().map(|()| outcome)).map_err(not_json)?
}

/// A member that is read.
struct Member {
    name: String,
    /// The index of its builder.
    slot: usize,
    /// The members of a `ROW`.
    nested: Option<Vec<Member>>,
    /// A value of the wrong type is `NULL` and is listed as [`Unfit`], whatever the style says.
    is_unused: bool,
}

impl Member {
    fn new(name: &str, ty: &SqlType, slot: usize) -> Member {
        let nested = if let SqlType::Row(fields) = ty {
            Some(fields.iter().zip(0..).map(|(field, slot)| Member::new(&field.name, &field.ty, slot)).collect())
        } else {
            None
        };
        Member { name: name.to_owned(), slot, nested, is_unused: false }
    }
}

/// The JSON text of the unused members that do not fit their types, by name.
pub(super) type Unfit = BTreeMap<String, String>;

pub struct Decoder {
    members: Vec<Member>,
    style: Style,
}

impl Decoder {
    pub fn new(style: Style, fields: &[Field]) -> Decoder {
        let member = |Field { column, slot }: &Field| slot.map(|slot| Member::new(&column.name, &column.ty, slot));
        Decoder { members: fields.iter().filter_map(member).collect(), style }
    }

    pub(super) fn with_unused(mut self, names: &[String]) -> Decoder {
        self.members.iter_mut().for_each(|member| member.is_unused = names.contains(&member.name));
        self
    }

    #[inline]
    pub(super) fn is_array(&self, message: &[u8]) -> bool {
        self.style.reads_arrays && message.trim_ascii_start().starts_with(b"[")
    }

    /// Appends a row for each object of a message that is an array. `rest` sets the other columns.
    pub(super) fn append_array(
        &self,
        message: &[u8],
        out: &mut Columns,
        rest: &mut dyn FnMut(&mut Columns) -> Result<()>,
    ) -> Result<()> {
        let text = scalar::utf8(message)?;
        let mut objects: Vec<&RawValue> = serde_json::from_str(&text).map_err(not_json)?;
        objects.retain(|object| !self.style.lenient || object.get().starts_with('{'));
        // Without a row or an error it would be no event, and stored plans count it as one.
        if objects.is_empty() {
            return Err(bad("the JSON array is empty").with_remedy("set 'json.ignore-parse-errors' to skip it"));
        }
        if objects.len() > MAX_ARRAY_ROWS {
            return Err(Error::new(ErrorKind::TooLarge, format!("the JSON array has more than {MAX_ARRAY_ROWS} rows"))
                .with_remedy("give each object its own line or message; `jq -c '.[]'` converts a file"));
        }
        for object in objects {
            let rows = out.rows();
            match self
                .decode(object.get().as_bytes(), out)
                .and_then(|()| rest(out))
                .and_then(|()| out.end_row(Kind::Insert))
            {
                Err(error) if self.style.lenient && error.is_about_one_event() => out.truncate(rows),
                appended => appended?,
            }
        }
        Ok(())
    }

    /// Sets the fields of the current row.
    #[inline]
    pub fn decode(&self, message: &[u8], out: &mut Columns) -> Result<()> {
        self.decode_with(message, out, None)
    }

    /// Sets the fields of the current row, and lists the unused members that it leaves `NULL` for their type.
    #[inline]
    pub(super) fn decode_with(&self, message: &[u8], out: &mut Columns, unfit: Option<&mut Unfit>) -> Result<()> {
        let (text, mut problem) = (scalar::utf8(message)?, None);
        let mut parser = serde_json::Deserializer::from_str(&text);
        let (row, style) = (out.rows(), self.style);
        let object =
            Object { members: &self.members, builders: &mut out.builders, row, style, problem: &mut problem, unfit };
        match object.deserialize(&mut parser).and_then(|is_object| parser.end().map(|()| is_object)) {
            Ok(true) => Ok(()),
            Ok(false) => Err(bad("the JSON value is null, but an object is required")),
            Err(error) => Err(problem.unwrap_or_else(|| not_json(error))),
        }
    }
}

/// Reads an object into builders, in one pass. Gives `false` for `null`.
struct Object<'a> {
    members: &'a [Member],
    builders: &'a mut [Builder],
    row: usize,
    style: Style,
    /// Carries an error past the parser, which has an error type of its own.
    problem: &'a mut Option<Error>,
    unfit: Option<&'a mut Unfit>,
}

impl Object<'_> {
    #[cold]
    fn fail<E: de::Error>(&mut self, error: Error, name: &str) -> E {
        *self.problem = Some(in_column(error, name));
        E::custom("")
    }
}

impl<'de> DeserializeSeed<'de> for Object<'_> {
    type Value = bool;

    #[inline]
    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<bool, D::Error> {
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Object<'_> {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_unit<E>(self) -> Result<bool, E> {
        Ok(false)
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<bool, A::Error> {
        let (members, row, style) = (self.members, self.row, self.style);
        while let Some(member) = map.next_key_seed(Name(members))? {
            let Some(member) = member else {
                map.next_value::<IgnoredAny>()?;
                continue;
            };
            let builder = &mut self.builders[member.slot];
            // Of two members with one name the last counts.
            if builder.len() > row {
                builder.truncate(row);
            }
            if member.is_unused
                && let Some(unfit) = &mut self.unfit
            {
                let json = map.next_value::<&RawValue>()?.get();
                match push(json, builder, Style { lenient: false, ..style }) {
                    Ok(()) => unfit.remove(&member.name),
                    Err(_) => unfit.insert(member.name.clone(), json.to_owned()),
                };
            } else if let Some(members) = member.nested.as_ref().filter(|_| !style.lenient) {
                let nested = Object {
                    members,
                    builders: builder.fields(),
                    row,
                    style,
                    problem: &mut *self.problem,
                    unfit: None,
                };
                match map.next_value_seed(nested) {
                    Ok(true) => builder.end_fields(),
                    Ok(false) => builder.push(Value::Null),
                    Err(error) => {
                        let Some(problem) = self.problem.take() else { return Err(error) };
                        return Err(self.fail(problem, &member.name));
                    }
                }
            } else if let Err(error) = push(map.next_value::<&RawValue>()?.get(), builder, style)
                && !style.lenient
            {
                return Err(self.fail(error, &member.name));
            }
        }
        if style.requires_fields
            && let Some(missing) = members.iter().find(|member| self.builders[member.slot].len() <= row)
        {
            return Err(self.fail(bad("the object has no such member"), &missing.name));
        }
        Ok(true)
    }
}

#[inline]
fn push(json: &str, builder: &mut Builder, style: Style) -> Result<()> {
    if matches!(builder.column.ty, SqlType::String) && json != "null" {
        builder.push_text(&content(json)?);
    } else {
        builder.push(value(json, &builder.column.ty, style)?);
    }
    Ok(())
}

/// Finds a member by its name, without copying the name.
struct Name<'a>(&'a [Member]);

impl<'de, 'a> DeserializeSeed<'de> for Name<'a> {
    type Value = Option<&'a Member>;

    #[inline]
    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<Self::Value, D::Error> {
        parser.deserialize_str(self)
    }
}

impl<'a> Visitor<'_> for Name<'a> {
    type Value = Option<&'a Member>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a name")
    }

    #[inline]
    fn visit_str<E>(self, name: &str) -> Result<Self::Value, E> {
        Ok(self.0.iter().find(|member| member.name == name))
    }
}
