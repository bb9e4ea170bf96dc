//! The kind `word-count`: how often each word occurs in some text files.

use keystead_connectors::{FileFormat, FileOptions, Files};
use keystead_stream::{ErrorPolicy, Keyed, KeyedProcess, MapCodec, Pipeline, Result, Timestamp, ToMap, ValueState};
use serde::Deserialize;
use std::path::PathBuf;

/// Longer runs of letters and digits are data, not words.
const MAX_WORD_BYTES: usize = 256;
/// A word's count is written to the map at most this often.
const WRITE_EVERY_MS: i64 = 1_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Arguments {
    input: PathBuf,
    #[serde(default)]
    files: FileOptions,
    map: Option<String>,
    #[serde(default)]
    on_error: ErrorPolicy,
}

pub(super) fn define(p: &Pipeline, Arguments { input, mut files, map, on_error }: Arguments) {
    files.format = Some(FileFormat::Lines);
    if let Err(error) = super::check_input(&input, &files) {
        return p.refuse(error);
    }
    p.on_error(on_error);
    p.source("lines", Files::<String>::new(input, files))
        .flat_map(|line| words(&line))
        .key_by(String::clone)
        .process("counts", |state| Count { count: state.value("count") })
        .sink("map", ToMap::new(map.unwrap_or_else(|| "word-count".to_owned())).codec(MapCodec::I64));
}

/// The longest runs of letters and digits, in lower case.
fn words(line: &str) -> Vec<String> {
    let runs = line.split(|character: char| !character.is_alphanumeric());
    runs.filter(|word| (1..=MAX_WORD_BYTES).contains(&word.len())).map(str::to_lowercase).collect()
}

struct Count {
    count: ValueState<i64>,
}

impl KeyedProcess<String, String> for Count {
    type Out = (String, i64);

    fn on_event(&mut self, _: String, cx: &mut Keyed<String, Self::Out>) -> Result<()> {
        let count = self.count.get(cx)?.map_or(1, |count| count + 1);
        self.count.set(cx, count);
        // Equal timers are one timer, and all of them fire at the end of the input.
        cx.set_processing_timer(Timestamp((cx.now().0 / WRITE_EVERY_MS + 1) * WRITE_EVERY_MS));
        Ok(())
    }

    fn on_processing_timer(&mut self, _: Timestamp, cx: &mut Keyed<String, Self::Out>) -> Result<()> {
        if let Some(count) = self.count.get(cx)?.copied() {
            cx.emit((cx.key().clone(), count));
        }
        Ok(())
    }
}
