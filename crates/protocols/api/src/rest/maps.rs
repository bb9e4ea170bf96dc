//! Maps and their entries.

use super::call::Call;
use super::reply::{self, Failure, Reply, invalid};
use super::values::{self, Entry, Key, ShownKey};
use bytes::Bytes;
use grid_proto::keystead::v1::{self, condition::Is};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{Eviction, KeyCodec, MapDescriptor, MapOptions, MapSpec, ValueCodec};
use keystead_node::GridService;
use keystead_node::access::{Resource, Role};
use keystead_web::input::{self, Raw};
use keystead_wire as wire;
use keystead_wire::view::MapView;
use serde::{Deserialize, Serialize};
use serde_json::json;

/// The map in the path.
async fn named(call: &Call, role: Role) -> Result<MapDescriptor, Failure> {
    find(call, &call.name, role).await
}

/// The role is checked first, so that the answer does not reveal which maps exist.
pub(super) async fn find(call: &Call, name: &str, role: Role) -> Result<MapDescriptor, Failure> {
    wire::check_name("map", name)?;
    call.check(role, Resource::Map(name)).await?;
    let node = &call.site.node;
    if let Some(map) = node.directory.view().map(name) {
        return Ok(map.clone());
    }
    // Another peer may just have created it.
    let found = node.fresh_maps().await?.into_iter().find(|map| map.name == name);
    found.ok_or_else(|| {
        Error::new(Code::NoSuchMap, format!("there is no map {name:?}"))
            .remedy("create it with PUT /api/v1/maps/NAME, or correct the name")
            .into()
    })
}

/// The value of a put, from the fields `value` and `value_base64`.
pub(super) fn value(map: &MapDescriptor, json: &Raw, base64: Option<&str>) -> Result<v1::Value, Failure> {
    let data = match (json.text(), base64) {
        (Some(json), None) => values::encode(map.value_codec, json)?,
        (None, Some(base64)) => input::base64("value_base64", base64)?,
        _ => return Err(invalid("the body must have either value or value_base64").into()),
    };
    Ok(v1::Value { codec: wire::value_codec_to_wire(map.value_codec), schema: map.schema, data: data.into() })
}

pub(super) fn condition(if_absent: bool, if_revision: Option<u64>) -> Result<Option<v1::Condition>, Failure> {
    let is = match (if_absent, if_revision) {
        (true, Some(_)) => return Err(invalid("if_absent and if_revision exclude each other").into()),
        (true, None) => Some(Is::Absent(true)),
        (false, revision) => revision.map(Is::Revision),
    };
    Ok(is.map(|is| v1::Condition { is: Some(is) }))
}

async fn named_with_key(call: &Call, role: Role) -> Result<(MapDescriptor, Bytes), Failure> {
    let map = named(call, role).await?;
    let key = Key::in_query(&call.query)?.encode(map.key_codec)?;
    Ok((map, key))
}

pub(super) async fn list(call: &Call) -> Reply {
    let maps = call.cluster().maps(call.request(v1::MapsRequest { fresh: false })).await?.into_inner().maps;
    let maps = maps.into_iter().map(|map| wire::map_from_wire(map).map(|map| json!(MapView::of(&map))));
    reply::json(&json!({ "maps": maps.collect::<Result<Vec<_>>>()? }))
}

pub(super) async fn show(call: &Call) -> Reply {
    let map = named(call, Role::Read).await?;
    let size = call.kv().size(call.request(v1::SizeRequest { options: None, map: map.name.clone() })).await?;
    reply::json(&json!(MapView::of(&map).with_size(size.get_ref().entries, size.get_ref().bytes)))
}

pub(super) async fn create(call: &Call) -> Reply {
    #[derive(Default, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    struct Body {
        keys: Option<KeyCodec>,
        values: Option<ValueCodec>,
        schema: u32,
        ttl_ms: u64,
        max_entries: u64,
        max_bytes: u64,
        eviction: Eviction,
        replicated: bool,
    }
    let Body { keys, values, schema, ttl_ms, max_entries, max_bytes, eviction, replicated } = call.json()?;
    let spec = MapSpec {
        name: call.name.clone(),
        key_codec: keys.unwrap_or(KeyCodec::Utf8),
        value_codec: values.unwrap_or(ValueCodec::Json),
        schema,
        options: Some(MapOptions { ttl_ms, max_entries, max_bytes, eviction, replicated }),
    };
    let map = call.cluster().create_map(call.request(wire::map_spec_to_wire(&spec))).await?.into_inner().map;
    reply::json(&json!(MapView::of(&wire::map_from_wire(map.unwrap_or_default())?)))
}

