//! The calls to Kinesis, and what their errors mean. The client does not retry: its callers know what may be repeated.

use super::position::Cursor;
use aws_sdk_kinesis::Client;
use aws_sdk_kinesis::error::{ProvideErrorMetadata, SdkError};
use aws_sdk_kinesis::operation::get_records::GetRecordsOutput;
use aws_sdk_kinesis::primitives::DateTime;
use aws_sdk_kinesis::types::{PutRecordsRequestEntry, PutRecordsResultEntry, Shard, ShardIteratorType};
use keystead_connectors::blocking::{self, causes};
use keystead_connectors::errors::printable;
use keystead_connectors::store::hide;
use keystead_stream::{Error, ErrorKind, Result};
use std::time::Duration;

const CALL_TIMEOUT: Duration = Duration::from_secs(90);
/// How often a call is repeated at once while Kinesis throttles it.
pub(super) const RETRIES: usize = 5;
const THROTTLES: [&str; 4] = ["ProvisionedThroughputExceeded", "LimitExceeded", "Throttling", "KMSThrottling"];
const DENIALS: [&str; 8] = [
    "AccessDenied",
    "UnrecognizedClient",
    "InvalidSignature",
    "IncompleteSignature",
    "InvalidClientTokenId",
    "ExpiredToken",
    "MissingAuthenticationToken",
    "KMS",
];

#[derive(Clone)]
pub(super) struct Api {
    pub client: Client,
    /// One of these two names the stream.
    pub name: Option<String>,
    pub arn: Option<String>,
    pub secrets: Vec<String>,
    pub place: String,
}

/// A failed call.
pub(super) struct Failure {
    /// Empty if Kinesis did not answer.
    pub code: String,
    text: String,
}

impl<E: ProvideErrorMetadata + std::error::Error + 'static> From<SdkError<E>> for Failure {
    fn from(error: SdkError<E>) -> Failure {
        let status = error.raw_response().map(|response| response.status().as_u16());
        let by_status = match status {
            Some(401 | 403) => "AccessDenied",
            Some(429) => "Throttling",
            Some(400 | 404 | 405 | 413) => "BadRequest",
            _ => "",
        };
        let code = error.code().filter(|_| status < Some(500)).unwrap_or(by_status).to_owned();
        Failure { code, text: error.message().map_or_else(|| causes(&error), str::to_owned) }
    }
}

impl Failure {
    pub fn is_throttle(&self) -> bool {
        THROTTLES.iter().any(|code| self.code.starts_with(code))
    }
}

/// What [`Api::fetch`] needs to read on in a shard.
pub(super) struct Fetch {
    pub shard: String,
    pub iterator: Option<String>,
    /// Where to start without an iterator.
    pub cursor: Cursor,
    pub limit: usize,
}

impl Api {
    pub fn explain(&self, failure: &Failure) -> Error {
        let Failure { code, text } = failure;
        let (kind, what, remedy) = match code.as_str() {
            _ if failure.is_throttle() => (ErrorKind::Unavailable, "throttles the requests", "add shards"),
            _ if DENIALS.iter().any(|denial| code.starts_with(denial)) => {
                (ErrorKind::Fatal, "denies access", "check the keys and their permissions")
            }
            "ResourceNotFoundException" => {
                (ErrorKind::Fatal, "does not have the stream or shard", "create the stream, or check name and region")
            }
            "" | "ResourceInUseException" | "ExpiredIteratorException" | "ExpiredNextTokenException" => {
                (ErrorKind::Unavailable, "is not available", "")
            }
            // This peer's clock is ahead of the service's.
            "InvalidArgumentException" if text.contains("timestampInMillis") => {
                (ErrorKind::Unavailable, "has not reached the time at which the source starts", "")
            }
            _ => (ErrorKind::Fatal, "refuses the request", "check the stream's name, region and endpoint"),
        };
        let text = printable(&hide(&format!("{code} {text}"), &self.secrets), 600);
        Error::new(kind, format!("Kinesis {what}: {text}")).at(&self.place).with_remedy(remedy)
    }

    /// Makes a call, and repeats it while it is throttled.
    fn call<T: Send + 'static, F: Future<Output = Result<T, Failure>> + Send + 'static>(
        &self,
        request: impl Fn(Api) -> F,
    ) -> Result<T> {
        let mut attempt = 0;
        loop {
            match blocking::wait("Kinesis", CALL_TIMEOUT, Box::pin(request(self.clone())))? {
                Err(failure) if failure.is_throttle() && attempt < RETRIES => blocking::back_off(attempt),
                answer => return answer.map_err(|failure| self.explain(&failure)),
            }
            attempt += 1;
        }
    }

