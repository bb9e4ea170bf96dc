//! The kind `word-count`: how often each word occurs in some text files.

use keystead_files::{FileFormat, FileOptions, Files};
use keystead_stream::{ErrorPolicy, MapCodec, Pipeline, ToMap, count};
use serde::Deserialize;
use std::path::PathBuf;

/// Longer runs of letters and digits are data, not words.
const MAX_WORD_BYTES: usize = 256;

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
        .aggregate_combined("counts", count())
        .sink("map", ToMap::new(map.unwrap_or_else(|| "word-count".to_owned())).codec(MapCodec::I64));
}

/// The longest runs of letters and digits, in lower case.
fn words(line: &str) -> Vec<String> {
    let runs = line.split(|character: char| !character.is_alphanumeric());
    runs.filter(|word| (1..=MAX_WORD_BYTES).contains(&word.len())).map(str::to_lowercase).collect()
}
