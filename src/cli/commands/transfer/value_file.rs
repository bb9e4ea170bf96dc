//! `put --value-file`.

use super::{input_name, open, unreadable};
use crate::cli::commands::entries;
use crate::error::{Code, Error, Result};
use crate::types::{MapDescriptor, Value, ValueCodec};
use std::io::Read;
use std::path::Path;

/// More than any peer accepts, so that endless input ends with an error.
const MAX_BYTES: usize = 1 << 20;

/// The contents of a value's file.
pub(crate) struct ValueFile {
    name: String,
    data: Vec<u8>,
}

impl ValueFile {
    pub(crate) fn read(path: &Path) -> Result<Self> {
        let (name, mut data) = (input_name(path), Vec::new());
        open(path)?.take(MAX_BYTES as u64 + 1).read_to_end(&mut data).map_err(|error| unreadable(path, &error))?;
        if data.len() > MAX_BYTES {
            return Err(Error::new(Code::TooLarge, "the value is larger than 1 MiB").at(name));
        }
        Ok(ValueFile { name, data })
    }

    /// Encodes the contents with the map's codec.
    pub(crate) fn encode(self, map: Option<&MapDescriptor>) -> Result<Value> {
        encode(self.data, map).map_err(|error| error.at(self.name))
    }
}

fn encode(data: Vec<u8>, map: Option<&MapDescriptor>) -> Result<Value> {
    if let Some(map) = map.filter(|map| map.value_codec == ValueCodec::Bytes) {
        return Ok(Value { schema: map.schema, ..Value::bytes(data) });
    }
    let text = String::from_utf8(data).map_err(|_| {
        Error::new(Code::WrongCodec, "the value is not UTF-8")
            .remedy("write binary values to a map made by `keystead create-map MAP --values bytes`")
    })?;
    let is_number = map.is_some_and(|map| map.value_codec == ValueCodec::I64);
    entries::value_of(if is_number { text.trim() } else { &text }, map)
}
