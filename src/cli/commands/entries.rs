//! `put`, `touch`, `get`, `delete`, `incr`.

use super::transfer::ValueFile;
use crate::cli::args::{Conditions, DeleteArgs, IncrArgs, KeyArgs, PutArgs, TouchArgs};
use crate::cli::render::output;
use crate::cli::render::stored;
use crate::cli::render::stored::Object;
use crate::cli::security::SecurityArgs;
use crate::client::Client;
use crate::error::{Code, Error, Result};
use crate::types::{
    Condition, KeyCodec, MapDescriptor, Op, ReplyBody, StoredValue, Value, ValueCodec, check_ttl, whole_ms,
};
use bytes::Bytes;
use futures::future::BoxFuture;
use serde_json::json;
use std::io::Write;

/// Looks a map up. Boxed, so that the code is not repeated in every command.
pub(crate) fn descriptor<'a>(client: &'a Client, map: &'a str) -> BoxFuture<'a, Result<Option<MapDescriptor>>> {
    Box::pin(async move { Ok(client.maps().await?.into_iter().find(|known| known.name == map)) })
}

/// Encodes a key with the map's codec, or as text if the map does not exist.
pub(crate) fn key_bytes(text: &str, map: Option<&MapDescriptor>) -> Result<Bytes> {
    match map.map(|map| map.key_codec) {
        Some(KeyCodec::I64) => {
            let number: i64 = text.parse().map_err(|_| not_of_codec("key", text, "a whole number"))?;
            // Big-endian with the sign bit flipped, so that byte order is number order.
            Ok(Bytes::copy_from_slice(&((number as u64) ^ (1 << 63)).to_be_bytes()))
        }
        Some(KeyCodec::Bytes | KeyCodec::Utf8) | None => Ok(Bytes::copy_from_slice(text.as_bytes())),
    }
}

fn not_of_codec(what: &str, text: &str, wanted: &str) -> Error {
    let shown: String = text.chars().take(40).collect();
    Error::new(Code::WrongCodec, format!("the {what} \"{shown}\" is not {wanted}, as the map's codec requires"))
        .remedy("pass data that matches the map's codec, or use another map")
}

/// Encodes a value with the map's codec, or as text if the map does not exist.
pub(crate) fn value_of(text: &str, map: Option<&MapDescriptor>) -> Result<Value> {
    let Some(map) = map else { return Ok(Value::utf8(text)) };
    let parsed = || serde_json::from_str::<serde_json::Value>(text).map_err(|_| not_of_codec("value", text, "JSON"));
    let mut value = match map.value_codec {
        ValueCodec::Utf8 => Value::utf8(text),
        ValueCodec::Bytes if map.takes_any_codec() => Value::utf8(text),
        ValueCodec::Bytes => Value::bytes(text.as_bytes().to_vec()),
        ValueCodec::I64 => Value::i64(text.parse().map_err(|_| not_of_codec("value", text, "a whole number"))?),
        ValueCodec::Json => {
            parsed()?;
            Value { codec: ValueCodec::Json, schema: 0, data: Bytes::copy_from_slice(text.as_bytes()) }
        }
        ValueCodec::Msgpack => {
            let data = rmp_serde::to_vec_named(&parsed()?)
                .map_err(|error| Error::internal(format!("the value cannot be encoded: {error}")))?;
            Value { codec: ValueCodec::Msgpack, schema: 0, data: data.into() }
        }
    };
    value.schema = map.schema;
    Ok(value)
}

fn no_such_key(map: &str, key: &str) -> Error {
    Error::new(Code::NoSuchKey, format!("there is no key \"{key}\"")).at(format!("map {map}"))
}

/// Builds the write's condition from the options.
fn condition(asked: &Conditions, map: Option<&MapDescriptor>) -> Result<Condition> {
    Ok(match asked {
        Conditions { if_absent: true, .. } => Condition::Absent,
        Conditions { if_present: true, .. } => Condition::Present,
        Conditions { if_revision: Some(revision), .. } => Condition::Revision(*revision),
        Conditions { if_value: Some(value), .. } => Condition::Value(value_of(value, map)?),
        _ => Condition::Always,
    })
}

