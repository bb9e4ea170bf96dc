//! `SUBSCRIBE`: turns a watch of a table's map into rows, and keeps the token that resumes behind them.
//!
//! The peers keep a map's recent changes in RAM. A subscription that has lost its place starts again from a snapshot.
//! For an append-only table it then skips what it has delivered, so its token also has each shard's next number.

use crate::store::{COMPACTED, INVALID_TOKEN, Page, Start, Watch, Watched};
use crate::writer::Work;
use crate::{Gate, Need, Target};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use bytes::Bytes;
use futures::TryStreamExt;
use keystead_sql_streaming::data::{Column, Row, SqlType, Value};
use keystead_sql_streaming::tables::managed;
use keystead_stream::{Error, ErrorKind, Result};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

const VERSION: u8 = 1;

/// Where a subscription is. As text it is [`VERSION`] and MessagePack, in URL-safe base64.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
struct Token {
    /// The hash of the table's name.
    table: u32,
    watch: Bytes,
    /// The number of the next row, by the shards' names.
    next: BTreeMap<Bytes, u64>,
}

impl Token {
    fn encode(&self) -> String {
        BASE64_URL_SAFE_NO_PAD.encode([vec![VERSION], rmp_serde::to_vec(self).unwrap_or_default()].concat())
    }

    fn decode(text: &str) -> Option<Token> {
        rmp_serde::from_slice(BASE64_URL_SAFE_NO_PAD.decode(text).ok()?.strip_prefix(&[VERSION])?).ok()
    }
}

/// The changes of one table or materialized view.
pub struct Subscription {
    gate: Arc<dyn Gate>,
    target: Arc<Target>,
    /// The table's columns at the start, and where the target has them.
    columns: Vec<Column>,
    positions: Vec<usize>,
    token: Token,
    /// Where the next watch starts.
    start: Start,
    watch: Option<Watch>,
    /// The shards' next numbers before the snapshot.
    ends: BTreeMap<Bytes, u64>,
    is_live: bool,
    /// Whether the subscriber must forget its rows before it gets others.
    must_reset: bool,
    shows_progress: bool,
}

impl Subscription {
    /// The columns of a table's subscription.
    pub fn columns(target: &Target) -> Vec<Column> {
        let text = |name| Column::new(name, SqlType::String);
        let own = target.table.physical().iter().map(|column| Column::new(&column.name, column.ty.clone()));
        [text("__op")].into_iter().chain(own).chain([text("__key"), text("__token")]).collect()
    }

    /// One that starts behind a token, or else with a snapshot or without. Nothing is read yet.
    pub fn new(
        gate: Arc<dyn Gate>,
        target: Arc<Target>,
        (token, has_snapshot): (Option<&str>, bool),
        shows_progress: bool,
    ) -> Result<Self> {
        let table = xxhash_rust::xxh3::xxh3_64(target.table.name.as_bytes()) as u32;
        let foreign = || {
            let error = Error::new(
                ErrorKind::Invalid,
                format!("this is no token of a subscription to `{}`", target.table.name),
            );
            error.with_remedy("pass a value of its column __token, or none").with_code(Some(INVALID_TOKEN))
        };
        let (start, token) =
            match token.map(|text| Token::decode(text).filter(|it| it.table == table).ok_or_else(foreign)) {
                Some(token) => token.map(|token| (Start::Token(token.watch.clone()), token))?,
                None => (if has_snapshot { Start::Snapshot } else { Start::Now }, Token { table, ..Token::default() }),
            };
        let columns = target.table.physical().to_vec();
        let (positions, watch, is_live, must_reset) = ((0..columns.len()).collect(), None, false, false);
        Ok(Subscription {
            gate,
            target,
            columns,
            positions,
            token,
            start,
            watch,
            ends: BTreeMap::new(),
            is_live,
            must_reset,
            shows_progress,
        })
    }

    /// Continues with the table's present definition, from a new snapshot if its rows are others. Returns whether it
    /// does that. Fails if the table lacks one of the columns.
    pub fn replace(&mut self, target: Arc<Target>, has_new_map: bool) -> Result<bool> {
        let position = |column: &Column| {
            target.position(&column.name).filter(|at| target.types[*at] == column.ty).ok_or_else(|| {
                let cause = format!("`{}` no longer has the column `{}` of this type", target.table.name, column.name);
                Error::new(ErrorKind::Invalid, cause).with_remedy("subscribe again")
            })
        };
        self.positions = self.columns.iter().map(position).collect::<Result<_>>()?;
        let form = |it: &Target| {
            let key = Vec::from_iter(it.table.primary_key.iter().map(|at| it.table.columns[*at].name.clone()));
            (it.map().to_owned(), key, it.format.formats(), it.shards)
        };
        let starts_again = has_new_map || form(&target) != form(&self.target);
        self.target = target;
        if starts_again {
            self.start_again(true);
        }
        Ok(starts_again)
    }

