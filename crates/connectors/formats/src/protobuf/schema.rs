//! A compiled Protobuf schema, and how the wire format names its message types.

use super::built_in;
use super::sources::{self, malformed, not_compiled};
use crate::errors::{bad, invalid};
use crate::local;
use crate::registry::{Document, MAX_REFERENCES, MAX_SCHEMA_BYTES, Registered};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use keystead_connectors::errors::{listed, quoted};
use keystead_stream::Result;
use prost::Message;
use prost_reflect::prost_types::FileDescriptorSet;
use prost_reflect::{FileDescriptor, MessageDescriptor};
use protox::file::{File, FileResolver};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path};
use std::sync::Arc;

/// The name of a file that is given without one.
const MAIN: &str = "(schema)";

/// A `.proto` file with its imports. Google's well-known types need not be given.
#[derive(Clone, Debug)]
pub struct ProtobufSchema {
    main: FileDescriptor,
    /// By name, without the built-in files.
    texts: Arc<BTreeMap<String, String>>,
}

struct Parsed(BTreeMap<String, File>);

impl FileResolver for Parsed {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        self.0.get(name).cloned().or_else(|| built_in::file(name)).ok_or_else(|| protox::Error::file_not_found(name))
    }
}

impl ProtobufSchema {
    /// Compiles the text of one file.
    pub fn parse(text: &str) -> Result<Self> {
        Self::of_texts(&[MAIN], &[(MAIN.to_owned(), text.to_owned())])
    }

    /// Reads the output of `protoc --include_imports --descriptor_set_out`.
    pub fn from_descriptor_set(bytes: &[u8]) -> Result<Self> {
        let files = FileDescriptorSet::decode(bytes).map_err(malformed)?.file;
        let texts = Vec::from_iter(files.iter().map(|it| (it.name().to_owned(), STANDARD.encode(it.encode_to_vec()))));
        Self::of_texts(&Vec::from_iter(files.iter().map(|it| it.name())), &texts)
    }

    /// Compiles a `.proto` file. Any other file is a descriptor set.
    ///
    /// Imports are relative to its directory. If that is `ROOT/shop/v1` for the package `shop.v1`, `ROOT` is tried first.
    pub fn open(path: impl AsRef<Path>) -> Result<Self> {
        let path = path.as_ref();
        let is_source = |path: &Path| path.extension().is_some_and(|it| it.eq_ignore_ascii_case("proto"));
        if !is_source(path) {
            return Self::from_descriptor_set(&local::read(path)?);
        }
        let read = |path: &Path| String::from_utf8(local::read(path)?).map_err(malformed);
        let (main, text) = (path.file_name().unwrap_or_default().to_string_lossy(), read(path)?);
        let root = package_root(path, sources::parse(&main, &text)?.file_descriptor_proto().package());
        Self::compile(&[&main], |name| {
            if name == main {
                return Ok(text.clone());
            }
            let import = Path::new(name);
            if !is_source(import) || !import.components().all(|it| matches!(it, Component::Normal(_))) {
                return Err(malformed(format!("the import {} is not a .proto file below its directory", quoted(name))));
            }
            let from_root = root.map(|root| root.join(name)).filter(|it| local::exists(it));
            read(&from_root.unwrap_or_else(|| path.with_file_name(name)))
        })
    }

    pub(crate) fn registered(schema: &Registered) -> Result<Self> {
        Self::of_texts(&[MAIN], &[&[(MAIN.to_owned(), schema.text.clone())], &schema.references[..]].concat())
    }

    fn of_texts(roots: &[&str], texts: &[(String, String)]) -> Result<Self> {
        Self::compile(roots, |name| match texts.iter().find(|(known, _)| known == name) {
            Some((_, text)) => Ok(text.clone()),
            None => Err(malformed(format!("the import {} is missing", quoted(name)))),
        })
    }

    /// The last root is the main file.
    fn compile(roots: &[&str], load: impl Fn(&str) -> Result<String>) -> Result<Self> {
        let (mut files, mut texts, mut bytes) = (BTreeMap::new(), BTreeMap::new(), 0);
        let mut wanted = BTreeSet::from_iter(roots.iter().map(|name| (*name).to_owned()));
        while let Some(name) = wanted.pop_first() {
            if files.contains_key(&name) || built_in::file(&name).is_some() {
                continue;
            }
            let text = load(&name)?;
            bytes += text.len();
            if files.len() > MAX_REFERENCES || bytes > MAX_SCHEMA_BYTES {
                return Err(malformed(format!(
                    "it has more than {MAX_REFERENCES} imports or {} MiB",
                    MAX_SCHEMA_BYTES >> 20
                )));
            }
            let file = sources::parse(&name, &text)?;
            wanted.extend(file.file_descriptor_proto().dependency.iter().cloned());
            files.insert(name.clone(), file);
            texts.insert(name, text);
        }
        let mut compiler = protox::Compiler::with_file_resolver(Parsed(files));
        let pool = keystead_stream::engine::contain(|| {
            Ok(compiler.open_files(roots).map_err(not_compiled)?.descriptor_pool())
        })?;
        let main =
            roots.last().and_then(|name| pool.get_file_by_name(name)).ok_or_else(|| malformed("it has no file"))?;
        Ok(ProtobufSchema { main, texts: Arc::new(texts) })
    }

