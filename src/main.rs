//! The binary: hands the arguments to [`keystead::cli`].

use std::process::ExitCode;

/// mimalloc needs fewer instructions per message than the system allocator. Huge pages are disabled, because one small
/// allocation would keep 2 MiB resident (see `docs/design/storage.md`).
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    ExitCode::from(keystead::cli::run(std::env::args_os()))
}
