//! Turns a file's bytes into ASCII-compatible text: decompresses gzip and converts other encodings to UTF-8.

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};
use flate2::read::MultiGzDecoder;
use std::io::{self, BufRead, BufReader, Cursor, Read};

pub(super) type Bytes = Box<dyn Read + Send>;

pub(super) const GZIP: [u8; 2] = [0x1F, 0x8B];
/// Bytes by which compression and encoding are recognised.
const HEAD_BYTES: u64 = 512;
/// Stands for a malformed sequence. It is never valid in UTF-8, so the row that has it is reported.
const MALFORMED: u8 = 0xFF;

const OTHER_FORMATS: [(&[u8], &str); 8] = [
    (b"PK\x03\x04", "a ZIP archive or a spreadsheet workbook"),
    (b"\xD0\xCF\x11\xE0", "a spreadsheet workbook"),
    (b"\x28\xB5\x2F\xFD", "compressed with zstd"),
    (b"\xFD7zXZ\0", "compressed with xz"),
    (b"BZh91AY&SY", "compressed with bzip2"),
    (b"PAR1\x15", "a Parquet file"),
    (b"\xFF\xFE\0\0", "in UTF-32"),
    (b"\0\0\xFE\xFF", "in UTF-32"),
];

/// The text without its byte order mark.
pub(super) fn text_of(mut bytes: Bytes, named: Option<&'static Encoding>) -> io::Result<Bytes> {
    let mut head = take_head(&mut bytes)?;
    if head.starts_with(&GZIP) {
        bytes = Box::new(MultiGzDecoder::new(Cursor::new(head).chain(bytes)));
        head = take_head(&mut bytes)?;
    }
    if let Some((_, format)) = OTHER_FORMATS.iter().find(|(magic, _)| head.starts_with(magic)) {
        return Err(io::Error::new(io::ErrorKind::Unsupported, format!("it is {format}")));
    }
    let marked = Encoding::for_bom(&head);
    let encoding = marked.map(|(encoding, _)| encoding).or(named);
    if encoding.is_none() && looks_like_utf16(&head) {
        let cause = "it looks like UTF-16 without a byte order mark, which the option `encoding` \
            ('source.encoding' in SQL) must name as utf-16le or utf-16be";
        return Err(io::Error::new(io::ErrorKind::Unsupported, cause));
    }
    head.drain(..marked.map_or(0, |(_, length)| length));
    let bytes: Bytes = Box::new(Cursor::new(head).chain(bytes));
    Ok(match encoding {
        Some(encoding) if encoding != UTF_8 => {
            let decoder = Some(encoding.new_decoder_without_bom_handling());
            Box::new(Transcoder { input: BufReader::new(bytes), decoder, output: Cursor::default() })
        }
        _ => bytes,
    })
}

fn take_head(bytes: &mut Bytes) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    bytes.take(HEAD_BYTES).read_to_end(&mut head)?;
    Ok(head)
}

/// In UTF-16 every digit, delimiter and line break has a zero byte, always on the same side. That would pass as UTF-8.
fn looks_like_utf16(head: &[u8]) -> bool {
    let zeros = |side: usize| head.as_chunks::<2>().0.iter().filter(|unit| unit[side] == 0).count();
    let dominates = |many: usize, few: usize| many >= 2 && many > 4 * few && many * 16 >= head.len();
    let (first, second) = (zeros(0), zeros(1));
    dominates(second, first) || dominates(first, second)
}

struct Transcoder {
    input: BufReader<Bytes>,
    /// `None` after the end of the input.
    decoder: Option<Decoder>,
    output: Cursor<Vec<u8>>,
}

impl Read for Transcoder {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.output.fill_buf()?.is_empty() {
            let Some(decoder) = &mut self.decoder else { break };
            let input = self.input.fill_buf()?;
            let is_last = input.is_empty();
            self.output.set_position(0);
            let output = self.output.get_mut();
            output.resize(8 << 10, 0);
            let (result, read, written) = decoder.decode_to_utf8_without_replacement(input, output, is_last);
            output.truncate(written);
            self.input.consume(read);
            match result {
                DecoderResult::Malformed(..) => output.push(MALFORMED),
                DecoderResult::InputEmpty if is_last => self.decoder = None,
                _ => {}
            }
        }
        self.output.read(buffer)
    }
}
