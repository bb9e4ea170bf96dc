//! `watch`: streams a map's changes.

use super::entries;
use crate::cli::args::WatchArgs;
use crate::cli::render::output;
use crate::cli::render::pipe::Pipe;
use crate::cli::render::stored;
use crate::cli::render::stored::Object;
use crate::cli::security::SecurityArgs;
use crate::client::Client;
use crate::error::Result;
use crate::types::{MapDescriptor, WatchEvent, WatchKind, WatchToken};
use serde_json::json;
use std::io::Write;

pub(crate) async fn watch(args: &WatchArgs, security: &SecurityArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let client = &security.connect(&args.connection).await?;
    let pipe = Pipe::default();
    pipe.while_open(follow(client, args, &mut pipe.writer(out))).await
}

async fn follow(client: &Client, args: &WatchArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let map = entries::descriptor(client, &args.map).await?;
    let mut builder = client.watch(&args.map);
    if let Some(key) = &args.key {
        builder = builder.key(entries::key_bytes(key, map.as_ref())?);
    }
    if let Some(prefix) = &args.prefix {
        builder = builder.prefix(prefix);
    }
    if let Some(affinity) = &args.affinity {
        builder = builder.affinity(affinity.clone());
    }
    if let Some(token) = &args.from {
        builder = builder.from(WatchToken::from_text(token)?);
    }
    if args.snapshot {
        builder = builder.snapshot();
    }
    let mut watch = builder.bind_tokens().start();
    let mut seen = 0;
    loop {
        let message = watch.next().await?;
        seen += message.events.len() as u64;
        for event in &message.events {
            print(event, map.as_ref(), args, out)?;
        }
        if args.tokens {
            let text = message.token.to_text();
            match args.connection.json {
                true => output::json(out, &json!({ "event": "token", "token": text, "live": message.live }))?,
                false => output::line(out, &format!("token {text}"))?,
            }
        }
        if args.count.is_some_and(|count| seen >= count) {
            return Ok(());
        }
    }
}

fn print(
    event: &WatchEvent,
    map: Option<&MapDescriptor>,
    args: &WatchArgs,
    out: &mut (dyn Write + Send),
) -> Result<()> {
    let (what, value, cause) = match &event.kind {
        WatchKind::Entry(value) => ("entry", Some(value), None),
        WatchKind::Put(value) => ("put", Some(value), None),
        WatchKind::Removed(cause) => ("removed", None, Some(cause.name())),
        WatchKind::Reset => ("reset", None, None),
    };
    if args.connection.json {
        let mut fields = json!({
            "event": what,
            "map": args.map,
            "partition": event.partition.0,
            "revision": event.revision,
            "time_ms": event.time_ms,
        });
        if let Some(cause) = cause {
            fields["cause"] = cause.into();
        }
        let object = Object::new(fields).key(&event.key, map);
        return match value {
            Some(value) => object.value(value).print(out),
            None => object.print(out),
        };
    }
    // A space separates the key from the value.
    let key = stored::key_field(&event.key, map).replace(' ', r"\x20");
    match value.map(stored::value_field).or_else(|| cause.map(|cause| format!("({cause})"))) {
        Some(rest) => output::line(out, &format!("{what} {key} {rest}")),
        None => output::line(out, format!("{what} {key}").trim_end()),
    }
}
