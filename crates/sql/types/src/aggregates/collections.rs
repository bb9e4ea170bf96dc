//! The results of the aggregates that build JSON or have an `ORDER BY`.

use super::bag::Bag;
use super::call::damaged;
use super::function::Function;
use crate::budget;
use crate::data::text::quoted;
use crate::data::{Value, multiset};
use foldhash::HashSet;
use keystead_stream::{Error, Result};

fn text(value: &Value) -> &str {
    if let Value::Text(text) = value { text } else { "" }
}

fn arguments(row: &Value) -> &[Value] {
    if let Value::List(arguments) = row { arguments } else { &[] }
}

/// Each item is JSON text.
pub(super) fn json_array<'a>(items: impl IntoIterator<Item = &'a Value>) -> Value {
    Value::Text(format!("[{}]", items.into_iter().map(text).collect::<Vec<_>>().join(",")))
}

/// Keys are checked only here, because an update may add a key before it retracts it.
pub(super) fn json_object(bag: &Bag) -> Result<Value> {
    let (mut members, mut last) = (Vec::new(), None);
    for (row, count) in bag.counts() {
        let [Value::Text(key), json] = arguments(row) else {
            return Err(Error::failed("a key of JSON_OBJECTAGG is NULL").with_remedy("filter such rows out"));
        };
        if last.replace(key) == Some(key) || count > 1 {
            return Err(Error::failed(format!("JSON_OBJECTAGG has the key {} twice", quoted(key)))
                .with_remedy("group by the key in a subquery first"));
        }
        if let Value::Text(json) = json {
            members.push(format!("{}:{json}", serde_json::to_string(key)?));
        }
    }
    Ok(Value::Text(format!("{{{}}}", members.join(","))))
}

/// Each row of the bag is a sort key, then the arguments of `function`.
pub(super) fn sorted(function: &Function, bag: &Bag, is_distinct: bool) -> Result<Value> {
    let bytes = bag.counts().map(|(row, count)| multiset::memory(row).saturating_mul(count as usize));
    budget::fits(bytes.fold(0, usize::saturating_add))?;
    let (mut values, mut separator, mut seen) = (Vec::new(), ",", HashSet::default());
    for (row, count) in bag.counts() {
        let [_, value, rest @ ..] = arguments(row) else { return Err(damaged()) };
        separator = rest.first().map_or(separator, text);
        if !is_distinct || seen.insert(value) {
            values.extend(std::iter::repeat_n(value, count as usize));
        }
    }
    Ok(match function {
        Function::JsonArray => json_array(values),
        _ if values.is_empty() => Value::Null,
        Function::ListAgg => Value::Text(values.into_iter().map(text).collect::<Vec<_>>().join(separator)),
        _ => Value::List(values.into_iter().cloned().collect()),
    })
}
