//! Rust values as Avro messages.

use super::binary::Input;
use super::resolve::Resolver;
use super::schema::{Node, Schema, malformed};
use crate::cache::Cache;
use crate::errors::{bad, shown};
use crate::registry::{AVRO, Document, SchemaRegistry, Subject};
use crate::wire;
use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::schema::ResolvedSchema;
use apache_avro::writer::datum::GenericDatumWriter;
use keystead_connectors::errors::quoted;
use keystead_stream::{Error, Result};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

/// Encodes and decodes messages of an Avro schema. Types map as [`apache_avro::serde`] describes.
///
/// ```
/// use keystead_formats::AvroCodec;
///
/// #[derive(serde::Serialize, serde::Deserialize)]
/// struct Order { id: i64 }
///
/// let codec = AvroCodec::new(r#"{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}"#)?;
/// assert_eq!(codec.decode::<Order>(&codec.encode(&Order { id: 7 })?)?.id, 7);
/// # Ok::<(), keystead_stream::Error>(())
/// ```
#[derive(Clone)]
pub struct AvroCodec {
    own: Arc<Parsed>,
    confluent: Option<Arc<(Subject, Cache<u32, Parsed>)>>,
}

impl AvroCodec {
    /// For messages that are one value of this schema, and nothing else.
    pub fn new(schema: &str) -> Result<Self> {
        Ok(AvroCodec { own: Arc::new(Parsed::new(schema, &[])?), confluent: None })
    }

    /// Uses Confluent's wire format. Each message is resolved from the schema that it names to this one, and the first
    /// encoding registers this one under the subject, which is `TOPIC-value` or `TOPIC-key` by convention.
    ///
    /// Both may then block on the registry, so use the codec in sources and sinks, and pass its errors on as they are.
    #[must_use]
    pub fn confluent(self, registry: SchemaRegistry, subject: impl Into<String>) -> Self {
        AvroCodec {
            confluent: Some(Arc::new((Subject::new(registry, Some(subject.into())), Cache::default()))),
            ..self
        }
    }

    /// The message for a value.
    pub fn encode<T: Serialize>(&self, value: &T) -> Result<Vec<u8>> {
        let mut message = Vec::new();
        if let Some((subject, _)) = self.confluent.as_deref() {
            wire::put_id(&mut message, subject.id(AVRO, std::slice::from_ref(&self.own.document))?);
            wire::put_avro(&mut message, &self.own.graph, |out| self.own.write(value, out))?;
        } else {
            self.own.write(value, &mut message)?;
        }
        Ok(message)
    }

    /// The value of a message.
    pub fn decode<T: DeserializeOwned>(&self, message: &[u8]) -> Result<T> {
        let Some((subject, writers)) = self.confluent.as_deref() else { return self.own.read(&self.own, message) };
        let (id, body) = wire::split_id(message)?;
        let writer =
            writers.get(&id, || subject.registry.compiled(id, AVRO, |it| self.own.writer(&it.text, &it.references)))?;
        self.own.read(&writer, &wire::avro_value(body, &writer.graph))
    }
}

impl fmt::Debug for AvroCodec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AvroCodec").field("schema", &self.own.document.text).finish_non_exhaustive()
    }
}

/// A schema in the forms that Rust values need.
pub struct Parsed {
    pub(super) document: Document,
    graph: Schema,
    schema: apache_avro::Schema,
    references: Vec<apache_avro::Schema>,
}

impl Parsed {
    /// Parses a schema, with the names and texts of those that it refers to.
    pub fn new(text: &str, references: &[(String, String)]) -> Result<Parsed> {
        let graph = Schema::parse(text, references)?;
        let parsed = apache_avro::Schema::parse_str_with_list(text, references.iter().map(|(_, text)| text));
        let (schema, references) = parsed.map_err(malformed)?;
        Ok(Parsed { document: Document { text: text.to_owned(), ..Document::default() }, graph, schema, references })
    }

