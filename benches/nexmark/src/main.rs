//! Nexmark on Keystead and on Flink.

fn main() {}
