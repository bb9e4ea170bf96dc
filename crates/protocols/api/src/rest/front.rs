//! Decides what a request is for, and whether it may go on: TLS, host, origin, login and size.

use super::call::Call;
use super::reply::{self, Failure, Reply};
use super::server::Connection;
use super::{Site, session};
use crate::http::OPENMETRICS;
use axum::body::Body;
use axum::extract::Request;
use axum::response::{IntoResponse, Redirect, Response};
use bytes::Bytes;
use futures::StreamExt;
use http::request::Parts;
use http::{Method, StatusCode, header};
use keystead_base::clock;
use keystead_base::error::{Code, Error};
use keystead_node::GridService;
use keystead_web::assets::{ASSETS, Asset};
use keystead_web::guard;
use keystead_web::input::Query;
use keystead_web::routes::{self, Operation};
use std::sync::Arc;
use std::time::Duration;

/// The largest body. It holds the largest value or push, also with many escaped characters.
const MAX_BODY_BYTES: usize = 4 << 20;
/// The largest body of a login, which anyone may send.
const MAX_LOGIN_BYTES: usize = 16 << 10;
/// The time in which a body must arrive.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

enum Target {
    Health,
    Readiness,
    Metrics,
    Asset(&'static Asset),
    /// With its query parameters, and the name in its path.
    Operation(Operation, &'static [&'static str], String),
}

pub(super) async fn respond(site: Arc<Site>, connection: Arc<Connection>, request: Request) -> Response {
    let (head, body) = request.into_parts();
    let reply = match target(&head) {
        Ok(target) => answer(site, &connection, target, head, body).await,
        Err(others) => Ok(no_route(&head, &others)),
    };
    let mut response = reply.unwrap_or_else(IntoResponse::into_response);
    guard::harden(response.headers_mut());
    response
}

/// The error lists the methods that the path has instead.
fn target(head: &Parts) -> Result<Target, Vec<&'static str>> {
    let method = if head.method == Method::HEAD { "GET" } else { head.method.as_str() };
    let page = match head.uri.path() {
        "/healthz" => Target::Health,
        "/readyz" => Target::Readiness,
        "/metrics" => Target::Metrics,
        path => match ASSETS.iter().find(|asset| asset.path == path) {
            Some(asset) => Target::Asset(asset),
            None => return operation(method, path),
        },
    };
    if method == "GET" { Ok(page) } else { Err(vec!["GET"]) }
}

fn operation(method: &str, path: &str) -> Result<Target, Vec<&'static str>> {
    let (route, name) = routes::find(method, path)?;
    Ok(Target::Operation(route.operation, route.query, name))
}

fn no_route(head: &Parts, others: &[&str]) -> Response {
    let remedy = "/api/v1/openapi.json lists the operations";
    if others.is_empty() {
        let error = Error::new(Code::InvalidRequest, "there is nothing at this path").remedy(remedy);
        return Failure::new(StatusCode::NOT_FOUND, error).into_response();
    }
    let (allowed, method) = (others.join(", "), head.method.as_str());
    let error = Error::new(Code::InvalidRequest, format!("this path takes {allowed}, not {method:.16}")).remedy(remedy);
    ([(header::ALLOW, allowed)], Failure::new(StatusCode::METHOD_NOT_ALLOWED, error)).into_response()
}

async fn answer(site: Arc<Site>, connection: &Connection, target: Target, head: Parts, body: Body) -> Reply {
    let remote = &connection.remote;
    let lacks_tls = site.acceptor.requires_tls() && !remote.tls;
    // Probes and Prometheus use any host name. Probes may also use plaintext, as many load balancers can do no other.
    match target {
        Target::Health => Ok("ok\n".into_response()),
        Target::Readiness => Ok(match site.node.ready() {
            Ok(()) => "ready\n".into_response(),
            Err(why) => {
                let is_trusted = !lacks_tls && session::may_see_reason(&site, remote, &head.headers).await;
                let text = if is_trusted { format!("{why}\n") } else { "not ready\n".to_owned() };
                (StatusCode::SERVICE_UNAVAILABLE, text).into_response()
            }
        }),
        _ if lacks_tls => {
            let error = Error::new(Code::InvalidRequest, "this port accepts only TLS, and the request is plaintext");
            Err(error.remedy("use https:// in the address").into())
        }
        Target::Metrics => {
            session::check_metrics(&site, remote, &head.headers).await?;
            connection.admit();
            Ok(reply::content(OPENMETRICS, site.node.metrics()))
        }
        Target::Asset(asset) => {
            guard::check(&site.hosts, &head)?;
            if !asset.public {
                match session::logged_in(&site, remote, &head.headers).await {
                    Err(denial) if denial.is_failed_login() && asset.path == "/" => {
                        return Ok(Redirect::to("/login").into_response());
                    }
                    other => other?,
                };
                connection.admit();
            }
            Ok(reply::content(asset.content_type, asset.body))
        }
        Target::Operation(operation, parameters, name) => {
            guard::check(&site.hosts, &head)?;
            let (caller, most) = match operation {
                Operation::LogIn => (None, MAX_LOGIN_BYTES),
                _ => (Some(session::logged_in(&site, remote, &head.headers).await?), MAX_BODY_BYTES),
            };
            if caller.is_some() {
                connection.admit();
            }
            let query = Query::parse(head.uri.query().unwrap_or_default(), parameters)?;
            let body = read_body(body, most).await?;
            let call = Call { site, remote: remote.clone(), caller, headers: head.headers, name, query, body };
            super::run(operation, &call).await
        }
    }
}

async fn read_body(body: Body, most: usize) -> Result<Bytes, Failure> {
    let read = async {
        let (mut chunks, mut bytes) = (body.into_data_stream(), Vec::new());
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk.map_err(|error| reply::invalid(format!("the body cannot be read: {error}")))?;
            if bytes.len() + chunk.len() > most {
                let error = Error::new(Code::TooLarge, format!("the body has more than {most} bytes"));
                return Err(error.remedy("send less in one request"));
            }
            bytes.extend_from_slice(&chunk);
        }
        Ok(bytes.into())
    };
    let late = |clock::Elapsed| {
        let what = format!("the body did not arrive within {} s", BODY_TIMEOUT.as_secs());
        Failure::new(StatusCode::REQUEST_TIMEOUT, reply::invalid(what).remedy("send the request again"))
    };
    Ok(clock::timeout(BODY_TIMEOUT, read).await.map_err(late)??)
}
