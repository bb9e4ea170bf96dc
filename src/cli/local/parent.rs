//! Makes a child exit with its parent. The parent holds the child's standard input open and never writes, so end of
//! input means that the parent has exited, for whatever reason.

use crate::clock::{ThreadKind, Threads};
use std::io::{ErrorKind, Read, stdin};

/// Exits the process, as a crash would, when standard input ends.
pub(in crate::cli) fn exit_with_parent(threads: &dyn Threads) {
    let wait = || {
        wait_for_end(stdin());
        tracing::warn!("the parent process has exited; stopping this peer");
        std::process::exit(1);
    };
    threads.run(ThreadKind::Backend, Box::new(wait));
}

fn wait_for_end(mut input: impl Read) {
    let mut buffer = [0; 64];
    loop {
        match input.read(&mut buffer) {
            Ok(0) => return,
            Err(error) if error.kind() != ErrorKind::Interrupted => return,
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A reader that returns scripted results, last first.
    struct Words(Vec<std::io::Result<usize>>);

    impl Read for Words {
        fn read(&mut self, _: &mut [u8]) -> std::io::Result<usize> {
            self.0.pop().unwrap_or(Ok(0))
        }
    }

    #[test]
    fn only_the_end_ends_it() {
        let mut words = Words(vec![Ok(7), Ok(0), Ok(1), Err(ErrorKind::Interrupted.into()), Ok(5)]);
        wait_for_end(&mut words);
        assert_eq!(words.0.len(), 1, "it stops at the first end, not before");
        wait_for_end(Words(vec![Err(ErrorKind::BrokenPipe.into())]));
    }
}