pub(crate) fn refused(map: &str, key: &str, present: Option<&StoredValue>) -> Error {
    let is = match present {
        Some(entry) => format!("has revision {} and the value {}", entry.revision, stored::value_quoted(&entry.value)),
        None => "is absent".to_owned(),
    };
    Error::new(Code::ConditionFailed, format!("key \"{key}\" {is}")).at(format!("map {map}"))
}

/// Prints the entry that a write replaced or deleted; nothing in text if there was none.
fn print_previous(out: &mut (dyn Write + Send), previous: Option<&StoredValue>) -> Result<()> {
    previous.map_or(Ok(()), |entry| stored::print_value(out, &entry.value))
}

pub(crate) async fn put(args: &PutArgs, security: &SecurityArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let file = args.value_file.as_deref().map(ValueFile::read).transpose()?;
    let client = &security.connect_writer(&args.connection, args.ack.into()).await?;
    let map = descriptor(client, &args.map).await?;
    let value = match file {
        Some(file) => file.encode(map.as_ref())?,
        // The parser requires a value if there is no file.
        None => value_of(args.value.as_deref().unwrap_or_default(), map.as_ref())?,
    };
    let op = Op::Put {
        map: args.map.clone(),
        key: key_bytes(&args.key, map.as_ref())?,
        value,
        condition: condition(&args.conditions, map.as_ref())?,
        previous: args.conditions.previous,
        ttl_ms: args.ttl.map(whole_ms),
    };
    check_ttl(args.ttl.map_or(0, whole_ms))?;
    let codec = map.as_ref().map_or(ValueCodec::Utf8, |map| map.value_codec);
    let reply = client.write_with(op, Some(codec), args.affinity.options()).await?;
    let (revision, previous) = match &reply.body {
        ReplyBody::Written { revision, previous } => (*revision, previous.as_ref()),
        ReplyBody::ConditionFailed(present) => return Err(refused(&args.map, &args.key, present.as_ref())),
        _ => return Err(Error::internal("unexpected reply type")),
    };
    if args.connection.json {
        let fields = json!({ "map": args.map, "key": args.key, "revision": revision });
        let fields = output::with(fields, output::served(&reply.served, true));
        return Object::new(fields).previous(args.conditions.previous, previous).print(out);
    }
    if args.conditions.previous {
        return print_previous(out, previous);
    }
    let level = keystead_wire::ack_level_name(reply.served.ack);
    output::line(out, &format!("revision {revision} ({level})"))
}

pub(crate) async fn touch(args: &TouchArgs, security: &SecurityArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let client = &security.connect(&args.connection).await?;
    let map = descriptor(client, &args.map).await?;
    let (key, ttl_ms) = (key_bytes(&args.key, map.as_ref())?, args.ttl.map(whole_ms));
    check_ttl(ttl_ms.unwrap_or(0))?;
    let op = Op::Touch { map: args.map.clone(), key, ttl_ms };
    let reply = client.write_with(op, None, args.affinity.options()).await?;
    let revision = match &reply.body {
        ReplyBody::Touched { existed: true, revision } => *revision,
        ReplyBody::Touched { .. } => return Err(no_such_key(&args.map, &args.key)),
        _ => return Err(Error::internal("unexpected reply type")),
    };
    if args.connection.json {
        let fields = json!({ "map": args.map, "key": args.key, "revision": revision });
        return output::json(out, &output::with(fields, output::served(&reply.served, true)));
    }
    let level = keystead_wire::ack_level_name(reply.served.ack);
    output::line(out, &format!("revision {revision} ({level})"))
}

/// `get --local`: reads the contacted peer's replica of a replicated map, and that replica's revision.
async fn get_local(client: &Client, args: &KeyArgs, key: Bytes, out: &mut (dyn Write + Send)) -> Result<()> {
    let found = client.get_local(&args.map, key, args.at_least).await?;
    let entry = found.entry.ok_or_else(|| no_such_key(&args.map, &args.key))?;
    if !args.connection.json {
        return stored::print_value(out, &entry.value);
    }
    let fields = json!({ "map": args.map, "key": args.key, "copy_revision": found.revision });
    Object::new(fields).entry(&entry).print(out)
}

