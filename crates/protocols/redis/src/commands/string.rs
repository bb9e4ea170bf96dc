//! Strings and counters.

use super::fields::key_expiry;
use super::letter;
use super::prelude::*;
use crate::context::check_length;
use crate::numbers::add_decimals;

fn value(cx: &Context, key: &[u8]) -> Result<Option<Bytes>> {
    Ok(cx.string(key)?.map(|entry| entry.data))
}

pub(crate) fn get(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    Ok(value(cx, &args[1])?.into())
}

/// The time that `EX`, `PX`, `EXAT` or `PXAT` and their argument stand for.
fn expiry(cx: &Context, command: &[u8], unit: &str, amount: &[u8]) -> Result<u64> {
    let scale = if unit.starts_with('e') { 1000 } else { 1 };
    let base = if unit.ends_with("at") { 0 } else { cx.now_ms as i64 };
    let at = Some(int(amount)?).filter(|amount| *amount > 0).and_then(|n| n.checked_mul(scale)?.checked_add(base));
    at.map(|at| at as u64).ok_or_else(|| format!("ERR invalid expire time in '{}' command", word(command)).into())
}

/// The options of `SET` and `GETEX`.
#[derive(Default)]
struct SetOptions<'a> {
    must_exist: Option<bool>,
    get: bool,
    /// The keyword that decides the expiry, and its argument.
    expiry: Option<(String, Option<&'a Bytes>)>,
}

impl<'a> SetOptions<'a> {
    fn parse(args: &'a [Bytes], is_set: bool) -> Result<Self> {
        let (mut parsed, mut options) = (SetOptions::default(), Options(args));
        while let Some(option) = options.keyword() {
            let is_free = parsed.expiry.as_ref().is_none_or(|(earlier, _)| *earlier == option);
            match option.as_str() {
                "nx" if is_set && parsed.must_exist != Some(true) => parsed.must_exist = Some(false),
                "xx" if is_set && parsed.must_exist != Some(false) => parsed.must_exist = Some(true),
                "get" if is_set => parsed.get = true,
                "keepttl" if is_set && is_free => parsed.expiry = Some((option, None)),
                "persist" if !is_set && is_free => parsed.expiry = Some((option, None)),
                "ex" | "px" | "exat" | "pxat" if is_free => parsed.expiry = Some((option, Some(options.value()?))),
                _ => return Err(SYNTAX),
            }
        }
        Ok(parsed)
    }

    fn expires_ms(&self, cx: &Context, command: &[u8]) -> Result<Option<u64>> {
        let Some((unit, Some(amount))) = &self.expiry else { return Ok(None) };
        expiry(cx, command, unit, amount).map(Some)
    }
}

pub(crate) fn set(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let options = SetOptions::parse(&args[3..], true)?;
    let expires_ms = options.expires_ms(cx, &args[0])?;
    let keeps_expiry = options.expiry.is_some() && expires_ms.is_none();
    let old = match options.get {
        true => cx.string(&args[1])?,
        false if keeps_expiry || options.must_exist.is_some() => cx.entry(&args[1])?,
        false => None,
    };
    let applies = options.must_exist.is_none_or(|must_exist| must_exist == old.is_some());
    if applies {
        let kept = old.as_ref().filter(|_| keeps_expiry).map(|old| key_expiry(cx, old)).transpose()?;
        cx.put_string(&args[1], args[2].clone(), expires_ms.or(kept).unwrap_or(0));
    }
    Ok(match options.get {
        true => old.map(|old| old.data).into(),
        false if applies => OK,
        false => Reply::Nil,
    })
}

pub(crate) fn setex(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let unit = if letter(args, 0) == b'p' { "px" } else { "ex" };
    cx.put_string(&args[1], args[3].clone(), expiry(cx, &args[0], unit, &args[2])?);
    Ok(OK)
}

pub(crate) fn getset(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let old = value(cx, &args[1])?;
    cx.put_string(&args[1], args[2].clone(), 0);
    Ok(old.into())
}

pub(crate) fn getdel(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let old = value(cx, &args[1])?;
    cx.delete(&args[1])?;
    Ok(old.into())
}

pub(crate) fn getex(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let options = SetOptions::parse(&args[2..], false)?;
    let Some(entry) = cx.string(&args[1])? else { return Ok(Reply::Nil) };
    let expires_ms = options.expires_ms(cx, &args[0])?.unwrap_or(0);
    if options.expiry.is_some() && expires_ms != entry.expires_ms {
        cx.put_string(&args[1], entry.data.clone(), expires_ms);
    }
    Ok(Reply::Bulk(entry.data))
}

pub(crate) fn mget(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let read = |key: &Bytes| Ok(cx.entry(key)?.filter(|entry| !entry.is_collection).map(|entry| entry.data).into());
    args[1..].iter().map(read).collect::<Result<_>>().map(Reply::Array)
}

pub(crate) fn mset(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    if args.len().is_multiple_of(2) {
        return Err(wrong_arity("mset"));
    }
    cx.charge(64 * args.len())?;
    args[1..].as_chunks::<2>().0.iter().for_each(|pair| cx.put_string(&pair[0], pair[1].clone(), 0));
    Ok(OK)
}

pub(crate) fn msetnx(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    if args.len().is_multiple_of(2) {
        return Err(wrong_arity("msetnx"));
    }
    for key in args[1..].iter().step_by(2) {
        if cx.entry(key)?.is_some() {
            return Ok(Reply::Int(0));
        }
    }
    mset(cx, args).map(|_| Reply::Int(1))
}

pub(crate) fn append(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let old = cx.string(&args[1])?.unwrap_or_default();
    let length = old.data.len() + args[2].len();
    check_length(length as u64)?;
    cx.put_string(&args[1], [&old.data[..], &args[2]].concat(), old.expires_ms);
    Ok(length.into())
}

