//! `incr --ttl`: a counter gets its time to live when it is created, and keeps its expiry afterwards.

use super::args::IncrArgs;
use super::commands::entries::{key_bytes, value_of};
use crate::client::Client;
use crate::error::{Error, Result};
use crate::types::{Condition, MapDescriptor, Op, Reply, ReplyBody, ValueCodec, check_ttl, whole_ms};

/// Adds to the counter. The reply is that of an increment.
pub(super) async fn increment(client: &Client, args: &IncrArgs, map: Option<&MapDescriptor>) -> Result<Reply> {
    let (name, key) = (args.map.clone(), key_bytes(&args.key, map)?);
    let send = |op: Op| client.write_with(op, Some(ValueCodec::Utf8), args.affinity.options());
    let add = Op::Increment { map: name.clone(), key: key.clone(), delta: args.delta };
    // The peer refuses an increment in any other map, but would accept the put below.
    let holds_numbers =
        map.is_none_or(|map| matches!(map.value_codec, ValueCodec::Utf8 | ValueCodec::I64) || map.takes_any_codec());
    let ttl_ms = args.ttl.map(whole_ms).filter(|_| holds_numbers);
    let Some(ttl) = ttl_ms else { return send(add).await };
    check_ttl(ttl)?;

    let (value, condition) = (value_of(&args.delta.to_string(), map)?, Condition::Absent);
    let mut reply =
        send(Op::Put { map: name.clone(), key: key.clone(), value, condition, previous: false, ttl_ms }).await?;
    let expires_ms = match &reply.body {
        ReplyBody::Written { revision, .. } => {
            reply.body = ReplyBody::Number { value: args.delta, revision: *revision };
            return Ok(reply);
        }
        ReplyBody::ConditionFailed(Some(present)) => present.expires_ms,
        _ => return Err(Error::internal("a reply of another kind")),
    };
    let reply = send(add).await?;
    // If the counter expired between the two writes, the increment has created one without our time to live.
    if matches!(reply.body, ReplyBody::Number { value, .. } if value == args.delta) {
        let repair = async {
            let now = client.execute(Op::Get { map: name.clone(), key: key.clone() }, args.affinity.options()).await?;
            if matches!(now.body, ReplyBody::Entry(Some(entry)) if entry.expires_ms != expires_ms) {
                send(Op::Touch { map: name, key, ttl_ms }).await?;
            }
            Ok(())
        };
        repair.await.map_err(|mut error: Error| {
            error.what = format!("the counter was incremented, but may lack its time to live: {}", error.what);
            error.remedy("set it with `keystead touch --ttl`")
        })?;
    }
    Ok(reply)
}