    fn start_again(&mut self, resets: bool) {
        (self.watch, self.start, self.is_live) = (None, Start::Snapshot, false);
        if resets {
            self.must_reset = true;
            self.token.next.clear();
        }
    }

    /// The next changes. They may be none, but come every few seconds.
    pub fn next_page(&mut self) -> Work<'_, Page> {
        Box::pin(async move {
            loop {
                match self.watched().await {
                    Err(error) if error.code() == Some(COMPACTED) => self.start_again(self.target.shards.is_none()),
                    Err(error) if error.code() == Some(INVALID_TOKEN) && self.start != Start::Snapshot => {
                        self.start_again(true)
                    }
                    page => return page,
                }
            }
        })
    }

    async fn next_numbers(gate: &dyn Gate, target: &Target) -> Result<BTreeMap<Bytes, u64>> {
        let (map, Some(shards)) = (target.map(), target.shards) else { return Ok(BTreeMap::new()) };
        gate.open(Need::Read(map))?.next_numbers(map, shards, managed::redis_stream(&target.table)).await
    }

    async fn watched(&mut self) -> Result<Page> {
        let (map, is_new) = (self.target.map(), self.watch.is_none());
        if is_new && self.start == Start::Snapshot {
            self.ends = Self::next_numbers(&*self.gate, &self.target).await?;
        }
        let watch = match &mut self.watch {
            Some(watch) => watch,
            none => none.insert(self.gate.open(Need::Read(map))?.watch(map, self.start.clone()).await?),
        };
        let ended = || Error::new(ErrorKind::Unavailable, "the peer is shutting down").with_remedy("resume on another");
        let page = watch.try_next().await?.ok_or_else(ended)?;
        // The role may have been taken away meanwhile.
        self.gate.open(Need::Read(map))?;
        if is_new && self.start == Start::Now {
            self.token.next = Self::next_numbers(&*self.gate, &self.target).await?;
        }
        Ok(page)
    }

    fn row(&self, op: &str, key: Option<&[u8]>, mut values: Row) -> Row {
        let own = self.positions.iter().map(|at| values.get_mut(*at).map(std::mem::take).unwrap_or_default());
        let key = key.map_or(Value::Null, |key| Value::Text(self.target.format.show_key(key)));
        [Value::Text(op.to_owned())].into_iter().chain(own).chain([key, Value::Null]).collect()
    }

    /// The rows of the latest page, of which the last has the token.
    pub fn rows_of(&mut self, Page { changes, token, is_live }: Page) -> Result<Vec<Row>> {
        let mark = |this: &Self, op| this.row(op, None, Row::new());
        let mut rows = Vec::from_iter(std::mem::take(&mut self.must_reset).then(|| mark(self, "reset")));
        for change in changes {
            let (op, entry) = match change {
                // As in a view, rows that leave an append-only table are no changes.
                Watched::Removed(_) if self.target.shards.is_some() => continue,
                Watched::Removed(key) => {
                    rows.push(self.row("delete", Some(&key), self.target.format.row_of_key(&key)?));
                    continue;
                }
                Watched::Put(entry, Some((shard, number))) if self.target.shards.is_some() => {
                    match self.token.next.get(&shard) {
                        Some(next) if number < *next => continue,
                        next => rows.extend(next.is_some_and(|next| number > *next).then(|| mark(self, "gap"))),
                    }
                    self.token.next.insert(shard, number + 1);
                    ("insert", entry)
                }
                Watched::Put(entry, _) => ("upsert", entry),
            };
            rows.push(self.row(op, Some(&entry.key), self.target.row_of(&entry)?));
        }
        if is_live && !std::mem::replace(&mut self.is_live, true) {
            // The snapshot had every earlier row that was still there.
            let mut has_gap = false;
            for (shard, end) in std::mem::take(&mut self.ends) {
                let next = self.token.next.entry(shard).or_insert(end);
                has_gap |= *next < end;
                *next = end.max(*next);
            }
            rows.extend(has_gap.then(|| mark(self, "gap")));
            rows.push(mark(self, "live"));
        } else if rows.is_empty() && self.shows_progress {
            rows.push(mark(self, "progress"));
        }
        self.token.watch = token;
        if let Some(last) = rows.last_mut().and_then(|row| row.last_mut()) {
            *last = Value::Text(self.token.encode());
        }
        Ok(rows)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_keeps_its_text() {
        let token = Token { table: 7, watch: "w".into(), next: [("{00ab}".into(), 300)].into() };
        assert_eq!(token.encode(), "AZMHxAF3gcQGezAwYWJ9zQEs");
        assert_eq!(Token::decode(&token.encode()), Some(token));
        assert_eq!(
            [Token::decode("ApMHxAF3gcQGezAwYWJ9zQEs"), Token::decode("AZMH"), Token::decode("'")],
            [None, None, None]
        );
    }
}
