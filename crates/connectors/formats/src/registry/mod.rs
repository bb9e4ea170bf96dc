//! The client of a schema registry with Confluent's API.
//!
//! A replay must judge each message as the first reading did. So nothing that may change, such as whether the registry
//! answers or knows an id, is ever an error about one message.

mod http;

use crate::cache::Cache;
use crate::errors::{bad, fatal, with_kind};
use http::{Answer, Credentials, Server};
use keystead_connectors::errors::quoted;
use keystead_stream::{ErrorKind, Result};
use serde::Deserialize;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// The limits of a schema together with all that it refers to.
pub(crate) const MAX_SCHEMA_BYTES: usize = 4 << 20;
pub(crate) const MAX_REFERENCES: usize = 100;
/// The pauses before an unknown schema is asked for again: a follower learns of it after the producer does.
const LAG_PAUSES_MS: [u64; 3] = [100, 400, 1_500];

pub(crate) const AVRO: &str = "AVRO";
pub(crate) const PROTOBUF: &str = "PROTOBUF";

/// A schema registry and how to connect to it. Clones share their connections and cached schemas.
#[derive(Clone)]
pub struct SchemaRegistry {
    server: Server,
    registers: bool,
    bad_ids: BTreeSet<u32>,
    schemas: Arc<Cache<u32, Registered>>,
}

/// A schema that the registry has given.
pub(crate) struct Registered {
    kind: String,
    pub(crate) text: String,
    /// Names and texts, each after those that it refers to.
    pub(crate) references: Vec<(String, String)>,
}

impl Registered {
    pub(crate) fn bytes(&self) -> usize {
        self.text.len() + self.references.iter().map(|(name, text)| name.len() + text.len()).sum::<usize>()
    }

    fn expect_kind(&self, kind: &str) -> Result<()> {
        if self.kind == kind {
            return Ok(());
        }
        Err(bad(format!("the schema has the type {}, not {kind}", quoted(&self.kind)), "use the format of that type"))
    }
}

/// A schema to register.
#[derive(Default)]
pub(crate) struct Document {
    /// How others refer to it.
    pub(crate) name: String,
    pub(crate) text: String,
    pub(crate) imports: Vec<String>,
}

#[derive(Deserialize)]
struct Version {
    schema: String,
    #[serde(rename = "schemaType")]
    kind: Option<String>,
    references: Option<Vec<Reference>>,
}

#[derive(Deserialize)]
struct Reference {
    name: String,
    subject: String,
    version: i64,
}

#[derive(Deserialize)]
struct Entry {
    id: u32,
    version: Option<i64>,
}

impl SchemaRegistry {
    /// The registry at a URL, or at several that are separated by commas and tried in turn. Does no I/O.
    pub fn new(urls: &str) -> Result<Self> {
        Ok(SchemaRegistry {
            server: Server::new(urls)?,
            registers: true,
            bad_ids: BTreeSet::new(),
            schemas: Arc::default(),
        })
    }

    /// Logs in with a user and password, or with an API key and its secret.
    #[must_use]
    pub fn basic_auth(mut self, user: impl Into<String>, password: impl Into<String>) -> Self {
        self.server.credentials = Some(Credentials::Basic(user.into(), password.into()));
        self
    }

    /// Logs in with a token.
    #[must_use]
    pub fn bearer_token(mut self, token: impl Into<String>) -> Self {
        self.server.credentials = Some(Credentials::Bearer(token.into()));
        self
    }

    /// Trusts the authorities in this PEM file instead of the system's.
    #[must_use]
    pub fn authorities(mut self, path: impl Into<PathBuf>) -> Self {
        (self.server.authorities, self.server.client) = (Some(path.into()), Arc::default());
        self
    }

    /// Presents the certificate and the unencrypted key in this PEM file.
    #[must_use]
    pub fn identity(mut self, path: impl Into<PathBuf>) -> Self {
        (self.server.identity, self.server.client) = (Some(path.into()), Arc::default());
        self
    }

    /// Whether a writer registers its schema, as it does by default. If not, the subject must have it already.
    #[must_use]
    pub fn auto_register(self, registers: bool) -> Self {
        SchemaRegistry { registers, ..self }
    }

    /// Treats messages with these schema ids as bad input. Any other id that the registry lacks stops the pipeline.
    #[must_use]
    pub fn bad_ids(self, ids: impl IntoIterator<Item = u32>) -> Self {
        SchemaRegistry { bad_ids: ids.into_iter().collect(), ..self }
    }

    /// Contacts the registry from this machine, to report a wrong address or password before a launch. Blocks.
    pub fn check(&self) -> Result<()> {
        let answer = self.server.request(&["schemas", "types"], None, None)?;
        // An old registry lacks this resource, and a user may be limited to some subjects.
        if matches!(answer.status, 200 | 403 | 404) { Ok(()) } else { Err(answer.refusal("be used")) }
    }

