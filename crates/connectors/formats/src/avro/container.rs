//! Avro's object container files: a header with the schema, then compressed blocks of records.

use super::binary::{Input, Room, long_from, put_bytes, put_long};
use super::schema::Schema;
use crate::errors::{fatal, shown};
use crate::registry::MAX_SCHEMA_BYTES;
use apache_avro::Codec;
use keystead_connectors::errors::quoted;
use keystead_stream::{Error, Result};
use std::fmt::Display;
use std::io::{self, BufRead, Read};
use std::sync::Arc;
use xxhash_rust::xxh3::Xxh3;

const MAGIC: [u8; 4] = *b"Obj\x01";
/// A block is closed at this size.
const BLOCK_BYTES: usize = 64 << 10;
/// As it is stored. The library limits what it expands to.
const MAX_BLOCK_BYTES: usize = 128 << 20;
const MAX_RECORD_BYTES: usize = 16 << 20;

/// How the blocks of an Avro file are compressed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum AvroCompression {
    /// Not at all.
    None,
    /// Deflate, which every reader supports.
    Deflate,
    /// Snappy.
    #[default]
    Snappy,
    /// Zstandard.
    Zstandard,
}

impl AvroCompression {
    fn codec(self) -> Codec {
        match self {
            AvroCompression::None => Codec::Null,
            AvroCompression::Deflate => Codec::Deflate(Default::default()),
            AvroCompression::Snappy => Codec::Snappy,
            AvroCompression::Zstandard => Codec::Zstandard(Default::default()),
        }
    }
}

/// A number of records, and their compressed bytes.
type Block = (u64, Vec<u8>);

fn unreadable(why: impl Display) -> Error {
    fatal(
        format!("the file cannot be read as Avro: {}", shown(why)),
        "check the format, or replace the file with a complete copy",
    )
}

fn array<const N: usize>(from: &mut impl Read) -> Result<[u8; N]> {
    let mut bytes = [0; N];
    match from.read_exact(&mut bytes) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Err(unreadable("it ends early")),
        read => read.map(|()| bytes).map_err(unreadable),
    }
}

fn long(from: &mut impl Read) -> Result<i64> {
    let number = long_from(|| array(from).map(|[byte]| byte));
    number.map_err(|error| if error.is_about_one_event() { unreadable(error.cause()) } else { error })
}

fn bytes(from: &mut impl Read, most: usize) -> Result<Vec<u8>> {
    let (length, mut bytes) = (long(from)?.cast_unsigned(), Vec::new());
    if length > most as u64 {
        return Err(unreadable(format!("a part of it claims more than {} MiB", most >> 20)));
    }
    from.take(length).read_to_end(&mut bytes).map_err(unreadable)?;
    if bytes.len() as u64 == length { Ok(bytes) } else { Err(unreadable("it ends early")) }
}

/// Gives the encoded records of a file.
pub(crate) struct Reader<R> {
    from: R,
    pub(crate) text: String,
    pub(crate) schema: Arc<Schema>,
    codec: Codec,
    marker: [u8; 16],
    block: Vec<u8>,
    /// What is left of the block: its records, its bytes, and the allowance of its [`Input`].
    records: u64,
    bytes: usize,
    allowance: usize,
}

impl<R: BufRead> Reader<R> {
    pub(crate) fn open(mut from: R) -> Result<Self> {
        if array(&mut from)? != MAGIC {
            return Err(unreadable("it is not a container file"));
        }
        let (mut text, mut codec) = (String::new(), "null".to_owned());
        while let count @ (..=-1 | 1..) = long(&mut from)? {
            if count < 0 {
                long(&mut from)?;
            }
            for _ in 0..count.unsigned_abs() {
                let (key, value) = (bytes(&mut from, MAX_SCHEMA_BYTES)?, bytes(&mut from, MAX_SCHEMA_BYTES)?);
                match &key[..] {
                    b"avro.schema" => text = String::from_utf8(value).map_err(unreadable)?,
                    b"avro.codec" => codec = String::from_utf8(value).map_err(unreadable)?,
                    _ => {}
                }
            }
        }
        let codec = codec.parse().map_err(|_| {
            unreadable(format!("the codec {} is not supported", quoted(&codec)))
                .with_remedy("write it with deflate, snappy or zstandard")
        })?;
        let schema = Arc::new(Schema::parse(&text, &[]).map_err(|error| unreadable(error.cause()))?);
        Ok(Reader {
            marker: array(&mut from)?,
            from,
            text,
            schema,
            codec,
            block: Vec::new(),
            records: 0,
            bytes: 0,
            allowance: 0,
        })
    }

    pub(crate) fn source(&self) -> &R {
        &self.from
    }

