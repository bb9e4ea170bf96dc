//! `SORT`. Patterns that name other keys need rows that span slots.

use super::fields::Fields;
use super::prelude::*;
use super::{list, members, sorted_set};
use crate::limits::{MAX_KEY_BYTES, MAX_UNIT_BYTES};
use crate::numbers::parse_double;

#[derive(Default)]
struct Sort<'a> {
    descending: bool,
    by_text: bool,
    /// `BY` has a pattern without a `*`.
    keeps_order: bool,
    by: Option<&'a Bytes>,
    gets: Vec<&'a Bytes>,
    /// The offset and the count.
    limit: Option<(i64, i64)>,
    target: Option<&'a Bytes>,
}

impl<'a> Sort<'a> {
    fn parse(args: &'a [Bytes]) -> Result<Self> {
        let (mut sort, mut options) = (Sort::default(), Options(&args[2..]));
        while let Some(option) = options.keyword() {
            match option.as_str() {
                "asc" | "desc" => sort.descending = option == "desc",
                "alpha" => sort.by_text = true,
                "limit" if options.0.len() >= 2 => sort.limit = Some((int(options.value()?)?, int(options.value()?)?)),
                "store" if is(&args[0], "sort") => sort.target = Some(options.value()?),
                "by" => {
                    sort.by = Some(options.value()?).filter(|pattern| pattern.contains(&b'*'));
                    sort.keeps_order |= sort.by.is_none();
                }
                "get" => sort.gets.push(options.value()?),
                _ => return Err(SYNTAX),
            }
        }
        Ok(sort)
    }

    /// Equal weights are ordered by their elements.
    fn order(&self, cx: &Context, values: Vec<Bytes>) -> Result<Vec<Bytes>> {
        let weigh = |value: Bytes| {
            let weight = self.by.map_or_else(|| Ok(Some(value.clone())), |pattern| look_up(cx, pattern, &value))?;
            if self.by_text {
                return Ok((0.0, weight, value));
            }
            let number =
                weight.filter(|text| !text.is_empty()).map_or(Some(0.0), |text| parse_double(text.trim_ascii_start()));
            Ok((number.ok_or(fail("ERR One or more scores can't be converted into double"))? + 0.0, None, value))
        };
        let mut weighed = values.into_iter().map(weigh).collect::<Result<Vec<_>>>()?;
        weighed.sort_by(|a, b| a.0.total_cmp(&b.0).then_with(|| (&a.1, &a.2).cmp(&(&b.1, &b.2))));
        Ok(weighed.into_iter().map(|each| each.2).collect())
    }
}

/// The string or the field that a pattern such as `user:*->age` names for an element.
fn look_up(cx: &Context, pattern: &[u8], element: &Bytes) -> Result<Option<Bytes>> {
    cx.charge(64 + pattern.len() + element.len())?;
    let Some(star) = memchr::memchr(b'*', pattern) else { return Ok((pattern == b"#").then(|| element.clone())) };
    ensure(cx.spans_slots(), refuse("ERR BY and GET options of SORT denied in Cluster mode."))?;
    let rest = &pattern[star + 1..];
    let arrow = memchr::memmem::find(rest, b"->").filter(|at| at + 2 < rest.len());
    let key = Bytes::from([&pattern[..star], element, &rest[..arrow.unwrap_or(rest.len())]].concat());
    let found = match arrow {
        _ if key.len() > MAX_KEY_BYTES => Ok(None),
        Some(arrow) => Fields::open(cx, &key).and_then(|hash| hash.get(&members::key_of(&rest[arrow + 2..]))),
        None => cx.string(&key).map(|entry| entry.map(|entry| entry.data)),
    };
    if found == Err(WRONG_TYPE) { Ok(None) } else { found }
}

pub(crate) fn sort(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let mut sort = Sort::parse(args)?;
    let tree = cx.entry(&args[1])?.map_or_else(|| Ok(Tree::new(cx, Kind::List)), |entry| Tree::of(cx, &entry))?;
    let mut values: Vec<Bytes> = match tree.kind {
        Kind::List => list::values(&tree, 0..tree.count(), false)?,
        Kind::Set => members::all(&tree)?.into_iter().map(|item| item.0).collect(),
        Kind::SortedSet => sorted_set::range(&tree, 0..tree.length()?, false)?.into_iter().map(|each| each.0).collect(),
        _ => return Err(WRONG_TYPE),
    };
    if sort.keeps_order && tree.kind == Kind::Set && sort.target.is_some() {
        // A set has no order of its own, and what is stored should not depend on chance.
        (sort.keeps_order, sort.by_text, sort.by) = (false, true, None);
    }
    if !sort.keeps_order {
        values = sort.order(cx, values)?;
    }
    if sort.descending && !(sort.keeps_order && tree.kind == Kind::Set) {
        values.reverse();
    }
    let ((offset, count), mut found, mut bytes) = (sort.limit.unwrap_or((0, -1)), Vec::new(), 0);
    for value in values.into_iter().skip(offset.max(0) as usize).take(usize::try_from(count).unwrap_or(usize::MAX)) {
        for pattern in &sort.gets {
            let value = look_up(cx, pattern, &value)?;
            bytes += 4 + value.as_ref().map_or(0, Bytes::len);
            ensure(bytes <= MAX_UNIT_BYTES, REPLY_TOO_LARGE)?;
            found.push(value);
        }
        found.extend(sort.gets.is_empty().then_some(Some(value)));
    }
    let Some(target) = sort.target else { return Ok(Reply::Array(found.into_iter().map(Reply::from).collect())) };
    let mut stored = Tree::new(cx, Kind::List);
    for value in found {
        stored.insert_at(stored.count(), &value.unwrap_or_default())?;
    }
    let length = stored.count();
    stored.replace(target)?;
    Ok(length.into())
}
