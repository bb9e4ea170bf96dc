//! Transactions over any entries of any maps.

use super::call::Call;
use super::maps;
use super::reply::{self, Failure, Reply, invalid};
use super::values::{self, Entry, Key, ShownKey};
use grid_proto::keystead::v1::{self, transaction_item::Action};
use keystead_base::error::{Code, Error, Result};
use keystead_node::access::Role;
use keystead_web::input::Raw;
use serde::{Deserialize, Serialize};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Body {
    items: Vec<Item>,
}

#[derive(Clone, Copy, Deserialize, PartialEq)]
#[serde(rename_all = "lowercase")]
enum Verb {
    Check,
    Get,
    Put,
    Delete,
    Increment,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Item {
    action: Verb,
    map: String,
    key: Option<String>,
    key_base64: Option<String>,
    #[serde(default)]
    if_absent: bool,
    if_revision: Option<u64>,
    #[serde(default)]
    value: Raw,
    value_base64: Option<String>,
    ttl_ms: Option<u64>,
    by: Option<i64>,
}

async fn item_to_wire(call: &Call, item: &Item) -> Result<(v1::TransactionItem, ShownKey), Failure> {
    let role = if matches!(item.action, Verb::Check | Verb::Get) { Role::Read } else { Role::Write };
    let map = maps::find(call, &item.map, role).await?;
    let has_value = item.value.text().is_some() || item.value_base64.is_some();
    if (has_value && item.action != Verb::Put) || (item.by.is_some() && item.action != Verb::Increment) {
        return Err(invalid("only a put has a value, and only an increment has by").into());
    }
    let action = match item.action {
        Verb::Check => None,
        Verb::Get => Some(Action::Get(true)),
        Verb::Put => Some(Action::Put(maps::value(&map, &item.value, item.value_base64.as_deref())?)),
        Verb::Delete => Some(Action::Delete(true)),
        Verb::Increment => Some(Action::Increment(item.by.unwrap_or(1))),
    };
    let key = Key::of(item.key.as_deref(), item.key_base64.as_deref())?.encode(map.key_codec)?;
    let (shown, condition) =
        (ShownKey::new(values::key_format(map.key_codec), &key), maps::condition(item.if_absent, item.if_revision)?);
    Ok((v1::TransactionItem { map: map.name, key, affinity: None, condition, action, ttl_ms: item.ttl_ms }, shown))
}

pub(super) async fn commit(call: &Call) -> Reply {
    #[derive(Serialize)]
    struct Committed {
        results: Vec<Option<Entry>>,
    }
    let (Body { items }, as_text) = (call.json()?, call.query.flag("as_text")?);
    let (mut request, mut keys) = (v1::CommitRequest::default(), Vec::new());
    for item in &items {
        let (item, key) = item_to_wire(call, item).await?;
        request.items.push(item);
        keys.push(key);
    }
    let reply = call.transactions().commit(call.request(request)).await?.into_inner();
    if let Some(at) = reply.failed_item {
        let found = reply
            .present
            .map_or("there is no entry".to_owned(), |entry| format!("the entry has revision {}", entry.revision));
        return Err(
            Error::new(Code::ConditionFailed, format!("the condition of item {at} does not hold: {found}")).into()
        );
    }
    let result =
        |(key, found): (ShownKey, v1::MaybeEntry)| found.entry.map(|entry| Entry::new(key, entry, as_text)).transpose();
    reply::json(&Committed { results: keys.into_iter().zip(reply.results).map(result).collect::<Result<_>>()? })
}