    /// The schema as it was given.
    pub fn text(&self) -> &str {
        &self.document.text
    }

    /// A writer's schema, unless the library would resolve it wrongly: it ignores aliases, scales and some units.
    pub(super) fn writer(&self, text: &str, references: &[(String, String)]) -> Result<Parsed> {
        let writer = Parsed::new(text, references)?;
        let (mut open, mut seen) = (vec![(self.graph.root, writer.graph.root, "")], BTreeSet::new());
        let refuse = |name: &str, why: &str| {
            Err(bad(format!("the writer's field {} {why}", quoted(name)), "declare it as the writer does"))
        };
        while let Some((own, other, name)) = open.pop() {
            let is_alike = |a, b| std::mem::discriminant(&self.graph[a]) == std::mem::discriminant(&writer.graph[b]);
            for other in writer.graph.branches(other).into_iter().filter(|other| seen.insert((own, *other))) {
                let mut candidates = self.graph.branches(own);
                let is_same = |own: &usize| match (&self.graph[*own], &writer.graph[other]) {
                    (Node::Record(a, _), Node::Record(b, _)) => a == b,
                    (a, b) => is_alike(*own, other) && a.name() == b.name(),
                };
                if candidates.iter().any(is_same) {
                    candidates.retain(is_same);
                }
                for own in candidates {
                    match (&self.graph[own], &writer.graph[other]) {
                        (Node::Array(a), Node::Array(b)) | (Node::Map(a), Node::Map(b)) => open.push((*a, *b, name)),
                        (Node::Record(_, wanted), Node::Record(_, written)) => {
                            for field in wanted {
                                if let Some(same) = written.iter().find(|it| it.name == field.name) {
                                    open.push((field.node, same.node, &field.name));
                                } else if written.iter().any(|it| field.aliases.contains(&it.name)) {
                                    return refuse(&field.name, "has only an alias of that name");
                                }
                            }
                        }
                        (a, b) if a.unit().is_some_and(|unit| Some(unit) != b.unit()) => {
                            return refuse(name, "has another unit or scale");
                        }
                        _ => {}
                    }
                }
            }
        }
        Ok(writer)
    }

    /// Appends a value as a record of this schema.
    pub fn write<T: Serialize>(&self, value: &T, out: &mut Vec<u8>) -> Result<()> {
        let written = GenericDatumWriter::builder(&self.schema).build().and_then(|writer| writer.write_ser(out, value));
        written.map(drop).map_err(|error| {
            Error::failed(format!("the event does not fit the Avro schema: {}", shown(error)))
                .with_remedy("correct the event's type or the schema")
        })
    }

    /// Reads a record that was written with the schema `writer`.
    pub fn read<T: DeserializeOwned>(&self, writer: &Parsed, mut bytes: &[u8]) -> Result<T> {
        let mut input = Input::new(bytes);
        input.skip(&writer.graph, writer.graph.root, 0).and_then(|()| input.end())?;
        let schemata = || Vec::from_iter(writer.references.iter().chain([&writer.schema]));
        let reader = GenericDatumReader::builder(&writer.schema).writer_schemata(schemata());
        let mut value = reader.and_then(|reader| reader.build()?.read_value(&mut bytes)).map_err(unfit)?;
        if writer.document.text != self.document.text {
            let written = ResolvedSchema::new_with_schemata(schemata()).map_err(unfit)?;
            let own = ResolvedSchema::new(&self.schema).map_err(unfit)?;
            let resolver = Resolver { written: written.get_names(), own: own.get_names(), room: &input.room };
            value = resolver.resolve(value, &writer.schema, &self.schema)?;
        }
        apache_avro::from_value(&value).map_err(unfit)
    }
}

pub(super) fn unfit(why: impl fmt::Display) -> Error {
    bad(format!("the Avro value does not fit: {}", shown(why)), "correct the event's type or the schema")
}
