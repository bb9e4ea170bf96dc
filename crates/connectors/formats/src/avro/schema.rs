//! An Avro schema as a graph, with the logical types of Avro, Kafka Connect and Debezium.

use crate::errors::{invalid, shown};
use crate::registry::MAX_SCHEMA_BYTES;
use keystead_connectors::errors::quoted;
use keystead_stream::{Error, Result};
use serde_json::Value as Json;
use std::collections::HashMap;
use std::fmt::Display;
use std::ops::Index;

/// Names and symbols are copied into values.
const MAX_NAME_BYTES: usize = 1_024;
pub(crate) const MILLIS: i64 = 1_000;
pub(crate) const MICROS: i64 = 1_000_000;
pub(crate) const NANOS: i64 = 1_000_000_000;

/// A node's index in its schema.
pub(crate) type Id = usize;

pub(crate) struct Schema {
    nodes: Vec<Node>,
    pub(crate) root: Id,
}

pub(crate) enum Node {
    Null,
    Boolean,
    Int(Meaning),
    Long(Meaning),
    Float,
    Double,
    /// With a size, it is a `fixed`.
    Bytes(Option<usize>, Meaning),
    String(Meaning),
    Enum(Vec<String>),
    Array(Id),
    Map(Id),
    Union(Vec<Id>),
    Record(String, Vec<Field>),
}

pub(crate) struct Field {
    pub(crate) name: String,
    pub(crate) aliases: Vec<String>,
    pub(crate) node: Id,
    pub(crate) default: Option<Json>,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Meaning {
    Plain,
    Date,
    /// These two have their units per second.
    Time(i64),
    Timestamp(i64),
    Decimal {
        precision: i32,
        scale: i32,
    },
    Uuid,
}

pub(crate) fn malformed(why: impl Display) -> Error {
    invalid(format!("the Avro schema is not valid: {}", shown(why)), "correct the schema")
}

impl Schema {
    /// `references` are names and texts. The JSON parser limits the nesting.
    pub(crate) fn parse(text: &str, references: &[(String, String)]) -> Result<Schema> {
        let (mut parser, mut root) = (Parser::default(), 0);
        for text in references.iter().map(|(_, text)| text.as_str()).chain([text]) {
            if text.len() > MAX_SCHEMA_BYTES {
                return Err(malformed(format!("it has more than {} MiB", MAX_SCHEMA_BYTES >> 20)));
            }
            root = parser.node(&serde_json::from_str(text).map_err(malformed)?, "")?;
        }
        Ok(Schema { nodes: parser.nodes, root })
    }

    /// The types that a value other than null may have.
    pub(crate) fn branches(&self, id: Id) -> Vec<Id> {
        let all = if let Node::Union(branches) = &self[id] { branches.clone() } else { vec![id] };
        all.into_iter().filter(|id| !matches!(self[*id], Node::Null)).collect()
    }

    /// Whether it is Debezium's record for a `NUMERIC` without a declared scale.
    pub(crate) fn is_variable_decimal(&self, id: Id) -> bool {
        let Node::Record(name, fields) = &self[id] else { return false };
        let [scale, digits] = &fields[..] else { return false };
        name == "io.debezium.data.VariableScaleDecimal"
            && matches!((&self[scale.node], &self[digits.node]), (Node::Int(_), Node::Bytes(None, _)))
    }
}

impl Index<Id> for Schema {
    type Output = Node;

    fn index(&self, id: Id) -> &Node {
        &self.nodes[id]
    }
}

impl Node {
    /// What its numbers count, if it says so.
    pub(crate) fn unit(&self) -> Option<Meaning> {
        match *self {
            Node::Bytes(_, Meaning::Decimal { scale, .. }) => Some(Meaning::Decimal { precision: 0, scale }),
            Node::Int(meaning) | Node::Long(meaning) if meaning != Meaning::Plain => Some(meaning),
            _ => None,
        }
    }

    /// Its type, for messages.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Node::Null => "null",
            Node::Boolean => "boolean",
            Node::Int(meaning) | Node::Long(meaning) => match meaning {
                Meaning::Date => "date",
                Meaning::Time(MILLIS) => "time-millis",
                Meaning::Time(_) => "time",
                Meaning::Timestamp(MILLIS) => "timestamp-millis",
                Meaning::Timestamp(_) => "timestamp",
                _ if matches!(self, Node::Int(_)) => "int",
                _ => "long",
            },
            Node::Float => "float",
            Node::Double => "double",
            Node::Bytes(_, Meaning::Decimal { .. }) => "decimal",
            Node::Bytes(None, _) => "bytes",
            Node::Bytes(..) => "fixed",
            Node::String(_) => "string",
            Node::Enum(_) => "enum",
            Node::Array(_) => "array",
            Node::Map(_) => "map",
            Node::Union(_) => "union",
            Node::Record(..) => "record",
        }
    }
}

#[derive(Default)]
struct Parser {
    nodes: Vec<Node>,
    named: HashMap<String, Id>,
}

