//! The load's clients: the Rust client, or a simple gRPC client that makes unary calls to a single peer.
//!
//! Runs an operation on a key and returns the response, or an error whose code determines the outcome of a write.

use bytes::Bytes;
use grid_proto::keystead::v1;
use keystead::client::Client;
use keystead::clock;
use keystead::error::{Class, Code, Error};
use keystead::types::{Value, ValueCodec};
use keystead_wire::error_from_status;
use std::time::Duration;
use tonic::transport::{Channel, Endpoint};
use v1::kv_client::KvClient;

/// The map of a load.
pub const MAP: &str = "load";
/// The simple client's timeout, equal to the Rust client's default.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The outcome of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Applied exactly once.
    Done,
    /// Not applied.
    Refused,
    /// May or may not have been applied.
    Unknown,
}

/// A client.
#[derive(Clone)]
pub enum Caller {
    /// Routes to partition leaders and retries until its deadline.
    Rust(Client),
    /// A stub generated from the `.proto` files, with one endpoint and no retries.
    Simple(KvClient<Channel>),
}

impl Caller {
    /// A simple client of this peer.
    ///
    /// # Errors
    /// If the address is invalid.
    pub fn simple(address: &str) -> anyhow::Result<Caller> {
        let endpoint = Endpoint::from_shared(format!("http://{address}"))?.tcp_nodelay(true);
        Ok(Caller::Simple(KvClient::new(endpoint.connect_lazy())))
    }

    /// Its name in reports.
    pub fn name(&self) -> &'static str {
        match self {
            Caller::Rust(_) => "Rust client",
            Caller::Simple(_) => "simple client",
        }
    }

    /// The outcome of a write, given its error.
    pub fn outcome(&self, error: Option<&Error>) -> Outcome {
        match (self, error) {
            (_, None) => Outcome::Done,
            // The connection may have broken after the request was sent.
            (Caller::Simple(_), Some(_)) => Outcome::Unknown,
            (Caller::Rust(_), Some(error)) => match error.code.facts().0 {
                Class::Unavailable | Class::DeadlineExceeded | Class::Exhausted | Class::BadRequest => Outcome::Refused,
                _ => Outcome::Unknown,
            },
        }
    }

    /// Reads a key's value.
    ///
    /// # Errors
    /// If the request fails.
    pub async fn get(&self, key: String) -> Result<Option<Bytes>, Error> {
        match self {
            Caller::Rust(client) => Ok(client.get(MAP, key).await?.map(|entry| entry.value.data)),
            Caller::Simple(client) => {
                let request = v1::GetRequest { options: None, map: MAP.to_owned(), key: key.into() };
                let reply = within(client.clone().get(request)).await?;
                Ok(reply.entry.and_then(|entry| entry.value).map(|value| value.data))
            }
        }
    }

    /// Writes a key's value.
    ///
    /// # Errors
    /// If the request fails.
    pub async fn put(&self, key: String, data: Vec<u8>) -> Result<(), Error> {
        match self {
            Caller::Rust(client) => client.put(MAP, key, Value::bytes(data)).await.map(drop),
            Caller::Simple(client) => {
                let value = v1::Value { codec: v1::ValueCodec::Bytes as i32, schema: 0, data: data.into() };
                let request =
                    v1::PutRequest { map: MAP.to_owned(), key: key.into(), value: Some(value), ..Default::default() };
                within(client.clone().put(request)).await.map(drop)
            }
        }
    }

    /// Adds one to a counter.
    ///
    /// # Errors
    /// If the request fails.
    pub async fn increment(&self, key: String) -> Result<(), Error> {
        match self {
            Caller::Rust(client) => client.increment(MAP, key, 1).await.map(drop),
            Caller::Simple(client) => {
                let request = v1::IncrementRequest { options: None, map: MAP.to_owned(), key: key.into(), delta: 1 };
                within(client.clone().increment(request)).await.map(drop)
            }
        }
    }
}

/// Creates the load's map.
///
/// # Errors
/// If the request fails.
pub async fn create_map(client: &Client, values: ValueCodec) -> Result<(), Error> {
    client.create_map(MAP, keystead::types::KeyCodec::Utf8, values, 0).await.map(drop)
}

async fn within<T>(call: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>) -> Result<T, Error> {
    match clock::timeout(TIMEOUT, call).await {
        Ok(answer) => answer.map(tonic::Response::into_inner).map_err(|status| error_from_status(&status)),
        Err(clock::Elapsed) => Err(Error::new(Code::DeadlineExceeded, "the request timed out")),
    }
}
