//! Parses the files of a schema within limits.

use super::MAX_NESTING;
use crate::errors::{invalid, shown};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use keystead_stream::{Error, Result};
use prost_reflect::{DynamicMessage, ReflectMessage, Value};
use protox::file::File;
use std::fmt::Display;

pub(super) fn malformed(why: impl Display) -> Error {
    invalid(format!("the Protobuf schema is not valid: {}", shown(why)), "correct the schema")
}

/// The debug form has the line and column.
pub(super) fn not_compiled(error: protox::Error) -> Error {
    malformed(format!("{error:?}"))
}

/// Reads source text, or a file's descriptor in base64, which is what some clients register.
pub(super) fn parse(name: &str, text: &str) -> Result<File> {
    let Ok(bytes) = STANDARD.decode(text) else {
        if nesting(text) > MAX_NESTING {
            return Err(malformed(format!("it has more than {MAX_NESTING} levels")));
        }
        return File::from_source(name, text).map_err(not_compiled);
    };
    let mut file = File::decode_file_descriptor_proto(&bytes[..]).map_err(malformed)?.file_descriptor_proto().clone();
    // Their text would be parsed without a limit.
    if has_raw_options(&file.transcode_to_dynamic()) {
        return Err(malformed("its descriptor has options that were not compiled"));
    }
    file.name = Some(name.to_owned());
    Ok(file.into())
}

fn has_raw_options(message: &DynamicMessage) -> bool {
    message.fields().any(|(field, value)| {
        let values = value.as_list().unwrap_or(std::slice::from_ref(value));
        field.name() == "uninterpreted_option" || values.iter().filter_map(Value::as_message).any(has_raw_options)
    })
}

/// The most open brackets, or parts of a name. The compiler recurses on both, without a limit.
fn nesting(text: &str) -> usize {
    let (mut rest, mut open, mut dots, mut most) = (text.as_bytes(), 0_usize, 0, 0);
    let past = |rest: &[u8], end: &[u8]| {
        rest.windows(end.len()).position(|it| it == end).map_or(rest.len(), |at| at + end.len())
    };
    while let Some(byte) = rest.split_off_first() {
        match (byte, rest) {
            (b'/', [b'/', ..]) | (b'#', _) => rest = &rest[past(rest, b"\n")..],
            (b'/', [b'*', after @ ..]) => rest = &after[past(after, b"*/")..],
            (b'"' | b'\'', _) => {
                while let Some(inner) = rest.split_off_first().filter(|inner| ![*byte, b'\n'].contains(inner)) {
                    if *inner == b'\\' {
                        rest.split_off_first();
                    }
                }
            }
            (b'{' | b'<' | b'[', _) => (open, dots) = (open + 1, 0),
            (b'}' | b'>' | b']', _) => open = open.saturating_sub(1),
            (b'.', _) => dots += 1,
            (b';' | b',' | b'=' | b':', _) => dots = 0,
            _ => {}
        }
        most = most.max(open).max(dots);
    }
    most
}