impl Parser {
    fn node(&mut self, json: &Json, space: &str) -> Result<Id> {
        let node = match if json.is_object() { &json["type"] } else { json } {
            inner @ Json::Object(_) => return self.node(inner, space),
            Json::Array(branches) => {
                let branches = branches.iter().map(|branch| self.node(branch, space)).collect::<Result<Vec<_>>>()?;
                if branches.iter().any(|id| matches!(self.nodes[*id], Node::Union(_))) {
                    return Err(malformed("a union is directly inside a union"));
                }
                Node::Union(branches)
            }
            ty => match name(ty)? {
                "null" => Node::Null,
                "boolean" => Node::Boolean,
                "int" => Node::Int(meaning(json)),
                "long" => Node::Long(meaning(json)),
                "float" => Node::Float,
                "double" => Node::Double,
                "bytes" => Node::Bytes(None, meaning(json)),
                "string" => Node::String(meaning(json)),
                "array" if json.is_object() => Node::Array(self.node(&json["items"], space)?),
                "map" if json.is_object() => Node::Map(self.node(&json["values"], space)?),
                kind @ ("record" | "error" | "enum" | "fixed") if json.is_object() => {
                    return self.define(kind, json, space);
                }
                other => {
                    let known = self.named.get(&full_name(other, space)).or_else(|| self.named.get(other));
                    return known.copied().ok_or_else(|| malformed(format!("there is no type {}", quoted(other))));
                }
            },
        };
        self.nodes.push(node);
        Ok(self.nodes.len() - 1)
    }

    fn define(&mut self, kind: &str, json: &Json, space: &str) -> Result<Id> {
        let space = if json["namespace"].is_null() { space } else { name(&json["namespace"])? };
        let (full, id) = (full_name(name(&json["name"])?, space), self.nodes.len());
        // Its fields may refer to it.
        self.nodes.push(Node::Null);
        self.named.insert(full.clone(), id);
        let lacks = |key| malformed(format!("{} has no valid \"{key}\"", quoted(&full)));
        let list = |key| json[key].as_array().ok_or_else(|| lacks(key));
        let names = |list: &[Json]| list.iter().map(|it| name(it).map(str::to_owned)).collect::<Result<Vec<_>>>();
        self.nodes[id] = match kind {
            "enum" => Node::Enum(names(list("symbols")?)?),
            "fixed" => Node::Bytes(Some(count(&json["size"]).ok_or_else(|| lacks("size"))? as usize), meaning(json)),
            _ => {
                let field = |field: &Json| {
                    Ok(Field {
                        name: name(&field["name"])?.to_owned(),
                        aliases: names(field["aliases"].as_array().map_or(&[], Vec::as_slice))?,
                        node: self.node(&field["type"], full.rsplit_once('.').map_or("", |(space, _)| space))?,
                        default: field.get("default").cloned(),
                    })
                };
                Node::Record(full.clone(), list("fields")?.iter().map(field).collect::<Result<_>>()?)
            }
        };
        Ok(id)
    }
}

fn name(json: &Json) -> Result<&str> {
    let name = json.as_str().filter(|name| name.len() <= MAX_NAME_BYTES);
    name.ok_or_else(|| malformed(format!("a type or name is missing, or has more than {MAX_NAME_BYTES} bytes")))
}

fn full_name(name: &str, space: &str) -> String {
    if name.contains('.') || space.is_empty() { name.to_owned() } else { format!("{space}.{name}") }
}

fn count(json: &Json) -> Option<i32> {
    json.as_u64()?.try_into().ok()
}

/// As the specification says, a logical type that is unknown or invalid is ignored.
fn meaning(json: &Json) -> Meaning {
    let decimal = |precision: Option<i32>, scale: Option<i32>| {
        precision.zip(scale).map_or(Meaning::Plain, |(precision, scale)| Meaning::Decimal { precision, scale })
    };
    let parameter = |name: &str| json["connect.parameters"][name].as_str()?.parse().ok();
    match json["logicalType"].as_str().or(json["connect.name"].as_str()).unwrap_or_default() {
        "decimal" => decimal(count(&json["precision"]), json.get("scale").map_or(Some(0), count)),
        "org.apache.kafka.connect.data.Decimal" => {
            decimal(parameter("connect.decimal.precision").or(Some(38)), parameter("scale"))
        }
        "uuid" => Meaning::Uuid,
        "date" | "org.apache.kafka.connect.data.Date" | "io.debezium.time.Date" => Meaning::Date,
        "time-millis" | "org.apache.kafka.connect.data.Time" | "io.debezium.time.Time" => Meaning::Time(MILLIS),
        "time-micros" | "io.debezium.time.MicroTime" => Meaning::Time(MICROS),
        "io.debezium.time.NanoTime" => Meaning::Time(NANOS),
        "timestamp-millis" | "local-timestamp-millis" => Meaning::Timestamp(MILLIS),
        "org.apache.kafka.connect.data.Timestamp" | "io.debezium.time.Timestamp" => Meaning::Timestamp(MILLIS),
        "timestamp-micros" | "local-timestamp-micros" | "io.debezium.time.MicroTimestamp" => Meaning::Timestamp(MICROS),
        "timestamp-nanos" | "local-timestamp-nanos" | "io.debezium.time.NanoTimestamp" => Meaning::Timestamp(NANOS),
        "io.debezium.time.ZonedTimestamp" | "io.debezium.time.IsoTimestamp" if json["type"] == "string" => {
            Meaning::Timestamp(MICROS)
        }
        _ => Meaning::Plain,
    }
}
