//! Divides a table into ranges of keys, which are copied side by side.

use super::catalog::Definition;
use super::session::Session;
use keystead_stream::Result;

/// After a chunk of integers that is at least half full, this many ends are computed. Asking for an end costs the
/// server a second pass over the chunk's keys.
const COMPUTED_ENDS: u32 = 15;

pub(super) struct Chunks<'a> {
    session: &'a Session,
    table: &'a str,
    definition: &'a Definition,
    most_rows: u64,
    /// The end of the last chunk.
    after: Option<Vec<String>>,
    /// How many further ends may be computed, and the table's greatest key.
    dense: (u32, i64),
}

impl<'a> Chunks<'a> {
    /// Those after a key, or all. The session must keep one snapshot.
    pub(super) fn new(
        session: &'a Session,
        (table, definition): (&'a str, &'a Definition),
        most_rows: u64,
        after: Option<Vec<String>>,
    ) -> Self {
        Chunks { session, table, definition, most_rows, after, dense: (0, 0) }
    }

    /// The query for the next chunk, and whether that is the last.
    pub(super) async fn next(&mut self) -> Result<(String, bool)> {
        let (definition, key) = (self.definition, self.definition.key_names());
        let columns = definition.names(0..definition.attributes.len());
        let rest = format!("FROM {} WHERE {}", self.table, self.bound(">"));
        if key.is_empty() {
            return Ok((format!("SELECT {columns} {rest}"), true));
        }
        self.after = match self.computed_end() {
            Some(end) => Some(vec![end.to_string()]),
            None => self.asked_end(&key, &rest).await?,
        };
        Ok((format!("SELECT {columns} {rest} AND {} ORDER BY {key}", self.bound("<=")), self.after.is_none()))
    }

    fn bound(&self, operator: &str) -> String {
        let compare =
            |key| format!("({}) {operator} ({})", self.definition.key_names(), self.definition.key_literals(key));
        self.after.as_deref().map_or_else(|| "true".to_owned(), compare)
    }

    fn integer(&self, key: Option<&[String]>) -> Option<i64> {
        let [text] = key? else { return None };
        text.parse().ok().filter(|_| self.definition.has_integer_key())
    }

    /// It is below a key that exists, and so fits the key's type.
    fn computed_end(&mut self) -> Option<i64> {
        self.dense.0 = self.dense.0.checked_sub(1)?;
        self.integer(self.after.as_deref())?.checked_add_unsigned(self.most_rows).filter(|end| *end < self.dense.1)
    }

    async fn asked_end(&mut self, key: &str, rest: &str) -> Result<Option<Vec<String>>> {
        let query = format!("SELECT {key} {rest} ORDER BY {key} OFFSET {} LIMIT 1", self.most_rows - 1);
        let end = self.session.fetch(&query).await?.pop();
        let end = end.map(|row| Vec::from_iter((0..self.definition.key.len()).map(|at| row.text(at).to_owned())));
        let span = self.integer(self.after.as_deref()).zip(self.integer(end.as_deref()));
        if span.is_some_and(|(after, end)| end.abs_diff(after) <= 2 * self.most_rows) {
            for row in self.session.fetch(&format!("SELECT max({key}) FROM {}", self.table)).await? {
                self.dense = (COMPUTED_ENDS, row.number(0)?);
            }
        }
        Ok(end)
    }
}
