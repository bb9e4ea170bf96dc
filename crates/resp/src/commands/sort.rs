//! `SORT`. As in Redis Cluster, patterns that name other keys are refused.

use super::prelude::*;
use super::{list, members, sorted_set};
use crate::numbers::parse_double;

pub(crate) fn sort(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let (mut descending, mut by_text, mut sorts, mut target) = (false, false, true, None);
    let (mut offset, mut limit, mut options) = (0, -1, Options(&args[2..]));
    while let Some(option) = options.keyword() {
        match option.as_str() {
            "asc" | "desc" => descending = option == "desc",
            "alpha" => by_text = true,
            "limit" if options.0.len() >= 2 => (offset, limit) = (int(options.value()?)?, int(options.value()?)?),
            "store" if is(&args[0], "sort") => target = Some(options.value()?),
            "by" if !options.value()?.contains(&b'*') => sorts = false,
            "by" => return Err(refuse("ERR BY option of SORT denied in Cluster mode.")),
            "get" if !options.0.is_empty() => return Err(refuse("ERR GET option of SORT denied in Cluster mode.")),
            _ => return Err(SYNTAX),
        }
    }
    let tree = cx.entry(&args[1])?.map_or_else(|| Ok(Tree::new(cx, Kind::List)), |entry| Tree::of(cx, &entry))?;
    let mut values: Vec<Bytes> = match tree.kind {
        Kind::List => list::values(&tree, 0..tree.count(), false)?,
        Kind::Set => members::all(&tree)?.into_iter().map(|item| item.0).collect(),
        Kind::SortedSet => sorted_set::range(&tree, 0..tree.length()?, false)?.into_iter().map(|each| each.0).collect(),
        _ => return Err(WRONG_TYPE),
    };
    if !sorts && tree.kind == Kind::Set && target.is_some() {
        // A set has no order of its own, and what is stored should not depend on chance.
        (sorts, by_text) = (true, true);
    }
    descending &= sorts || tree.kind != Kind::Set;
    if sorts {
        let number = |value: &Bytes| {
            if by_text || value.is_empty() { Some(0.0) } else { parse_double(value.trim_ascii_start()) }
        };
        let scored: Option<Vec<_>> = values.into_iter().map(|value| Some((number(&value)? + 0.0, value))).collect();
        let mut scored = scored.ok_or(fail("ERR One or more scores can't be converted into double"))?;
        scored.sort_by(|a, b| a.0.total_cmp(&b.0).then_with(|| a.1.cmp(&b.1)));
        values = scored.into_iter().map(|each| each.1).collect();
    }
    if descending {
        values.reverse();
    }
    let values = values.into_iter().skip(offset.max(0) as usize).take(usize::try_from(limit).unwrap_or(usize::MAX));
    let Some(target) = target else { return Ok(Reply::bulks(values)) };
    let mut stored = Tree::new(cx, Kind::List);
    for value in values {
        stored.insert_at(stored.count(), &value)?;
    }
    let length = stored.count();
    stored.replace(target)?;
    Ok(length.into())
}
