//! `import`.

use super::args::{Format, ImportArgs};
use super::{Record, affinity_for, json_lines, progress, table};
use crate::cli::commands::entries;
use crate::cli::render::output;
use crate::cli::security::SecurityArgs;
use crate::client::{CallOptions, Client};
use crate::error::{Code, Error, Result};
use crate::types::{Condition, KeyCodec, MapDescriptor, MapSpec, Op, ValueCodec, check_ttl};
use serde_json::json;
use std::io::Write;

/// The most writes in flight, and their size.
const BATCH_ENTRIES: usize = 1024;
const BATCH_BYTES: usize = 1 << 20;

/// A file of entries.
pub(super) trait Input: Send {
    /// The map that the file describes, if it does.
    fn spec(&self, _name: &str) -> Option<MapSpec> {
        None
    }

    /// The next entry, encoded for the map.
    fn read(&mut self, map: &MapDescriptor) -> Result<Option<Record>>;

    /// The file and line that were read last.
    fn location(&self) -> String;
}

pub(crate) async fn import(args: &ImportArgs, security: &SecurityArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    if let Some(url) = &args.from_redis {
        return super::redis::import(url, &args.connection, security, out).await;
    }
    // Reads block, but only the main thread: the client runs on the runtime's workers.
    let mut input: Box<dyn Input> = match args.format() {
        Format::Csv => Box::new(table::Reader::open(args)?),
        Format::Jsonl if args.has_csv_options() => {
            return Err(Error::new(
                Code::InvalidConfig,
                "--encoding, --key-column and --value-column apply only to CSV",
            ));
        }
        Format::Jsonl => Box::new(json_lines::Reader::open(&args.file)?),
    };
    let client = security.connect(&args.connection).await?;
    let map = target(&client, &args.map, input.spec(&args.map)).await?;

    let bar = progress(None);
    let mut imported = 0;
    loop {
        let mut batch = Vec::new();
        let has_more = fill(&mut batch, &mut *input, &map);
        let writes = batch.into_iter().map(|(location, record)| {
            let written = write(&client, &map.name, record);
            async move { written.await.map_err(|error| error.at(location)) }
        });
        for written in futures::future::join_all(writes).await {
            written.map_err(|error| stopped(error, imported, ", and some later ones may be"))?;
            imported += 1;
        }
        bar.set_position(imported);
        if !has_more.map_err(|error| stopped(error, imported, ""))? {
            break;
        }
    }
    bar.finish_and_clear();
    if args.connection.json {
        return output::json(out, &json!({ "map": args.map, "imported": imported }));
    }
    output::line(out, &format!("{imported} entries imported"))
}

/// The map to write to, which is created if it is missing.
async fn target(client: &Client, name: &str, spec: Option<MapSpec>) -> Result<MapDescriptor> {
    match (entries::descriptor(client, name).await?, spec) {
        (Some(map), Some(spec)) if (spec.key_codec, spec.value_codec) != (map.key_codec, map.value_codec) => {
            let cause = format!(
                "the file has {} keys and {} values, but the map has {} keys and {} values",
                spec.key_codec, spec.value_codec, map.key_codec, map.value_codec
            );
            Err(Error::new(Code::WrongCodec, cause).at(format!("map {name}")).remedy("import into a new map"))
        }
        (Some(map), _) => Ok(map),
        (None, spec) => {
            client.create_map_as(&spec.unwrap_or_else(|| MapSpec::new(name, KeyCodec::Utf8, ValueCodec::Utf8))).await
        }
    }
}

/// Reads a batch; `false` at the end of the input. After an error, the batch has the entries before it.
fn fill(batch: &mut Vec<(String, Record)>, input: &mut dyn Input, map: &MapDescriptor) -> Result<bool> {
    let mut bytes = 0;
    while batch.len() < BATCH_ENTRIES && bytes < BATCH_BYTES {
        let record = match input.read(map) {
            Ok(Some(record)) => record,
            Ok(None) => return Ok(false),
            Err(error) if error.place.is_empty() => return Err(error.at(input.location())),
            Err(error) => return Err(error),
        };
        bytes += record.key.len() + record.value.data.len();
        batch.push((input.location(), record));
    }
    Ok(true)
}

async fn write(client: &Client, map: &str, record: Record) -> Result<()> {
    let Record { key, value, ttl_ms, slot } = record;
    check_ttl(ttl_ms.unwrap_or(0))?;
    let options = CallOptions { affinity: slot.map(affinity_for).transpose()?, ..CallOptions::default() };
    let op = Op::Put { map: map.to_owned(), key, value, condition: Condition::Always, previous: false, ttl_ms };
    client.execute(op, options).await.map(drop)
}

fn stopped(mut error: Error, imported: u64, later: &str) -> Error {
    error.what = format!("{}; the {imported} entries before this line are imported{later}", error.what);
    error
}
