//! The functions of workers that stand in `FROM`.

pub(super) mod lateral;
pub(super) mod process;
