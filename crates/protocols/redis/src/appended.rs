//! The entries of a stream as the rows of a table.

use crate::args::{DAMAGED, Result};
use crate::commands::stream::{ENTRIES, id_in, ranks};
use crate::context::{Context, Environment, Rows};
use crate::stored::{Kind, take_list};
use bytes::Bytes;

/// An entry of a stream.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Appended {
    /// The stream's key.
    pub key: Bytes,
    /// Milliseconds in the upper half, and a sequence number in the lower.
    pub id: u128,
    /// Its fields and values, as the stream stores them.
    pub fields: Bytes,
}

/// A byte that is no UTF-8 becomes half of a surrogate pair, so that reading it as text fails.
fn push_string(json: &mut String, bytes: &[u8]) {
    json.push('"');
    for chunk in bytes.utf8_chunks() {
        for letter in chunk.valid().chars() {
            match letter {
                '"' | '\\' => json.extend(['\\', letter]),
                ..' ' => json.push_str(&format!("\\u{:04x}", u32::from(letter))),
                _ => json.push(letter),
            }
        }
        json.extend(chunk.invalid().iter().map(|byte| format!("\\udc{byte:02x}")));
    }
    json.push('"');
}

impl Appended {
    /// An entry that another peer has taken apart.
    pub fn new(key: Bytes, id: u128, fields: Bytes) -> Self {
        Appended { key, id, fields }
    }

    /// About what its row takes.
    pub fn bytes(&self) -> usize {
        self.fields.len() + 100
    }

    /// An object with a string for each field, the id in `__id`, and its milliseconds in `__time`.
    pub fn to_json(&self) -> String {
        let mut json = String::with_capacity(self.fields.len() + 80);
        json.push('{');
        let fields = take_list(&mut self.fields.clone()).unwrap_or_default();
        // No column has such a name.
        for pair in fields.as_chunks::<2>().0.iter().filter(|pair| str::from_utf8(&pair[0]).is_ok()) {
            push_string(&mut json, &pair[0]);
            json.push(':');
            push_string(&mut json, &pair[1]);
            json.push(',');
        }
        json + &format!(r#""__id":"{0}-{1}","__time":{0}}}"#, self.id >> 64, self.id as u64)
    }

    /// A stream's entries from an id on: all, or until they have so many bytes. An error is Redis's text.
    pub fn stored(
        rows: &dyn Rows,
        key: &Bytes,
        from: u128,
        most_bytes: usize,
    ) -> std::result::Result<Vec<Self>, String> {
        let environment = Environment { budget: usize::MAX, ..Environment::default() };
        let read = || -> Result<Vec<Self>> {
            let context = Context::new(rows, &environment, None, false);
            let (stream, mut entries, mut bytes) = (context.open(key, Kind::Stream)?, Vec::new(), 0);
            for rank in ranks(&stream, ENTRIES, from, u128::MAX, u64::MAX)? {
                let (name, fields) = stream.at(rank)?;
                take_list(&mut fields.clone()).ok_or(DAMAGED)?;
                let entry = Appended { key: key.clone(), id: id_in(&name), fields };
                bytes += entry.bytes();
                entries.push(entry);
                if bytes >= most_bytes {
                    break;
                }
            }
            Ok(entries)
        };
        read().map_err(|fail| fail.into_text())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_keeps_its_json() {
        let (mut fields, given) = (Vec::new(), [&b"a\""[..], "é\n\\".as_bytes(), b"b", b"x\xff", b"\xff", b"1"]);
        crate::stored::put_list(&mut fields, &given.map(Bytes::from));
        let entry = Appended { key: "s".into(), id: 5 << 64 | 2, fields: fields.into() };
        assert_eq!(entry.to_json(), r#"{"a\"":"é\u000a\\","b":"x\udcff","__id":"5-2","__time":5}"#);
    }
}