async fn is_view(client: &Client, map: &str) -> bool {
    let Ok(shown) = client.sql(&format!("SHOW CREATE VIEW `{}`", map.replace('`', "``"))).await else { return false };
    shown
        .collect::<(String,)>()
        .await
        .is_ok_and(|rows| rows.iter().any(|(text,)| text.starts_with("CREATE MATERIALIZED VIEW")))
}

pub(crate) async fn get(args: &KeyArgs, security: &SecurityArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let client = &security.connect_reader(&args.connection, args.read.into()).await?;
    let map = descriptor(client, &args.map).await?;
    if args.local {
        return get_local(client, args, key_bytes(&args.key, map.as_ref())?, out).await;
    }
    let get = |key| client.execute(Op::Get { map: args.map.clone(), key }, args.affinity.options());
    let mut reply = get(key_bytes(&args.key, map.as_ref())?).await?;
    // The keys of a materialized view are JSON, so text has quotes.
    if matches!(reply.body, ReplyBody::Entry(None))
        && map.is_some_and(|map| (map.key_codec, map.value_codec) == (KeyCodec::Utf8, ValueCodec::Json))
        && let Ok(quoted) = get(json!(args.key).to_string().into()).await
        && matches!(quoted.body, ReplyBody::Entry(Some(_)))
        && is_view(client, &args.map).await
    {
        reply = quoted;
    }
    let ReplyBody::Entry(entry) = reply.body else { return Err(Error::internal("unexpected reply type")) };
    let found = entry.ok_or_else(|| no_such_key(&args.map, &args.key))?;
    if args.connection.json {
        let mut fields =
            output::with(json!({ "map": args.map, "key": args.key }), output::served(&reply.served, false));
        if found.expires_ms != 0 {
            // Both are in partition time.
            fields["expires_ms"] = found.expires_ms.into();
            fields["ttl_ms"] = found.expires_ms.saturating_sub(reply.served.time.ms()).into();
        }
        return Object::new(fields).entry(&found).print(out);
    }
    stored::print_value(out, &found.value)
}

pub(crate) async fn delete(args: &DeleteArgs, security: &SecurityArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let client = &security.connect_writer(&args.connection, args.ack.into()).await?;
    let map = descriptor(client, &args.map).await?;
    let op = Op::Delete {
        map: args.map.clone(),
        key: key_bytes(&args.key, map.as_ref())?,
        condition: condition(&args.conditions, map.as_ref())?,
        previous: args.conditions.previous,
    };
    let reply = client.write_with(op, None, args.affinity.options()).await?;
    let (revision, previous) = match &reply.body {
        ReplyBody::Deleted { existed: true, revision, previous } => (*revision, previous.as_ref()),
        ReplyBody::Deleted { .. } | ReplyBody::ConditionFailed(None) => return Err(no_such_key(&args.map, &args.key)),
        ReplyBody::ConditionFailed(present) => return Err(refused(&args.map, &args.key, present.as_ref())),
        _ => return Err(Error::internal("unexpected reply type")),
    };
    if args.connection.json {
        let fields = json!({ "map": args.map, "key": args.key, "existed": true, "revision": revision });
        let fields = output::with(fields, output::served(&reply.served, true));
        return Object::new(fields).previous(args.conditions.previous, previous).print(out);
    }
    if args.conditions.previous {
        return print_previous(out, previous);
    }
    output::line(out, &format!("deleted ({})", keystead_wire::ack_level_name(reply.served.ack)))
}

pub(crate) async fn incr(args: &IncrArgs, security: &SecurityArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let client = &security.connect_writer(&args.connection, args.ack.into()).await?;
    let map = descriptor(client, &args.map).await?;
    let reply = crate::cli::counter::increment(client, args, map.as_ref()).await?;
    let ReplyBody::Number { value, revision } = reply.body else {
        return Err(Error::internal("unexpected reply type"));
    };
    if args.connection.json {
        let fields = json!({ "map": args.map, "key": args.key, "value": value, "revision": revision });
        return output::json(out, &output::with(fields, output::served(&reply.served, true)));
    }
    output::line(out, &value.to_string())
}
