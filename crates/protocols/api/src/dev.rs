//! The HTTP address of `keystead dev`. It forwards requests to a peer that is alive, so the console outlives any peer,
//! and answers `/api/v1/dev`, which kills, restarts and adds peers.

use axum::body::{Body, to_bytes};
use axum::response::{IntoResponse, Response};
use futures::future::BoxFuture;
use http::request::Parts;
use http::{HeaderValue, Method, Request, StatusCode, header};
use hyper_util::rt::TokioIo;
use keystead_base::clock;
use keystead_base::error::{Code, Error, Result};
use keystead_net::{BoxIo, Listener, Network, TcpNetwork};
use keystead_web::assets::ASSETS;
use keystead_web::guard::{self, Hosts};
use serde_json::{Value, json};
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::Semaphore;

const ROUTES: &str = "/api/v1/dev";
/// Marks every response, so that the console knows that the routes exist without asking an ordinary peer for them.
const MARK: &str = "keystead-dev";
/// Further connections wait.
const MAX_CONNECTIONS: usize = 256;
/// The console adds no peer beyond this number.
const MAX_PEERS: usize = 12;
/// The writes and reads per second that the console can switch on.
const LOAD: u32 = 200;
const SESSION_TIMEOUT: Duration = Duration::from_secs(5);
const SESSION_BYTES: usize = 1 << 20;

/// A peer's process.
pub struct Process {
    pub name: String,
    pub http: String,
    pub is_running: bool,
}

/// A change of the set of processes, or of their load.
pub enum Change {
    Kill(String),
    Start(String),
    Add,
    /// Writes and reads per second.
    Load(u32),
}

/// The processes behind the address.
#[async_trait::async_trait]
pub trait Processes: Send + Sync + 'static {
    /// All of them, in the order in which they were added.
    fn list(&self) -> Vec<Process>;

    /// The writes and reads per second that `dev` generates.
    fn load(&self) -> u32;

    /// Makes a change and describes it.
    async fn change(&self, change: Change) -> Result<String>;
}

struct Front {
    processes: Box<dyn Processes>,
    hosts: Hosts,
    /// The index of the peer that answered last. Requests stay with it for as long as it lives.
    current: AtomicUsize,
    /// Whether the grid had no users when a peer last said so. It decides while no peer can.
    is_open: AtomicBool,
}

/// Serves until the future is dropped.
pub fn serve(listener: Box<dyn Listener>, processes: Box<dyn Processes>) -> BoxFuture<'static, Infallible> {
    Box::pin(accept(listener, processes))
}

async fn accept(mut listener: Box<dyn Listener>, processes: Box<dyn Processes>) -> Infallible {
    let hosts = Hosts::new(Vec::<String>::new());
    let front = Arc::new(Front { processes, hosts, current: AtomicUsize::new(0), is_open: AtomicBool::new(true) });
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    loop {
        let permit = permits.clone().acquire_owned().await;
        let (io, _) = keystead_net::next_connection(&mut *listener, "http").await;
        let front = front.clone();
        clock::spawn(async move {
            let service = hyper::service::service_fn(|request: Request<hyper::body::Incoming>| {
                let front = front.clone();
                async move { Ok::<_, Infallible>(front.answer(request.map(Body::new)).await) }
            });
            // An error means that the browser or the peer has gone.
            drop(hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(io), service).await);
            drop(permit);
        });
    }
}

impl Front {
    async fn answer(&self, request: Request<Body>) -> Response {
        let (parts, body) = request.into_parts();
        let mut response = match (guard::check(&self.hosts, &parts), parts.uri.path().strip_prefix(ROUTES)) {
            (Err(refusal), _) => {
                let error = Error::new(Code::InvalidRequest, refusal.what());
                failure(refusal.status(), &error.remedy(refusal.remedy()))
            }
            (Ok(()), Some(route)) => match self.refuse_all_but_admins(&parts).await {
                Some(refusal) => refusal,
                None => self.control(&parts.method, route).await,
            },
            (Ok(()), None) => {
                self.forward(&parts, body).await.unwrap_or_else(|error| self.without_peer(&parts, &error))
            }
        };
        guard::harden(response.headers_mut());
        response.headers_mut().insert(MARK, HeaderValue::from_static("1"));
        response
    }

    /// Sends a request to the first peer that takes it. Only a `GET` is repeated once it may have arrived.
    async fn forward(&self, parts: &Parts, body: Body) -> Result<Response> {
        let (peers, first) = (self.processes.list(), self.current.load(Ordering::Relaxed));
        let mut body = Some(body);
        for at in (0..peers.len()).map(|step| (first + step) % peers.len()).filter(|at| peers[*at].is_running) {
            let Ok(io) = TcpNetwork.connect(&peers[at].http).await else { continue };
            match send(io, Request::from_parts(parts.clone(), body.take().unwrap_or_default())).await {
                Ok(response) => {
                    self.current.store(at, Ordering::Relaxed);
                    return Ok(response);
                }
                Err(_) if parts.method == Method::GET => {}
                Err(error) => {
                    return Err(Error::new(Code::PeerUnreachable, format!("the peer did not answer: {error}"))
                        .at(format!("peer {}", peers[at].name))
                        .of_unsure_write());
                }
            }
        }
        Err(Error::new(Code::PeerUnreachable, "no peer answers").remedy("restart a peer"))
    }

