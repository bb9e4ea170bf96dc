//! SQL for Keystead.