pub(crate) fn strlen(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    Ok(value(cx, &args[1])?.unwrap_or_default().len().into())
}

/// Like [`index_range`], but an end before the string's start means its first position.
pub(super) fn clamped_range(start: i64, end: i64, len: u64) -> std::ops::Range<u64> {
    index_range(start, if end < 0 { (end + len as i64).max(0) } else { end }, len)
}

pub(crate) fn getrange(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let (start, end) = (int(&args[2])?, int(&args[3])?);
    let data = value(cx, &args[1])?.unwrap_or_default();
    let range = if start < 0 && start > end { 0..0 } else { clamped_range(start, end, data.len() as u64) };
    Ok(Reply::Bulk(data.slice(range.start as usize..range.end as usize)))
}

pub(crate) fn setrange(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let offset = u64::try_from(int(&args[2])?).map_err(|_| fail("ERR offset is out of range"))?;
    let old = cx.string(&args[1])?.unwrap_or_default();
    if args[3].is_empty() {
        return Ok(old.data.len().into());
    }
    check_length(offset + args[3].len() as u64)?;
    let (mut data, end) = (old.data.to_vec(), offset as usize + args[3].len());
    let length = data.len().max(end);
    cx.charge(length - data.len())?;
    data.resize(length, 0);
    data[offset as usize..end].copy_from_slice(&args[3]);
    cx.put_string(&args[1], data, old.expires_ms);
    Ok(length.into())
}

pub(super) const OVERFLOW: Fail = fail("ERR increment or decrement would overflow");
pub(super) const NOT_FINITE: Fail = fail("ERR increment would produce NaN or Infinity");

pub(crate) fn incr(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let mut delta = args.get(2).map_or(Ok(1), |delta| int(delta))?;
    if letter(args, 0) == b'd' {
        delta = delta.checked_neg().ok_or(fail("ERR decrement would overflow"))?;
    }
    let old = cx.string(&args[1])?;
    let sum = old.as_ref().map_or(Ok(0), |old| int(&old.data))?.checked_add(delta).ok_or(OVERFLOW)?;
    cx.put_string(&args[1], sum.to_string(), old.map_or(0, |old| old.expires_ms));
    Ok(Reply::Int(sum))
}

pub(crate) fn incrbyfloat(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let old = cx.string(&args[1])?;
    let before = old.as_ref().map_or(Ok(0.0), |old| float(&old.data))?;
    let sum = Bytes::from(add_decimals(before, float(&args[2])?).ok_or(NOT_FINITE)?);
    cx.put_string(&args[1], sum.clone(), old.map_or(0, |old| old.expires_ms));
    Ok(Reply::Bulk(sum))
}

pub(crate) fn lcs(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    const MAX_CELLS: usize = 16 << 20;
    let read = |key: &Bytes| {
        let entry = cx.entry(key)?.unwrap_or_default();
        ensure(!entry.is_collection, fail("ERR The specified keys must contain string values")).map(|()| entry.data)
    };
    let (a, b) = (read(&args[1])?, read(&args[2])?);
    let (mut only_length, mut indexes, mut with_lengths, mut shortest) = (false, false, false, 0);
    let mut options = Options(&args[3..]);
    while let Some(option) = options.keyword() {
        match option.as_str() {
            "len" => only_length = true,
            "idx" => indexes = true,
            "withmatchlen" => with_lengths = true,
            "minmatchlen" => shortest = int(options.value()?)?.max(0) as usize,
            _ => return Err(SYNTAX),
        }
    }
    ensure(!(only_length && indexes), fail("ERR If you want both the length and indexes, please just use IDX."))?;
    let (width, cells) = (b.len() + 1, (a.len() + 1).saturating_mul(b.len() + 1));
    ensure(cells <= MAX_CELLS, refuse("ERR the product of the strings' lengths exceeds the limit of 16,777,216"))?;
    cx.charge(cells)?;
    // The shorter string has at most 4,096 bytes.
    let mut table = vec![0_u16; cells];
    for (i, j) in (0..a.len()).flat_map(|i| (0..b.len()).map(move |j| (i, j))) {
        let at = (i + 1) * width + j + 1;
        table[at] = if a[i] == b[j] { table[at - width - 1] + 1 } else { table[at - width].max(table[at - 1]) };
    }
    // Each run has its start in both strings and its length, from the end backwards.
    let (mut i, mut j, mut runs) = (a.len(), b.len(), Vec::<(usize, usize, usize)>::new());
    while i > 0 && j > 0 {
        if a[i - 1] == b[j - 1] {
            let length = runs.pop_if(|run| (run.0, run.1) == (i, j)).map_or(0, |run| run.2);
            (i, j) = (i - 1, j - 1);
            runs.push((i, j, length + 1));
        } else if table[(i - 1) * width + j] > table[i * width + j - 1] {
            i -= 1;
        } else {
            j -= 1;
        }
    }
    let length = Reply::from(table[cells - 1]);
    if only_length {
        return Ok(length);
    }
    if !indexes {
        return Ok(Reply::bulk(
            runs.iter().rev().flat_map(|run| &a[run.0..run.0 + run.2]).copied().collect::<Vec<_>>(),
        ));
    }
    let matches = runs.into_iter().filter(|run| run.2 >= shortest).map(|(i, j, length)| {
        let span = |start: usize| Reply::Array(vec![start.into(), (start + length - 1).into()]);
        Reply::Array([span(i), span(j)].into_iter().chain(with_lengths.then(|| length.into())).collect())
    });
    Ok(Reply::fields([("matches", Reply::Array(matches.collect())), ("len", length)]))
}
