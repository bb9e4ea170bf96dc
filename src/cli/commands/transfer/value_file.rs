//! `put --value-file`.

use super::{input_name, open, unreadable};
use crate::cli::args::{Fresh, PutArgs};
use crate::cli::commands::entries;
use crate::cli::connect_at;
use crate::error::{Code, Error, Result};
use crate::types::{MapDescriptor, Value, ValueCodec};
use std::io::{Read, Write};
use std::path::Path;

/// More than any peer accepts, so that endless input ends with an error.
const MAX_BYTES: usize = 1 << 20;

pub(crate) async fn put_file(args: &PutArgs, path: &Path, out: &mut (dyn Write + Send)) -> Result<()> {
    let mut data = Vec::new();
    open(path)?.take(MAX_BYTES as u64 + 1).read_to_end(&mut data).map_err(|error| unreadable(path, &error))?;
    if data.len() > MAX_BYTES {
        return Err(Error::new(Code::TooLarge, "the value is larger than 1 MiB").at(input_name(path)));
    }
    let client = connect_at(&args.connection, Fresh::default(), args.ack).await?;
    let map = entries::descriptor(&client, &args.map).await?;
    let value = encode(data, map.as_ref()).map_err(|error| error.at(input_name(path)))?;
    entries::put_value(&client, args, map, value, out).await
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
