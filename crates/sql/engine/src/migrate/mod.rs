//! Reads what earlier releases have stored, and converts it to today's form.

pub(crate) mod definitions;
pub mod jobs;
mod review;
#[cfg(test)]
mod tests;
mod unchanged;
