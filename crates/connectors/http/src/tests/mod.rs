//! The sink and the lookup against scripted servers.

mod client;
mod lookup;
mod sink;

use crate::Endpoint;
use keystead_stream::BatchId;
use keystead_testkit::{HttpRequest, serve_http};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

struct Server {
    url: String,
    requests: Arc<Mutex<Vec<HttpRequest>>>,
}

impl Server {
    /// `answer` also gets the number of earlier requests that have not been taken.
    fn new(answer: impl Fn(&HttpRequest, usize) -> String + Send + Sync + 'static) -> Server {
        let requests = Arc::<Mutex<Vec<HttpRequest>>>::default();
        let seen = Arc::clone(&requests);
        let url = serve_http(move |request| {
            let mut seen = seen.lock();
            seen.push(request.clone());
            answer(&request, seen.len() - 1)
        });
        Server { url: url.unwrap(), requests }
    }

    fn at(&self, path: &str) -> Endpoint {
        Endpoint::new(format!("{}{path}", self.url)).retries(0).backoff(Duration::ZERO, Duration::ZERO)
    }

    fn take(&self) -> Vec<HttpRequest> {
        std::mem::take(&mut self.requests.lock())
    }
}

fn batch() -> BatchId {
    BatchId { pipeline: "p".to_owned(), launch: 7, sink: "out".to_owned(), partition: 3, number: 5 }
}