    fn next_block(&mut self) -> Result<Option<Block>> {
        if self.from.fill_buf().map_err(unreadable)?.is_empty() {
            return Ok(None);
        }
        let (count, block) = (long(&mut self.from)?, bytes(&mut self.from, MAX_BLOCK_BYTES)?);
        if count < 0 || array(&mut self.from)? != self.marker {
            return Err(unreadable("a block is damaged"));
        }
        Ok(Some((count.cast_unsigned(), block)))
    }

    fn enter(&mut self, (records, mut block): Block) -> Result<()> {
        self.codec.decompress(&mut block).map_err(unreadable)?;
        (self.records, self.bytes, self.allowance) = (records, block.len(), Input::new(&block).allowance);
        self.block = block;
        Ok(())
    }

    /// Moves past the file's first records, without expanding the blocks before them.
    pub(crate) fn start_at(&mut self, mut records: u64) -> Result<()> {
        while records > 0 {
            let block = self.next_block()?.ok_or_else(|| unreadable("it has fewer records than were read"))?;
            if block.0 > records {
                self.enter(block)?;
                return (0..records).try_for_each(|_| self.next_record().map(drop));
            }
            records -= block.0;
        }
        Ok(())
    }

    /// Moves to the next record. Returns its size, for [`Reader::record`].
    pub(crate) fn next_record(&mut self) -> Result<Option<usize>> {
        while self.records == 0 {
            if self.bytes > 0 {
                return Err(unreadable("a block has more than its records"));
            }
            let Some(block) = self.next_block()? else { return Ok(None) };
            self.enter(block)?;
        }
        // A record that lacks room is a bad row when it is decoded, which the job can get past.
        let rest = &self.block[self.block.len() - self.bytes..];
        let mut input = Input { rest, allowance: self.allowance, room: Room::unlimited() };
        input.skip(&self.schema, self.schema.root, 0).map_err(|error| match input.allowance {
            0 => unreadable(error.cause()).with_remedy(error.remedy()),
            _ => unreadable(error.cause()),
        })?;
        let size = self.bytes - input.rest.len();
        if size.max(self.allowance - input.allowance) > MAX_RECORD_BYTES {
            return Err(unreadable(format!("a record has more than {MAX_RECORD_BYTES} bytes or values")));
        }
        (self.records, self.bytes, self.allowance) = (self.records - 1, input.rest.len(), input.allowance);
        Ok(Some(size))
    }

    pub(crate) fn record(&self, size: usize) -> &[u8] {
        &self.block[self.block.len() - self.bytes - size..][..size]
    }
}

/// The content of a file with the records that `encode` appends. Equal records give equal files.
pub fn write<T>(
    schema: &str,
    compression: AvroCompression,
    records: &[T],
    encode: impl Fn(&T, &mut Vec<u8>) -> Result<()>,
) -> Result<Vec<u8>> {
    let (codec, mut blocks, mut open) = (compression.codec(), Vec::new(), Block::default());
    for (at, record) in records.iter().enumerate() {
        encode(record, &mut open.1)?;
        open.0 += 1;
        if open.1.len() >= BLOCK_BYTES || at + 1 == records.len() {
            codec.compress(&mut open.1)?;
            blocks.push(std::mem::take(&mut open));
        }
    }
    Ok(assemble(schema, codec, &blocks))
}

/// The content of one file with the records of files that have the same schema and codec. Empty without any.
pub fn merge(files: impl Iterator<Item = Result<impl AsRef<[u8]>>>) -> Result<Vec<u8>> {
    let (mut first, mut blocks) = (None, Vec::new());
    for file in files {
        let file = file?;
        let mut reader = Reader::open(file.as_ref())?;
        while let Some(block) = reader.next_block()? {
            blocks.push(block);
        }
        let header = (reader.text, reader.codec);
        if *first.get_or_insert_with(|| header.clone()) != header {
            return Err(unreadable("its parts have different schemas or codecs"));
        }
    }
    Ok(first.map(|(schema, codec)| assemble(&schema, codec, &blocks)).unwrap_or_default())
}

fn assemble(schema: &str, codec: Codec, blocks: &[Block]) -> Vec<u8> {
    let (mut hash, mut out) = (Xxh3::new(), MAGIC.to_vec());
    blocks.iter().for_each(|(_, block)| hash.update(block));
    let marker = hash.digest128().to_le_bytes();
    put_long(&mut out, 2);
    ["avro.schema", schema, "avro.codec", codec.into()].iter().for_each(|text| put_bytes(&mut out, text.as_bytes()));
    out.push(0);
    out.extend_from_slice(&marker);
    for (records, block) in blocks {
        put_long(&mut out, records.cast_signed());
        put_bytes(&mut out, block);
        out.extend_from_slice(&marker);
    }
    out
}
