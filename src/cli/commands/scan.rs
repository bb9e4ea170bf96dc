//! `transact`, `scan`, `size`, `clear`, `drop`, `maps`.

use super::entries::{descriptor, key_bytes, value_of};
use crate::cli::args::{ClearArgs, DropArgs, MapsArgs, ScanArgs, SizeArgs, TransactArgs};
use crate::cli::render::output;
use crate::cli::render::pipe::Pipe;
use crate::cli::render::stored;
use crate::cli::render::stored::Object;
use crate::cli::security::SecurityArgs;
use crate::client::{Client, Page, Transacted};
use crate::error::{Code, Error, Result};
use crate::types::{Cursor, MapDescriptor, ReadLevel, StoredValue};
use bytes::Bytes;
use futures::TryStreamExt;
use keystead_wire::view::MapView;
use serde_json::json;
use std::io::Write;

pub(crate) async fn transact(args: &TransactArgs, security: &SecurityArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let client = &security.connect(&args.connection).await?;
    let map = descriptor(client, &args.map).await?;
    let mut transaction = client.transaction(&args.map);
    for (key, revision) in &args.check {
        let key = key_bytes(key, map.as_ref())?;
        transaction = match revision {
            Some(revision) => transaction.check(key, *revision),
            None => transaction.check_absent(key),
        };
    }
    for (key, value) in &args.check_value {
        transaction = transaction.check_value(key_bytes(key, map.as_ref())?, value_of(value, map.as_ref())?);
    }
    for (key, value) in &args.put {
        transaction = transaction.put(key_bytes(key, map.as_ref())?, value_of(value, map.as_ref())?);
    }
    for key in &args.delete {
        transaction = transaction.delete(key_bytes(key, map.as_ref())?);
    }
    match transaction.commit().await? {
        Transacted::Written(written) if args.connection.json => {
            let fields = json!({ "map": args.map, "revision": written.revision });
            output::json(out, &output::with(fields, output::served(&written.served, true)))
        }
        Transacted::Written(written) => {
            let level = keystead_wire::ack_level_name(written.served.ack);
            output::line(out, &format!("revision {} ({level})", written.revision))
        }
        Transacted::Refused { key, present, .. } => {
            let key = stored::key_field(&key, map.as_ref());
            let is = present.map_or("is absent".to_owned(), |entry| format!("has revision {}", entry.revision));
            Err(Error::new(Code::ConditionFailed, format!("key \"{key}\" {is}")).at(format!("map {}", args.map)))
        }
    }
}

fn token_text(cursor: &Cursor) -> String {
    hex::encode(cursor.to_token())
}

pub(crate) async fn scan(args: &ScanArgs, security: &SecurityArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let client = &security.connect(&args.connection).await?;
    let pipe = Pipe::default();
    match args.snapshot {
        true => pipe.while_open(print_snapshot(client, args, &mut pipe.writer(out))).await,
        false => pipe.while_open(print_pages(client, args, &mut pipe.writer(out))).await,
    }
}

/// One object per line, so that a large map does not have to be buffered.
fn print_entry(
    (args, map): (&ScanArgs, Option<&MapDescriptor>),
    (key, entry): (&Bytes, &StoredValue),
    out: &mut (dyn Write + Send),
) -> Result<()> {
    if args.connection.json {
        return Object::new(json!({})).key(key, map).entry(entry).print(out);
    }
    let (key, value) = (stored::key_field(key, map), stored::value_field(&entry.value));
    output::print(out, format!("{key}\t{value}\n").as_bytes())
}

async fn print_snapshot(client: &Client, args: &ScanArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let map = descriptor(client, &args.map).await?;
    let mut entries = client.scan_snapshot(&[&args.map], &args.prefix).await?;
    while let Some((_, key, entry)) = entries.try_next().await? {
        print_entry((args, map.as_ref()), (&key, &entry), out)?;
    }
    Ok(())
}

async fn print_pages(client: &Client, args: &ScanArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let map = descriptor(client, &args.map).await?;
    let mut from = args.token.clone();
    loop {
        let limit = args.limit.unwrap_or(0);
        let page = client.scan_page(&args.map, &args.prefix, from, limit, ReadLevel::Linearizable).await?;
        let Page { entries, next, .. } = page;
        for (key, entry) in &entries {
            print_entry((args, map.as_ref()), (key, entry), out)?;
        }
        match next {
            Some(next) if args.limit.is_some() => {
                let token = token_text(&next);
                return match args.connection.json {
                    true => output::json(out, &json!({ "next_token": token })),
                    false => output::line(out, &format!("-- more: --token {token}")),
                };
            }
            Some(next) => from = Some(next),
            None => return Ok(()),
        }
    }
}

pub(crate) async fn size(args: &SizeArgs, security: &SecurityArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let client = &security.connect(&args.connection).await?;
    let size = client.size(&args.map).await?;
    if args.connection.json {
        return output::json(out, &json!({ "map": args.map, "entries": size.entries, "bytes": size.bytes }));
    }
    output::line(out, &format!("{} entries, {} bytes as stored", size.entries, size.bytes))
}

pub(crate) async fn clear(args: &ClearArgs, security: &SecurityArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let client = &security.connect(&args.connection).await?;
    let deleted = client.clear(&args.map).await?;
    if args.connection.json {
        return output::json(out, &json!({ "map": args.map, "deleted": deleted }));
    }
    output::line(out, &format!("{deleted} entries deleted"))
}

pub(crate) async fn drop(args: &DropArgs, security: &SecurityArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let client = &security.connect(&args.connection).await?;
    let (map, pending) = client.drop_map(&args.map).await?;
    if args.connection.json {
        return output::json(out, &json!({ "map": map.name, "id": map.id.0, "pending_partitions": pending }));
    }
    let note = match pending {
        0 => String::new(),
        some => format!("; {some} partitions could not be reached and will be cleared later"),
    };
    output::line(out, &format!("dropped{note}"))
}

pub(crate) async fn maps(args: &MapsArgs, security: &SecurityArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let client = &security.connect(&args.connection).await?;
    let mut sized = Vec::new();
    for map in client.maps().await? {
        match client.size(&map.name).await {
            Ok(size) => sized.push((map, size)),
            // Dropped concurrently.
            Err(error) if error.code == Code::NoSuchMap => {}
            Err(error) => return Err(error),
        }
    }
    if args.connection.json {
        let views = sized.iter().map(|(map, size)| MapView::of(map).with_size(size.entries, size.bytes));
        return output::json(out, &json!(views.collect::<Vec<_>>()));
    }
    let row = |(map, size): &(MapDescriptor, crate::client::Size)| {
        vec![
            map.name.clone(),
            map.key_codec.name().to_owned(),
            map.value_codec.name().to_owned(),
            map.schema.to_string(),
            size.entries.to_string(),
            size.bytes.to_string(),
            map.options.to_string(),
        ]
    };
    let rows: Vec<Vec<String>> = sized.iter().map(row).collect();
    let head = ["NAME", "KEYS", "VALUES", "SCHEMA", "ENTRIES", "BYTES", "OPTIONS"];
    output::table(out, &head, &["SCHEMA", "ENTRIES", "BYTES"], &rows)
}
