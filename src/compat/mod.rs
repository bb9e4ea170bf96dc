//! What only programs written for earlier releases use. It converts into the internal types.

pub(crate) mod cli;
