//! Encodes the default of a field, so that it can be written, or read like any other value.

use crate::avro::binary::{MAX_DEPTH, put_bytes, put_long};
use crate::avro::schema::{Field, Id, Node, Schema, malformed};
use crate::rows::Expansion;
use keystead_connectors::errors::quoted;
use keystead_stream::Result;
use serde_json::Value as Json;

pub(super) fn encoded(schema: &Schema, field: &Field) -> Result<Option<Vec<u8>>> {
    let Some(default) = &field.default else { return Ok(None) };
    let mut encoder = Encoder { schema, out: Vec::new(), expansion: Expansion::default() };
    match encoder.put(field.node, default, 0) {
        Some(()) => Ok(Some(encoder.out)),
        None => Err(malformed(format!("the default of {} does not have its type", quoted(&field.name)))),
    }
}

struct Encoder<'a> {
    schema: &'a Schema,
    out: Vec<u8>,
    expansion: Expansion,
}

impl Encoder<'_> {
    fn put(&mut self, id: Id, json: &Json, depth: usize) -> Option<()> {
        self.expansion.add(1 + json.as_str().map_or(0, str::len)).ok().filter(|()| depth < MAX_DEPTH)?;
        let (schema, out, depth) = (self.schema, &mut self.out, depth + 1);
        match (&schema[id], json) {
            (Node::Null, Json::Null) => {}
            (Node::Boolean, Json::Bool(value)) => out.push((*value).into()),
            (Node::Int(_), _) => put_long(out, i32::try_from(json.as_i64()?).ok()?.into()),
            (Node::Long(_), _) => put_long(out, json.as_i64()?),
            (Node::Float, _) => out.extend((float(json)? as f32).to_le_bytes()),
            (Node::Double, _) => out.extend(float(json)?.to_le_bytes()),
            (Node::String(_), Json::String(text)) => put_bytes(out, text.as_bytes()),
            (Node::Bytes(size, _), Json::String(text)) => {
                let bytes: Vec<u8> = text.chars().map(|it| it.try_into().ok()).collect::<Option<_>>()?;
                match size {
                    Some(size) => out.extend((bytes.len() == *size).then_some(bytes)?),
                    None => put_bytes(out, &bytes),
                }
            }
            (Node::Enum(symbols), Json::String(text)) => {
                put_long(out, symbols.iter().position(|it| it == text)? as i64)
            }
            (Node::Array(item), Json::Array(items)) => {
                for json in items {
                    put_long(&mut self.out, 1);
                    self.put(*item, json, depth)?;
                }
                self.out.push(0);
            }
            (Node::Map(value), Json::Object(entries)) => {
                for (key, json) in entries {
                    put_long(&mut self.out, 1);
                    put_bytes(&mut self.out, key.as_bytes());
                    self.put(*value, json, depth)?;
                }
                self.out.push(0);
            }
            (Node::Record(_, fields), Json::Object(members)) => {
                fields
                    .iter()
                    .try_for_each(|it| self.put(it.node, members.get(&it.name).or(it.default.as_ref())?, depth))?;
            }
            (Node::Union(branches), _) => {
                let start = out.len();
                branches.iter().zip(0..).find_map(|(branch, index)| {
                    self.out.truncate(start);
                    put_long(&mut self.out, index);
                    self.put(*branch, json, depth)
                })?;
            }
            _ => return None,
        }
        Some(())
    }
}

/// JSON has `NaN` and the infinities only as strings.
fn float(json: &Json) -> Option<f64> {
    json.as_f64().or_else(|| json.as_str()?.parse().ok().filter(|number: &f64| !number.is_finite()))
}
