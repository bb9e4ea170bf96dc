//! Identifies callers, by the header `Authorization`, a session cookie or a peer certificate.

use super::Site;
use super::call::Call;
use super::reply::{self, Reply, invalid};
use axum::response::IntoResponse;
use http::{HeaderMap, StatusCode, header};
use keystead_base::error::{Error, Result};
use keystead_net::Remote;
use keystead_node::access::{Caller, Credentials, Denial, Origin, Resource, Role};
use keystead_web::sessions::Cookie;
use serde::Deserialize;
use serde_json::json;

fn origin(remote: &Remote) -> Origin {
    Origin { protocol: "http", remote: remote.clone() }
}

async fn identify(site: &Site, remote: &Remote, headers: &HeaderMap) -> Result<Caller, Denial> {
    if let Some(authorization) = headers.get(header::AUTHORIZATION) {
        let credentials = match Credentials::from_authorization(Some(authorization.as_bytes())) {
            // A grid without users ignores the header, which may be meant for a proxy.
            Err(_) if !site.node.access.requires_login(&origin(remote)) => Credentials::None,
            credentials => credentials?,
        };
        return site.node.access.authenticate(credentials, origin(remote)).await;
    }
    let secret = Cookie::of(headers, remote.tls).read(headers);
    let caller = secret.and_then(|secret| site.sessions.lock().get(secret, site.started.elapsed()).cloned());
    Ok(caller.unwrap_or_else(|| Caller::anonymous(origin(remote))))
}

/// The usual remedy for missing credentials names options of the command line.
fn with_http_remedy(site: &Site, caller: &Caller, denial: Denial) -> Denial {
    match denial.is_failed_login() && caller.name().is_none() && site.node.access.accounts().is_some() {
        true => denial.remedy("send the header `Authorization: Bearer TOKEN`, or log in at /login"),
        false => denial,
    }
}

/// The caller, if its credentials are still valid or the grid needs none.
pub(super) async fn logged_in(site: &Site, remote: &Remote, headers: &HeaderMap) -> Result<Caller, Denial> {
    let caller = identify(site, remote, headers).await?;
    site.node.access.wait_until_known().await;
    site.node.access.check_login(&caller).map_err(|denial| with_http_remedy(site, &caller, denial))?;
    Ok(caller)
}

/// Whether monitoring needs no credentials. That includes a starting peer with no sign of users, unless TLS is
/// required: it may then have a public address, and waits until it knows.
fn is_monitored_freely(site: &Site, remote: &Remote) -> bool {
    let access = &site.node.access;
    (!access.has_sign_of_users() && !access.awaits_users() && !site.acceptor.requires_tls())
        || access.allows(&Caller::anonymous(origin(remote)), Role::Read, Resource::Grid)
}

pub(super) async fn check_metrics(site: &Site, remote: &Remote, headers: &HeaderMap) -> Result<(), Denial> {
    if is_monitored_freely(site, remote) {
        return Ok(());
    }
    let caller = identify(site, remote, headers).await?;
    let permitted = site.node.access.permit(&caller, Role::Read, Resource::Grid).await;
    permitted.map_err(|denial| with_http_remedy(site, &caller, denial))
}

/// Whether the caller may learn why the peer is not ready. A probe without credentials is neither delayed nor audited.
pub(super) async fn may_see_reason(site: &Site, remote: &Remote, headers: &HeaderMap) -> bool {
    let allows = |caller: Caller| site.node.access.allows(&caller, Role::Read, Resource::Grid);
    is_monitored_freely(site, remote) || identify(site, remote, headers).await.is_ok_and(allows)
}

fn describe(site: &Site, caller: &Caller) -> Reply {
    reply::json(&json!({
        "user": caller.name(),
        "grants": site.node.access.grants(caller),
        "peer": site.node.settings.name,
        "version": env!("CARGO_PKG_VERSION"),
        "sql": cfg!(feature = "sql"),
        "savepoint_dir": site.node.pipelines.has_savepoint_dir(),
    }))
}

pub(super) fn show(call: &Call) -> Reply {
    describe(&call.site, call.caller()?)
}

/// Ends the request's session, if it has one.
fn close(call: &Call) -> Cookie {
    let cookie = Cookie::of(&call.headers, call.remote.tls);
    if let Some(secret) = cookie.read(&call.headers) {
        call.site.sessions.lock().close(secret);
    }
    cookie
}

pub(super) async fn log_in(call: &Call) -> Reply {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Body {
        user: Option<String>,
        password: Option<String>,
        token: Option<String>,
    }
    // The parser's own message could repeat a password.
    let credentials = match call.json() {
        Ok(Body { user: Some(user), password: Some(password), token: None }) => {
            Credentials::Password { user, password }
        }
        Ok(Body { user: None, password: None, token: Some(token) }) => Credentials::Token(token),
        _ => return Err(invalid("a login has either the strings user and password, or the string token").into()),
    };
    let site = &*call.site;
    let caller = site.node.access.authenticate(credentials, origin(&call.remote)).await?;
    // A grid without users needs no session.
    let Some(user) = caller.name() else { return describe(site, &caller) };
    let cookie = close(call);
    let secret = site.sessions.lock().open(user, caller.clone(), site.started.elapsed());
    let secret = secret.ok_or_else(|| Error::internal("the system gives no random numbers"))?;
    site.node.access.audit(&caller, "login", "grid", Ok(()));
    Ok(([(header::SET_COOKIE, cookie.set(Some(&secret)))], describe(site, &caller)?).into_response())
}

pub(super) fn log_out(call: &Call) -> Reply {
    Ok((StatusCode::NO_CONTENT, [(header::SET_COOKIE, close(call).set(None))]).into_response())
}
