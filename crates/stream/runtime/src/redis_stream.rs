//! A Redis stream as a pipeline's source.

use keystead_resp::client::{Connection, Url};
use keystead_resp::reply::Reply;
use keystead_stream::{Error, ErrorKind, Next, Result, Source, SplitReader, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

/// Entries per read. A reply that is too large is read again with one entry.
const ENTRIES_PER_READ: &str = "256";

/// An entry of a Redis stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RedisEntry {
    /// Its id, such as `1700000000000-0`.
    pub id: String,
    /// The time in its id.
    pub time: Timestamp,
    /// Its fields and their values.
    pub fields: BTreeMap<String, String>,
}

/// Reads a Redis stream from its first entry on, and follows it. The server is a peer's Redis listener, or a Redis.
///
/// The pipeline stores the position, so no consumer group is needed. Each entry is processed exactly once, provided
/// that entries are not deleted or trimmed before the pipeline has committed them.
#[derive(Clone)]
pub struct RedisStream {
    urls: Vec<String>,
    key: String,
}

impl RedisStream {
    /// The stream `key` at the first of these servers that answers, each as `host:port` or a `redis://` URL. Name
    /// several peers, so that the pipeline outlives any of them.
    pub fn new(servers: impl IntoIterator<Item = impl Into<String>>, key: impl Into<String>) -> Self {
        RedisStream { urls: servers.into_iter().map(Into::into).collect(), key: key.into() }
    }
}

impl Source for RedisStream {
    type Event = RedisEntry;

    fn describe(&self) -> String {
        format!("Redis stream {:?}", self.key)
    }

    fn open(&self, _split: u32, checkpoint: Option<&[u8]>) -> Result<Box<dyn SplitReader<RedisEntry>>> {
        let mut connected = Err(Error::new(ErrorKind::Fatal, "no Redis server is named"));
        for url in &self.urls {
            let url = Url::parse(url).map_err(|why| Error::new(ErrorKind::Fatal, why))?;
            connected = connected.or_else(|_| Connection::open(&url).map_err(|error| failed(&error).at(url.address)));
        }
        let last = checkpoint.map_or("0-0".into(), |id| String::from_utf8_lossy(id).into_owned());
        Ok(Box::new(Reader { server: connected?, key: self.key.clone(), last, fetched: VecDeque::new() }))
    }
}

fn failed(error: &std::io::Error) -> Error {
    let cause = format!("cannot read the Redis stream: {error}");
    let is_final = ["WRONGTYPE", "WRONGPASS", "NOAUTH", "NOPERM", "MOVED"].iter().any(|code| cause.contains(code));
    Error::new(if is_final { ErrorKind::Fatal } else { ErrorKind::Unavailable }, cause)
}

struct Reader {
    server: Connection,
    key: String,
    /// The id of the last entry returned.
    last: String,
    fetched: VecDeque<Reply>,
}

impl SplitReader<RedisEntry> for Reader {
    fn next(&mut self, _now: Timestamp) -> Result<Next<RedisEntry>> {
        if self.fetched.is_empty() {
            let mut read =
                |count| self.server.call(&["XRANGE", &self.key, &format!("({}", self.last), "+", "COUNT", count]);
            let is_too_large = |error: &std::io::Error| error.to_string().contains("exceeds the limit");
            let page =
                read(ENTRIES_PER_READ).or_else(|error| if is_too_large(&error) { read("1") } else { Err(error) });
            self.fetched.extend(page.map_err(|error| failed(&error))?.items().iter().cloned());
        }
        let Some(entry) = self.fetched.pop_front() else { return Ok(Next::Pending) };
        let [Reply::Bulk(id), Reply::Array(fields)] = entry.items() else {
            return Err(Error::new(ErrorKind::Fatal, "the server's reply is not an entry of a stream"));
        };
        self.last = String::from_utf8_lossy(id).into_owned();
        let text = |field: &Reply| String::from_utf8(field.bytes()?.to_vec()).ok();
        let pairs: Option<_> =
            fields.as_chunks::<2>().0.iter().map(|pair| text(&pair[0]).zip(text(&pair[1]))).collect();
        let ms = self.last.split('-').next().and_then(|ms| ms.parse().ok()).unwrap_or(i64::MAX);
        Ok(match pairs {
            Some(fields) => Next::Event(RedisEntry { id: self.last.clone(), time: Timestamp(ms), fields }),
            None => Next::Bad {
                error: Error::new(ErrorKind::BadInput, "a field of the entry is not UTF-8").at(self.location()),
                text: format!("{fields:?}"),
            },
        })
    }

    fn checkpoint(&self) -> Result<Vec<u8>> {
        Ok(self.last.clone().into_bytes())
    }

    fn location(&self) -> String {
        format!("stream {:?}, entry {}", self.key, self.last)
    }
}
