//! A statement's budget, and its tests through whole queries.

#[cfg(test)]
mod tests;

pub(crate) use keystead_sql_batch::budget::*;
