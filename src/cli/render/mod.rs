//! Terminal output: tables, colours, escaping and progress.

pub(crate) mod escape;
pub(crate) mod output;
pub(crate) mod paint;
pub(crate) mod pipe;
pub(crate) mod ring;
pub(crate) mod stored;
pub(crate) mod waiting;
