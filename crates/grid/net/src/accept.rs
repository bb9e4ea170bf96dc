//! The accept loop of every server.

use super::{BoxIo, Listener};
use keystead_base::clock;
use std::time::Duration;

/// The pause after a failed accept: the usual cause, running out of file descriptors, takes time to clear.
pub const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// The next connection, with the caller's address. A failed accept is logged under `protocol`, and repeated after a
/// pause. A server stops by dropping this future.
pub async fn next_connection(listener: &mut dyn Listener, protocol: &'static str) -> (BoxIo, String) {
    loop {
        match listener.accept().await {
            Ok((io, from)) => {
                tracing::trace!(protocol, from, "connection accepted");
                return (io, from);
            }
            Err(error) => {
                tracing::warn!(protocol, %error, "a connection could not be accepted");
                clock::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use std::io;

    /// Fails a number of accepts, and then has a connection.
    struct Failing(u32);

    #[async_trait::async_trait]
    impl Listener for Failing {
        async fn accept(&mut self) -> io::Result<(BoxIo, String)> {
            let Some(left) = self.0.checked_sub(1) else {
                return Ok((Box::new(tokio::io::duplex(1).0), "caller".to_owned()));
            };
            self.0 = left;
            Err(io::Error::other("too many open files"))
        }

        fn local_addr(&self) -> String {
            "server".to_owned()
        }
    }

    #[tokio::test]
    async fn a_failed_accept_is_repeated_after_a_pause() {
        let mut listener = Failing(3);
        assert!(next_connection(&mut listener, "test").now_or_never().is_none());
        assert_eq!(listener.0, 2, "the loop does not spin");
        assert_eq!(next_connection(&mut listener, "test").await.1, "caller");
    }
}
