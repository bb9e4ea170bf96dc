//! `import --from-redis`. A thread reads the server, and its commands are replayed on the grid through the client's
//! session, so none is applied twice. The peers need no Redis listener.

use super::progress;
use crate::cli::args::Connection;
use crate::cli::commands::entries;
use crate::cli::render::output;
use crate::cli::security::SecurityArgs;
use crate::client::{CallOptions, Client};
use crate::clock::{SystemThreads, ThreadKind, Threads};
use crate::error::{Code, Error, Result};
use crate::types::{Op, ReplyBody, redis};
use bytes::Bytes;
use keystead_node::redis::decode_answers;
use keystead_resp::client::Url;
use keystead_resp::export::{Step, export};
use keystead_resp::unit::{Unit, VERSION, Work};
use serde_json::json;
use std::collections::BTreeMap;
use std::io::Write;
use tokio::sync::{mpsc, oneshot};

/// The most commands that are read ahead, and that are in flight.
const WINDOW: usize = 512;
/// A batch is closed at this size, so that it stays below the limit of a payload.
const BATCH_BYTES: usize = 128 << 10;

pub(super) async fn import(
    url: &str,
    connection: &Connection,
    security: &SecurityArgs,
    out: &mut (dyn Write + Send),
) -> Result<()> {
    let url = Url::parse(url).map_err(|why| {
        Error::new(Code::InvalidConfig, why)
            .at("option --from-redis")
            .remedy("use redis://[user:password@]host:port[/db]")
    })?;
    let client = security.connect(connection).await?;
    if entries::descriptor(&client, redis::MAP).await?.is_none() {
        client.create_map_as(&redis::map_spec()).await?;
    }
    let ((steps, mut received), (finish, finished)) = (mpsc::channel(WINDOW), oneshot::channel());
    let address = url.address.clone();
    let read = move || drop(finish.send(export(&url, &mut |step| steps.blocking_send(step).is_ok())));
    SystemThreads.run(ThreadKind::Backend, Box::new(read));

    let (bar, mut imported, mut skipped, mut window) = (progress(None), 0_u64, Vec::new(), Vec::new());
    while received.recv_many(&mut window, WINDOW).await > 0 {
        let mut by_key = BTreeMap::<Bytes, Vec<Vec<Bytes>>>::new();
        for step in window.drain(..) {
            match step {
                Step::Command(key, args) => by_key.entry(key).or_default().push(args),
                Step::Copied => imported += 1,
                Step::Skipped(key, kind) => skipped.push(format!("\"{}\" ({kind})", key.escape_ascii())),
            }
        }
        futures::future::try_join_all(by_key.into_iter().map(|(key, commands)| replay(&client, key, commands))).await?;
        bar.set_position(imported);
    }
    bar.finish_and_clear();
    finished.await.map_err(|_| Error::internal("the thread that reads Redis has stopped"))?.map_err(|error| {
        let what = format!("cannot read Redis: {}; {imported} keys are imported", error.to_string().escape_debug());
        Error::new(Code::InvalidConfig, what).at(address).remedy("check the URL and the server, and import again")
    })?;
    if connection.json {
        return output::json(out, &json!({ "map": redis::MAP, "imported": imported, "skipped": skipped }));
    }
    skipped.iter().try_for_each(|key| output::line(out, &format!("skipped {key}: the type is not supported")))?;
    output::line(out, &format!("{imported} keys imported"))
}

/// Runs the commands of one key, in order.
async fn replay(client: &Client, key: Bytes, commands: Vec<Vec<Bytes>>) -> Result<()> {
    let (slot, location) = (Some(keystead_resp::slot_of(&key)), format!("key \"{}\"", key.escape_ascii()));
    let mut rest = &commands[..];
    while !rest.is_empty() {
        let mut batch = vec![VERSION];
        for args in rest {
            if batch.len() > 1 && batch.len() + args.iter().map(Bytes::len).sum::<usize>() > BATCH_BYTES {
                break;
            }
            Unit::new(slot, true, Work::Command(args.clone())).encode(&mut batch);
        }
        let op = Op::Redis(redis::RedisBatch::for_key(key.clone(), batch.into()));
        let reply = client.execute(op, CallOptions::default()).await.map_err(|error| error.at(&location))?;
        let ReplyBody::Redis(answers) = reply.body else { return Err(Error::internal("unexpected reply type")) };
        let answers = decode_answers(&answers)?;
        if let Some(text) = answers.iter().find_map(|answer| answer.reply.strip_prefix(b"-")) {
            let what = format!("the key is only partly imported: {}", text.trim_ascii().escape_ascii());
            return Err(Error::new(Code::InvalidRequest, what)
                .at(location)
                .remedy("remove the cause, and import again"));
        }
        rest = rest.get(answers.len()..).unwrap_or_default();
    }
    Ok(())
}