    /// When the stream was created, in Unix seconds, and how long it keeps records.
    pub fn summary(&self) -> Result<(i64, Duration)> {
        let answer = self.call(|api| async move {
            let request = api.client.describe_stream_summary().set_stream_name(api.name).set_stream_arn(api.arn);
            Ok(Box::pin(request.send()).await?)
        })?;
        let summary = answer.stream_description_summary().ok_or_else(|| self.incomplete())?;
        let hours = u64::try_from(summary.retention_period_hours()).unwrap_or(0).max(24);
        Ok((summary.stream_creation_timestamp().secs(), Duration::from_secs(hours * 3_600)))
    }

    /// All shards that have not expired, open and closed.
    pub fn shards(&self) -> Result<Vec<Shard>> {
        let (mut shards, mut token) = (Vec::new(), None::<String>);
        loop {
            let page = self.call(|api| {
                let request = match &token {
                    Some(token) => api.client.list_shards().next_token(token),
                    None => api.client.list_shards().set_stream_name(api.name),
                };
                let request = request.set_stream_arn(api.arn);
                async move { Ok(Box::pin(request.send()).await?) }
            })?;
            shards.extend(page.shards.unwrap_or_default());
            token = page.next_token;
            if token.is_none() {
                return Ok(shards);
            }
        }
    }

    /// Reads a page of each of these shards, concurrently.
    pub fn fetch(&self, fetches: Vec<Fetch>) -> Result<Vec<Result<GetRecordsOutput, Failure>>> {
        let pages: Vec<_> = fetches.into_iter().map(|fetch| Box::pin(self.clone().page(fetch))).collect();
        blocking::wait("Kinesis", CALL_TIMEOUT, futures::future::join_all(pages))
    }

    async fn page(self, fetch: Fetch) -> Result<GetRecordsOutput, Failure> {
        let Api { client, name, arn, .. } = self;
        let mut iterator = fetch.iterator;
        if iterator.is_none() {
            let request = client.get_shard_iterator().set_stream_name(name).set_stream_arn(arn.clone());
            let (request, kind) = match fetch.cursor {
                Cursor::Oldest => (request, ShardIteratorType::TrimHorizon),
                Cursor::Time(millis) => {
                    (request.timestamp(DateTime::from_millis(millis)), ShardIteratorType::AtTimestamp)
                }
                Cursor::At(number) => (request.starting_sequence_number(number), ShardIteratorType::AtSequenceNumber),
                Cursor::After(number) => {
                    (request.starting_sequence_number(number), ShardIteratorType::AfterSequenceNumber)
                }
            };
            iterator = Box::pin(request.shard_id(fetch.shard).shard_iterator_type(kind).send()).await?.shard_iterator;
        }
        let request = client.get_records().set_shard_iterator(iterator).set_stream_arn(arn);
        Ok(Box::pin(request.limit(fetch.limit.clamp(1, 10_000) as i32).send()).await?)
    }

    /// Puts records, and returns the outcome of each.
    pub fn put(&self, records: &[PutRecordsRequestEntry]) -> Result<Vec<PutRecordsResultEntry>> {
        let answer = self.call(|api| {
            let request = api.client.put_records().set_stream_name(api.name).set_stream_arn(api.arn);
            let request = request.set_records(Some(records.to_vec()));
            async move { Ok(Box::pin(request.send()).await?) }
        })?;
        if answer.records.len() == records.len() { Ok(answer.records) } else { Err(self.incomplete()) }
    }

    /// The error of a record that was not put.
    pub fn not_put(&self, outcome: &PutRecordsResultEntry) -> Option<Error> {
        let (code, text) = (outcome.error_code()?, outcome.error_message().unwrap_or_default());
        let failure = Failure { code: code.to_owned(), text: text.to_owned() };
        let is_known = failure.is_throttle() || code.starts_with("KMS");
        Some(self.explain(&if is_known {
            failure
        } else {
            Failure { code: String::new(), text: format!("{code} {text}") }
        }))
    }

    fn incomplete(&self) -> Error {
        Error::new(ErrorKind::Fatal, "the answer is not that of Kinesis")
            .at(&self.place)
            .with_remedy("check the endpoint")
    }
}
