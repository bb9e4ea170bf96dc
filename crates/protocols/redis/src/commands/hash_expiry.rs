//! `HEXPIRE` and its kin, as in Redis 7.4.

use super::fields::Fields;
use super::members::key_of;
use super::prelude::*;

/// Redis keeps an expiry in 48 bits.
const LATEST_MS: u64 = (1 << 48) - 1;

/// The fields after `FIELDS` and their number.
fn listed(args: &[Bytes], not_positive: Fail) -> Result<&[Bytes]> {
    let mut options = Options(args);
    ensure(options.take("fields"), fail("ERR Mandatory argument FIELDS is missing or not at the right position"))?;
    let count = at_least(options.value()?, 1, not_positive)?;
    ensure(count == options.0.len() as u64, fail("ERR The `numfields` parameter must match the number of arguments"))?;
    Ok(options.0)
}

/// Replies -2 for each missing field, and for the others what `each` makes of the field and its expiry.
fn for_fields(
    mut hash: Fields,
    key: &Bytes,
    names: &[Bytes],
    mut each: impl FnMut(&mut Fields, &[u8], u64) -> Result<i64>,
) -> Result<Reply> {
    let mut replies = Vec::new();
    for field in names.iter().map(|name| key_of(name)) {
        let expiry = hash.get(&field)?.map(|_| hash.expiry(&field)).transpose()?;
        replies.push(Reply::Int(expiry.map_or(Ok(-2), |expiry| each(&mut hash, &field, expiry))?));
    }
    hash.save(key).map(|()| Reply::Array(replies))
}

/// The milliseconds of a command's unit, and the time from which it counts.
fn scale_and_base(cx: &Context, name: &str) -> (u64, u64) {
    cx.note_time_read();
    let is_absolute = name.ends_with("at") || name.ends_with("time");
    (if name.starts_with("hp") { 1 } else { 1000 }, if is_absolute { 0 } else { cx.now_ms })
}

pub(crate) fn hexpire(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let (name, hash) = (word(&args[0]), Fields::open(cx, &args[1])?);
    let (scale, base) = scale_and_base(cx, &name);
    let time = u64::try_from(int(&args[2])?).map_err(|_| fail("ERR invalid expire time, must be >= 0"))?;
    let at = Some(time.saturating_mul(scale).saturating_add(base)).filter(|at| *at <= LATEST_MS);
    let at = at.ok_or_else(|| format!("ERR invalid expire time in '{name}' command"))?;
    let condition = ["nx", "xx", "gt", "lt"].into_iter().find(|known| is(&args[3], known));
    let names = &args[3 + usize::from(condition.is_some())..];
    let names = listed(names, fail("ERR Parameter `numFields` should be greater than 0"))?;
    for_fields(hash, &args[1], names, |hash, field, old| match (condition, old) {
        (Some("xx" | "gt"), 0) | (Some("nx"), 1..) => Ok(0),
        (Some("gt"), _) if at <= old => Ok(0),
        (Some("lt"), 1..) if at >= old => Ok(0),
        _ if at <= cx.now_ms => hash.remove(field).map(|_| 2),
        _ => hash.set_expiry(field, at).map(|()| 1),
    })
}

/// `HTTL`, `HEXPIRETIME` and their forms in milliseconds.
pub(crate) fn httl(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let (hash, (scale, base)) = (Fields::open(cx, &args[1])?, scale_and_base(cx, &word(&args[0])));
    let names = listed(&args[2..], fail("ERR Number of fields must be a positive integer"))?;
    for_fields(hash, &args[1], names, |_, _, at| Ok(if at == 0 { -1 } else { (at - base).div_ceil(scale) as i64 }))
}

pub(crate) fn hpersist(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let hash = Fields::open(cx, &args[1])?;
    let names = listed(&args[2..], fail("ERR Number of fields must be a positive integer"))?;
    for_fields(hash, &args[1], names, |hash, field, at| {
        hash.set_expiry(field, 0).map(|()| if at == 0 { -1 } else { 1 })
    })
}
