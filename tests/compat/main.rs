//! The promises to users of the released commit f7716fa: their programs compile and run, and their data opens.
#![allow(missing_docs)]

#[path = "../common/mod.rs"]
mod common;
mod data;
mod methods;
mod paths;
mod program;
mod shapes;
mod v0_1_1;
