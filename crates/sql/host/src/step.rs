//! The scatter that runs one step of a SQL query beside a partition's entries. Only SQL's coordinator calls it, for one
//! partition at a time.

use bytes::Bytes;
use keystead_base::error::{Code, Error};
use keystead_base::types::{Slot, Value, ValueCodec};
use keystead_partition::compute::Handled;
use keystead_partition::compute::{Cursor, PartitionScan, ResultMap, Scatter};
use keystead_partition::redis_value;
use keystead_sql_streaming::batch::Step;
use keystead_sql_types::functions::Functions;
use keystead_stream::engine::MapCodec;
use serde::{Deserialize, Serialize};

const PAGE: usize = 256;

#[derive(Serialize, Deserialize)]
pub struct Input {
    pub fragment: Bytes,
    /// The slot (2, big-endian) and the key after which the step begins.
    pub cursor: Option<Bytes>,
}

#[derive(Serialize, Deserialize)]
pub struct Part {
    pub rows: Bytes,
    pub cursor: Option<Bytes>,
}

pub struct SqlStep(pub Functions);

pub(crate) fn map_codec(codec: ValueCodec) -> MapCodec {
    match codec {
        ValueCodec::Bytes => MapCodec::Bytes,
        ValueCodec::Utf8 => MapCodec::Utf8,
        ValueCodec::Json => MapCodec::Json,
        ValueCodec::Msgpack => MapCodec::Msgpack,
        ValueCodec::I64 => MapCodec::I64,
    }
}

fn failed(error: keystead_stream::Error) -> Error {
    let code =
        if error.kind() == keystead_stream::ErrorKind::BadInput { Code::ValueMismatch } else { Code::TaskFailed };
    let place = if error.location().is_empty() { "a SQL query" } else { error.location() };
    Error::new(code, error.cause()).at(place).remedy(error.remedy())
}

impl Scatter for SqlStep {
    type Input = Input;
    type Part = Part;
    type Output = ();

    fn map(&self, partition: &mut PartitionScan<'_>, input: &Input) -> Handled<Part> {
        let mut step = Step::decode(&input.fragment, &self.0).map_err(failed)?;
        let position = |cursor: &Bytes| Some((Slot(u16::from_be_bytes(*cursor.first_chunk()?)), cursor.slice(2..)));
        let mut cursor = Cursor { after: input.cursor.as_ref().and_then(position), ended: false };
        while !cursor.ended() && !step.is_full() {
            for (key, value) in partition.page(step.map(), &mut cursor, PAGE)? {
                let value =
                    redis_value::collection_summary(&value).map_or(value, |summary| Value::utf8(summary.to_string()));
                step.add(&key, map_codec(value.codec), &value.data).map_err(failed)?;
            }
        }
        let cursor = cursor.after.map(|(slot, key)| [&slot.0.to_be_bytes()[..], &key].concat().into());
        Ok(Part { rows: step.finish().into(), cursor })
    }

    /// Each call covers one partition, so there is nothing to combine.
    fn combine(&self, _: &Input, _: &mut Part, _: Part) {}

    fn reduce(&self, _: &Input, _: Option<Part>, _: &mut Vec<ResultMap>) -> Handled<()> {
        Err(Error::new(Code::InvalidRequest, "this scatter is internal").remedy("use `keystead sql`").into())
    }
}
