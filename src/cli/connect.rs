//! Connects a command's client.

use super::args::{Connection, DEFAULT_TIMEOUT_S};
use super::security::SecurityArgs;
use crate::client::{Client, ClientConfig};
use crate::error::{Code, Error, Result};
use crate::types::{AckLevel, ReadLevel};
use futures::future::BoxFuture;
use std::time::Duration;

/// Boxed, so that the code is not repeated in every command.
type Connecting<'a> = BoxFuture<'a, Result<Client>>;

impl SecurityArgs {
    pub(super) fn connect<'a>(&'a self, connection: &'a Connection) -> Connecting<'a> {
        self.connect_with(connection, ClientConfig::default())
    }

    /// Connects a client that reads at this level.
    pub(super) fn connect_reader<'a>(&'a self, connection: &'a Connection, read: ReadLevel) -> Connecting<'a> {
        self.connect_with(connection, ClientConfig { read, ..ClientConfig::default() })
    }

    /// Connects a client whose writes are acknowledged at this level.
    pub(super) fn connect_writer<'a>(&'a self, connection: &'a Connection, ack: AckLevel) -> Connecting<'a> {
        self.connect_with(connection, ClientConfig { ack, ..ClientConfig::default() })
    }

    /// Connects a client for scripts. They cannot be sent again, so it waits longer for a peer that has paused.
    #[cfg(feature = "sql")]
    pub(super) fn connect_for_scripts<'a>(&'a self, connection: &'a Connection) -> Connecting<'a> {
        self.connect_with(
            connection,
            ClientConfig { keepalive: Some(Duration::from_secs(10)), ..ClientConfig::default() },
        )
    }

    /// Connects a client whose peer may itself wait this long for another system, on top of the default timeout.
    pub(super) fn connect_patient<'a>(&'a self, connection: &'a Connection, wait: Duration) -> Connecting<'a> {
        let config = ClientConfig::default();
        self.connect_waiting(
            connection,
            ClientConfig { attempt_timeout: config.attempt_timeout + wait, ..config },
            if connection.timeout == DEFAULT_TIMEOUT_S { wait } else { Duration::ZERO },
        )
    }

    fn connect_with<'a>(&'a self, connection: &'a Connection, config: ClientConfig) -> Connecting<'a> {
        self.connect_waiting(connection, config, Duration::ZERO)
    }

    fn connect_waiting<'a>(
        &'a self,
        connection: &'a Connection,
        config: ClientConfig,
        wait: Duration,
    ) -> Connecting<'a> {
        Box::pin(async move {
            let endpoints = endpoints(connection)?;
            let deadline = Duration::from_secs(connection.timeout);
            let connect_deadline = config.connect_deadline.min(deadline);
            let config = ClientConfig { create_maps: true, deadline: deadline + wait, connect_deadline, ..config };
            Client::builder().config(config).options(self.connect_options()?).connect(endpoints).await
        })
    }
}

fn endpoints(connection: &Connection) -> Result<Vec<String>> {
    let endpoints = crate::config::address_list(&connection.endpoint);
    if endpoints.is_empty() {
        let error = Error::new(Code::InvalidConfig, "the list of endpoints is empty").at("option endpoint");
        return Err(error.remedy("write HOST:PORT, as 127.0.0.1:7401"));
    }
    for endpoint in &endpoints {
        if crate::config::port_of("endpoint", endpoint)? == 0 {
            let what = format!("\"{endpoint}\" names port 0, which cannot be reached");
            return Err(Error::new(Code::InvalidConfig, what).at("option endpoint"));
        }
    }
    Ok(endpoints)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::Instant;
    use keystead_api::testing::{FakePeer, World};
    use std::net::TcpListener;

    async fn connect(endpoint: Vec<String>, timeout: u64) -> Result<Client> {
        SecurityArgs::default().connect(&Connection { endpoint, timeout, json: false }).await
    }

    #[tokio::test(start_paused = true)]
    async fn hung_peers_take_the_timeout_together_and_five_seconds_at_most() {
        let hung = [(); 4].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        for (timeout, simulated) in [(1, 1), (30, 5)] {
            let endpoints = hung.iter().map(|listener| listener.local_addr().unwrap().to_string()).collect();
            let began = Instant::now();
            let code = connect(endpoints, timeout).await.err().map(|error| error.code);
            assert_eq!((code, began.elapsed().as_secs()), (Some(Code::PeerUnreachable), simulated));
        }
    }

    #[tokio::test]
    async fn a_request_is_retried_until_the_timeout() {
        let (address, stop) = FakePeer::new(&World::new()).serve().await;
        let client = connect(vec![address], 30).await.unwrap();
        stop.cancel();
        tokio::time::pause();
        // The paused clock advances only once the peer's tasks have ended.
        crate::clock::sleep(Duration::from_secs(1)).await;
        let began = Instant::now();
        assert!(client.get("m", "k").await.is_err());
        assert_eq!(began.elapsed().as_secs(), 30, "on the paused clock");
    }
}
