//! Reads the definitions of earlier releases, and gives them the meaning that they had.

pub(crate) mod views;