pub(super) async fn remove(call: &Call) -> Reply {
    let request = call.request(v1::DropMapRequest { name: call.name.clone(), id: None });
    let v1::DropMapReply { map, pending_partitions } = call.cluster().drop_map(request).await?.into_inner();
    let map = map.unwrap_or_default();
    reply::json(&json!({ "map": map.name, "id": map.id, "pending_partitions": pending_partitions }))
}

pub(super) async fn scan(call: &Call) -> Reply {
    #[derive(Serialize)]
    struct Page {
        entries: Vec<Entry>,
        next_page: Option<String>,
    }
    let (map, as_text) = (named(call, Role::Read).await?, call.query.flag("as_text")?);
    let prefix = call.query.text("prefix").unwrap_or_default();
    if map.key_codec == KeyCodec::I64 && !prefix.is_empty() {
        return Err(invalid("integer keys have no prefix").remedy("leave the prefix out").into());
    }
    let request = v1::ScanRequest {
        options: None,
        map: map.name,
        prefix: prefix.to_owned().into(),
        limit: call.page_limit()?,
        token: call.query.page()?.unwrap_or_default().into(),
    };
    let page = call.kv().scan(call.request(request)).await?.into_inner();
    let entry = |v1::KeyedEntry { key, entry }| {
        Entry::new(ShownKey::new(values::key_format(map.key_codec), &key), entry.unwrap_or_default(), as_text)
    };
    reply::json(&Page {
        entries: page.entries.into_iter().map(entry).collect::<Result<_>>()?,
        next_page: (!page.next_token.is_empty()).then(|| input::page_token(&page.next_token)),
    })
}

pub(super) async fn get(call: &Call) -> Reply {
    let ((map, key), as_text) = (named_with_key(call, Role::Read).await?, call.query.flag("as_text")?);
    let shown = ShownKey::new(values::key_format(map.key_codec), &key);
    let request = call.request(v1::GetRequest { options: None, map: map.name, key });
    let entry = call.kv().get(request).await?.into_inner().entry;
    let entry = entry.ok_or_else(|| Error::new(Code::NoSuchKey, "the map has no such key").at(&call.name))?;
    reply::json(&Entry::new(shown, entry, as_text)?)
}

fn condition_failed(current: Option<v1::StoredValue>) -> Failure {
    let what = match current {
        Some(entry) => format!("the condition does not hold: the entry has revision {}", entry.revision),
        None => "the condition does not hold: there is no entry".to_owned(),
    };
    Error::new(Code::ConditionFailed, what).into()
}

pub(super) async fn put(call: &Call) -> Reply {
    #[derive(Default, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    struct Body {
        value: Raw,
        value_base64: Option<String>,
        ttl_ms: Option<u64>,
        if_absent: bool,
        if_revision: Option<u64>,
    }
    let ((map, key), body) = (named_with_key(call, Role::Write).await?, call.json::<Body>()?);
    let request = v1::PutRequest {
        key,
        value: Some(value(&map, &body.value, body.value_base64.as_deref())?),
        map: map.name,
        condition: condition(body.if_absent, body.if_revision)?,
        ttl_ms: body.ttl_ms,
        ..Default::default()
    };
    match call.kv().put(call.request(request)).await?.into_inner() {
        v1::PutReply { condition_failed: true, entry, .. } => Err(condition_failed(entry)),
        v1::PutReply { revision, .. } => reply::json(&json!({ "revision": revision })),
    }
}

pub(super) async fn delete(call: &Call) -> Reply {
    let (map, key) = named_with_key(call, Role::Write).await?;
    let revision = call.query.parsed("if_revision", "a number")?;
    let condition = revision.map(|revision| v1::Condition { is: Some(Is::Revision(revision)) });
    let request = v1::DeleteRequest { map: map.name, key, condition, ..Default::default() };
    match call.kv().delete(call.request(request)).await?.into_inner() {
        v1::DeleteReply { condition_failed: true, entry, .. } => Err(condition_failed(entry)),
        v1::DeleteReply { existed, .. } => reply::json(&json!({ "existed": existed })),
    }
}

pub(super) async fn increment(call: &Call) -> Reply {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Body {
        by: Option<i64>,
    }
    let ((map, key), Body { by }) = (named_with_key(call, Role::Write).await?, call.json()?);
    let request = v1::IncrementRequest { options: None, map: map.name, key, delta: by.unwrap_or(1) };
    let v1::IncrementReply { value, revision, .. } = call.kv().increment(call.request(request)).await?.into_inner();
    reply::json(&json!({ "value": value, "revision": revision }))
}