    /// The type with this name, or the main file's only one.
    pub(crate) fn message(&self, name: Option<&str>) -> Result<MessageDescriptor> {
        let pool = self.main.parent_pool();
        let found = match name {
            Some(name) => {
                pool.get_message_by_name(name).or_else(|| only(pool.all_messages().filter(|it| is_named(it, name))))
            }
            None => only(self.main.messages()),
        };
        found.ok_or_else(|| {
            let cause = format!("the Protobuf schema has no single message {}", name.map_or("type".to_owned(), quoted));
            let names = listed(self.main.messages().map(|it| it.full_name().to_owned()));
            invalid(cause, format!("name one of {names}; in SQL, with the format's option 'message-class-name'"))
        })
    }

    /// The type at a path of the wire format, which must have the expected name, if there is one.
    pub(crate) fn message_at(&self, path: &[usize], expected: Option<&str>) -> Result<MessageDescriptor> {
        // Some clients count the hidden types of a message's maps among its nested types, and some do not.
        let follow = |counts_maps: bool| {
            let (first, rest) = path.split_first()?;
            rest.iter().try_fold(self.main.messages().nth(*first)?, |outer, at| {
                outer.child_messages().filter(|it| counts_maps || !it.is_map_entry()).nth(*at)
            })
        };
        let mut found = Vec::from_iter([false, true].into_iter().filter_map(follow).filter(|it| !it.is_map_entry()));
        found.dedup();
        match (&found[..], expected) {
            ([one], Some(name)) if !is_named(one, name) => Err(bad(
                format!("the message is a {}, not a {}", quoted(one.full_name()), quoted(name)),
                "correct the name or the producer",
            )),
            ([one], _) => Ok(one.clone()),
            _ => Err(bad(
                "the message does not name one type of its schema",
                "check the producer; declare nested types before maps",
            )),
        }
    }

    /// What must be registered for a type: its file, after those that it imports.
    pub(crate) fn documents(&self, message: &MessageDescriptor) -> Vec<Document> {
        let mut documents = Vec::new();
        self.add_document(&message.parent_file(), &mut documents);
        documents
    }

    fn add_document(&self, file: &FileDescriptor, documents: &mut Vec<Document>) {
        let name = file.name().to_owned();
        if let Some(text) = self.texts.get(&name).filter(|_| documents.iter().all(|it| it.name != name)) {
            file.dependencies().for_each(|import| self.add_document(&import, documents));
            documents.push(Document {
                name,
                text: text.clone(),
                imports: file.file_descriptor_proto().dependency.clone(),
            });
        }
    }
}

/// The directory above those that are named after a file's package, if there are such.
fn package_root<'a>(file: &'a Path, package: &str) -> Option<&'a Path> {
    package.rsplit('.').try_fold(file.parent()?, |dir, part| if dir.file_name()? == part { dir.parent() } else { None })
}

fn only<T>(mut items: impl Iterator<Item = T>) -> Option<T> {
    items.next().filter(|_| items.next().is_none())
}

/// Whether this is a type's name, with or without its package, or that of its Java class.
fn is_named(message: &MessageDescriptor, name: &str) -> bool {
    let (file, name) = (message.parent_file(), name.replace('$', "."));
    let local = message.full_name()[file.package_name().len()..].trim_start_matches('.');
    let java = file.file_descriptor_proto().options.as_ref().and_then(|it| it.java_package.as_deref());
    let class = name.strip_prefix(java.unwrap_or(file.package_name())).and_then(|rest| rest.strip_prefix('.'));
    // A class may be inside one for its file.
    let inner = class
        .and_then(|class| class.split_once('.'))
        .filter(|(outer, _)| outer.starts_with(char::is_uppercase) && file.messages().all(|it| it.name() != *outer));
    name == message.full_name() || [Some(name.as_str()), class, inner.map(|(_, inner)| inner)].contains(&Some(local))
}

/// The path of a type in the wire format.
pub(crate) fn path_of(message: &MessageDescriptor) -> Result<Vec<usize>> {
    let Some(outer) = message.parent_message() else {
        return Ok(vec![message.parent_file().messages().take_while(|it| it != message).count()]);
    };
    let before = Vec::from_iter(outer.child_messages().take_while(|it| it != message));
    if before.iter().any(MessageDescriptor::is_map_entry) {
        let cause = format!("clients disagree on the index of {}", quoted(message.full_name()));
        return Err(invalid(cause, "declare nested types before maps"));
    }
    Ok([path_of(&outer)?, vec![before.len()]].concat())
}