    /// What `compile` makes of the schema with an id, and that schema's size. Its errors are about the message.
    pub(crate) fn compiled<V>(
        &self,
        id: u32,
        kind: &str,
        compile: impl FnOnce(&Registered) -> Result<V>,
    ) -> Result<(V, usize)> {
        if self.bad_ids.contains(&id) {
            return Err(bad(format!("the schema id {id} is listed as bad"), "correct the producer"));
        }
        let schema = self.schemas.get(&id, || {
            let answer = self.awaited(&["schemas", "ids", &id.to_string()], None)?;
            let action = format!("give the schema {id}");
            if answer.status == 404 {
                return Err(answer.refusal(&action).with_remedy(
                    "check the URL, or restore the schema and resume; to treat such messages as bad input, list the id \
                     in the format's option 'bad-schema-ids' or in SchemaRegistry::bad_ids",
                ));
            }
            let schema = self.completed(answer.read(&action)?)?;
            let bytes = schema.bytes();
            Ok((schema, bytes))
        })?;
        schema.expect_kind(kind)?;
        Ok((compile(&schema).map_err(with_kind(ErrorKind::BadInput))?, schema.bytes()))
    }

    pub(crate) fn latest(&self, subject: &str, kind: &str) -> Result<Registered> {
        let answer = self.server.request(&["subjects", subject, "versions", "latest"], None, None)?;
        let schema = self.completed(answer.read(&format!("give the subject {}", quoted(subject)))?)?;
        schema.expect_kind(kind).map(|()| schema)
    }

    fn awaited(&self, path: &[&str], query: Option<&str>) -> Result<Answer> {
        for pause in LAG_PAUSES_MS {
            match self.server.request(path, query, None)? {
                answer if answer.status == 404 => std::thread::sleep(Duration::from_millis(pause)),
                answer => return Ok(answer),
            }
        }
        self.server.request(path, query, None)
    }

    fn completed(&self, version: Version) -> Result<Registered> {
        let kind = version.kind.unwrap_or_else(|| AVRO.to_owned());
        let mut schema = Registered { kind, text: version.schema, references: Vec::new() };
        let mut bytes = schema.bytes();
        self.add_references(version.references, &mut BTreeSet::new(), &mut bytes, &mut schema).map(|()| schema)
    }

    fn add_references(
        &self,
        references: Option<Vec<Reference>>,
        seen: &mut BTreeSet<String>,
        bytes: &mut usize,
        schema: &mut Registered,
    ) -> Result<()> {
        if seen.len() > MAX_REFERENCES || *bytes > MAX_SCHEMA_BYTES {
            let cause =
                format!("the schema has more than {MAX_REFERENCES} references or {} MiB", MAX_SCHEMA_BYTES >> 20);
            return Err(bad(cause, "use a smaller schema"));
        }
        for Reference { name, subject, version } in references.into_iter().flatten() {
            if seen.insert(name.clone()) {
                // Old messages outlive the versions that are listed.
                let answer =
                    self.awaited(&["subjects", &subject, "versions", &version.to_string()], Some("deleted=true"))?;
                let found: Version = answer.read(&format!("give version {version} of {}", quoted(&subject)))?;
                *bytes += name.len() + found.schema.len();
                self.add_references(found.references, seen, bytes, schema)?;
                schema.references.push((name, found.schema));
            }
        }
        Ok(())
    }

    /// Finds a schema in a subject, or else registers it. Looking first needs no permission to write.
    fn entry(&self, subject: &str, schema: &serde_json::Value) -> Result<Entry> {
        let post = |path: &[&str]| self.server.request(path, None, Some(schema.to_string()));
        match post(&["subjects", subject])? {
            answer if self.registers && matches!(answer.status, 403 | 404) => {
                post(&["subjects", subject, "versions"])?.read(&format!("add the schema to {}", quoted(subject)))
            }
            answer => answer.read(&format!("find the schema in {}", quoted(subject))),
        }
    }
}

/// Without the credentials.
impl fmt::Debug for SchemaRegistry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("SchemaRegistry").field(&self.server.addresses()).finish()
    }
}

/// Where one schema is registered.
pub(crate) struct Subject {
    pub(crate) registry: SchemaRegistry,
    name: Option<String>,
    id: OnceLock<u32>,
}

impl Subject {
    pub(crate) fn new(registry: SchemaRegistry, name: Option<String>) -> Subject {
        Subject { registry, name, id: OnceLock::new() }
    }

    pub(crate) fn name(&self) -> Result<&str> {
        self.name
            .as_deref()
            .ok_or_else(|| fatal("the schema's subject is not known", "set the format's option 'subject'"))
    }

    /// The id of the last document. Those before it are its imports, whose subjects are their names. Blocks once.
    pub(crate) fn id(&self, kind: &str, documents: &[Document]) -> Result<u32> {
        if let Some(id) = self.id.get() {
            return Ok(*id);
        }
        let (mut versions, mut id) = (BTreeMap::new(), 0);
        for (at, Document { name, text, imports }) in documents.iter().enumerate() {
            let reference =
                |name: &String| Some(json!({ "name": name, "subject": name, "version": versions.get(name)? }));
            let references = Vec::from_iter(imports.iter().filter_map(reference));
            let schema = json!({ "schema": text, "schemaType": kind, "references": references });
            if at + 1 == documents.len() {
                id = self.registry.entry(self.name()?, &schema)?.id;
                break;
            }
            // The answer to a registration may have only the id.
            let version = match self.registry.entry(name, &schema)?.version {
                None => self.registry.entry(name, &schema)?.version,
                known => known,
            };
            let unlisted = || http::unavailable(format!("it does not list the schema of {} yet", quoted(name)));
            versions.insert(name.clone(), version.ok_or_else(unlisted)?);
        }
        Ok(*self.id.get_or_init(|| id))
    }
}