    /// The console still loads while every peer is down, because it can restart them.
    fn without_peer(&self, parts: &Parts, error: &Error) -> Response {
        let asset = ASSETS.iter().find(|asset| parts.method == Method::GET && asset.path == parts.uri.path());
        match asset.filter(|asset| asset.public || self.is_open.load(Ordering::Relaxed)) {
            Some(asset) => ([(header::CONTENT_TYPE, asset.content_type)], asset.body).into_response(),
            None => failure(StatusCode::SERVICE_UNAVAILABLE, error),
        }
    }

    /// Asks a peer who the caller is. On a grid without users, everyone is an admin.
    async fn refuse_all_but_admins(&self, parts: &Parts) -> Option<Response> {
        let (mut asking, ()) = Request::new(()).into_parts();
        asking.uri = http::Uri::from_static("/api/v1/session");
        for name in [header::HOST, header::COOKIE, header::AUTHORIZATION] {
            asking.headers.extend(parts.headers.get(&name).map(|value| (name.clone(), value.clone())));
        }
        let answer = clock::timeout(SESSION_TIMEOUT, self.forward(&asking, Body::empty())).await;
        let Some(response) = answer.ok().and_then(Result::ok).filter(|answer| !answer.status().is_server_error())
        else {
            let error = Error::new(Code::NotReady, "no peer can check the caller's grants")
                .remedy("type the command in the terminal of `keystead dev`");
            return (!self.is_open.load(Ordering::Relaxed)).then(|| failure(StatusCode::SERVICE_UNAVAILABLE, &error));
        };
        if !response.status().is_success() {
            self.is_open.store(false, Ordering::Relaxed);
            return Some(response);
        }
        let session = to_bytes(response.into_body(), SESSION_BYTES).await.unwrap_or_default();
        let session: Value = serde_json::from_slice(&session).unwrap_or_default();
        let is_admin = session["grants"].as_array().is_some_and(|grants| grants.iter().any(|grant| grant == "admin"));
        self.is_open.store(is_admin && session["user"].is_null(), Ordering::Relaxed);
        let error = Error::new(Code::Unauthorized, "controlling the peers needs the grant `admin`")
            .remedy("log in as a user who has it");
        (!is_admin).then(|| failure(StatusCode::FORBIDDEN, &error))
    }

    async fn control(&self, method: &Method, route: &str) -> Response {
        let peers = self.processes.list();
        let change = match (method, &route.split('/').collect::<Vec<_>>()[..]) {
            (&Method::GET, [""]) => {
                let peers: Vec<Value> =
                    peers.iter().map(|peer| json!({"name": peer.name, "running": peer.is_running})).collect();
                let load = self.processes.load();
                return reply(StatusCode::OK, &json!({"peers": peers, "max_peers": MAX_PEERS, "load": load}));
            }
            (&Method::POST, ["", "peers"]) if peers.len() >= MAX_PEERS => {
                let error = Error::new(Code::ConditionFailed, format!("the console adds no peer beyond {MAX_PEERS}"));
                return failure(StatusCode::CONFLICT, &error.remedy("restart a killed peer instead"));
            }
            (&Method::POST, ["", "peers"]) => Change::Add,
            (&Method::POST, ["", "peers", name, "kill"]) => Change::Kill((*name).to_owned()),
            (&Method::POST, ["", "peers", name, "start"]) => Change::Start((*name).to_owned()),
            (&Method::POST, ["", "load", "start"]) => Change::Load(LOAD),
            (&Method::POST, ["", "load", "stop"]) => Change::Load(0),
            _ => {
                let error = Error::new(Code::InvalidRequest, "there is no such route")
                    .remedy("docs/CONSOLE.md lists the routes of `keystead dev`");
                return failure(StatusCode::NOT_FOUND, &error);
            }
        };
        match self.processes.change(change).await {
            Ok(message) => reply(StatusCode::OK, &json!({"message": message})),
            Err(error) if error.code == Code::ConditionFailed => failure(StatusCode::CONFLICT, &error),
            Err(error) => failure(StatusCode::INTERNAL_SERVER_ERROR, &error),
        }
    }
}

/// Sends one request on a connection of its own, which ends when the response's body is read or dropped.
async fn send(io: BoxIo, request: Request<Body>) -> hyper::Result<Response> {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(io)).await?;
    clock::spawn(connection);
    Ok(sender.send_request(request).await?.map(Body::new))
}

fn reply(status: StatusCode, body: &Value) -> Response {
    (status, [(header::CONTENT_TYPE, "application/json")], body.to_string()).into_response()
}

fn failure(status: StatusCode, error: &Error) -> Response {
    let text = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    let error = json!({
        "code": error.code.to_string(),
        "what": error.what,
        "place": text(&error.place),
        "remedy": text(&error.remedy),
        "retry": error.code.may_pass(),
    });
    reply(status, &json!({"error": error}))
}
