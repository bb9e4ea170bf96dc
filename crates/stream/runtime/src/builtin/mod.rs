//! The kinds of pipeline that every peer has. Apart from the sink of [`hashes`], they use only the public API.

pub mod bench;
pub mod demo;
pub mod hashes;
mod rolling_total;
pub mod sample;
mod tally;
mod word_count;

use keystead_files::FileOptions;
use keystead_stream::engine::Factory;
use keystead_stream::{Error, Result, factory};
use std::path::Path;

/// The built-in kinds, by name.
pub fn kinds() -> Vec<(&'static str, Factory)> {
    vec![
        ("bench", factory(bench::define)),
        (demo::KIND, factory(demo::define)),
        (hashes::KIND, factory(hashes::define)),
        ("rolling-total", factory(rolling_total::define)),
        (sample::KIND, factory(sample::define)),
        ("tally", factory(tally::define)),
        ("word-count", factory(word_count::define)),
    ]
}

/// Checks the arguments that name a kind's input.
fn check_input(input: &Path, options: &FileOptions) -> Result<()> {
    if !input.is_absolute() {
        return Err(Error::failed(format!("the argument `input` is {input:?}, not an absolute path"))
            .with_remedy("name a file, a directory or a glob that is the same on every peer"));
    }
    options.validate()
}
