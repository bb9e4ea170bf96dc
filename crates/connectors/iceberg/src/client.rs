//! The requests to a REST catalogue about one table. A commit that got no answer is never sent again from here.

use crate::catalog::{DELEGATION, Properties, url};
use crate::{IcebergTable, fatal};
use iceberg::spec::TableMetadata;
use keystead_connectors::blocking::{causes, wait};
use keystead_connectors::errors::printable;
use keystead_connectors::https::http_client;
use keystead_connectors::{Allowlist, store::hide};
use keystead_stream::{Error, ErrorKind, Result};
use reqwest::{Method, RequestBuilder};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};
use std::collections::HashMap;
use std::time::Duration;
use url::Url;

const TIMEOUT: Duration = Duration::from_secs(60);
const MAX_RESPONSE_BYTES: usize = 64 << 20;
const CHECK_LOGIN: &str = "check the credentials and their permissions";

pub(crate) struct Response {
    pub status: u16,
    body: Vec<u8>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Loaded {
    metadata: TableMetadata,
    config: Option<Properties>,
    storage_credentials: Option<Vec<Vended>>,
}

#[derive(Deserialize)]
struct Vended {
    prefix: String,
    config: Properties,
}

#[derive(Deserialize)]
struct Config {
    defaults: Option<Properties>,
    overrides: Option<Properties>,
}

pub(crate) struct Client {
    pub table: IcebergTable,
    http: reqwest::Client,
    token: Option<String>,
    /// What the catalogue says about itself.
    config: Properties,
}

impl Client {
    pub(crate) fn connect(table: &IcebergTable) -> Result<Client> {
        table.validate()?;
        let http = http_client().redirect(reqwest::redirect::Policy::none());
        let http = http.user_agent(concat!("keystead/", env!("CARGO_PKG_VERSION"))).build();
        let http = http.map_err(|error| fatal(causes(&error), "check the system's certificates"))?;
        let token = table.catalog.get("token").map(str::to_owned);
        let mut client = Client { table: table.clone(), http, token, config: Properties::new() };
        client.log_in()?;
        let mut url = client.url("config", &[])?;
        if let Some(warehouse) = table.catalog.get("warehouse") {
            url.query_pairs_mut().append_pair("warehouse", warehouse);
        }
        let response = client.call(url, None)?;
        let Config { defaults, overrides } = client.parse(&response)?;
        client.config = defaults.unwrap_or_default();
        client.config.extend(table.catalog.get("prefix").map(|it| ("prefix".to_owned(), it.to_owned())));
        client.config.extend(overrides.unwrap_or_default());
        Ok(client)
    }

    /// The table, and the properties that the catalogue offers for its files.
    pub(crate) fn load(&mut self) -> Result<Option<(TableMetadata, Properties)>> {
        let mut url = self.in_namespace(&["tables", &self.table.name])?;
        url.set_query(Some("snapshots=refs"));
        let response = self.call(url, None)?;
        if response.status == 404 {
            return Ok(None);
        }
        let Loaded { metadata, config, storage_credentials } = self.parse(&response)?;
        let folder = format!("{}/", metadata.location());
        let vended = storage_credentials.into_iter().flatten().filter(|it| folder.starts_with(&it.prefix));
        let vended = vended.max_by_key(|it| it.prefix.len()).map(|it| it.config);
        Ok(Some((metadata, [Some(self.config.clone()), config, vended].into_iter().flatten().flatten().collect())))
    }

    /// Creates the table, unless another writer is faster.
    pub(crate) fn create(&mut self) -> Result<()> {
        // The catalogue would write there at our request.
        let folders = self.table.location.iter().chain(self.table.properties.get("write.metadata.path"));
        folders.map(String::as_str).try_for_each(crate::warehouse::check_allowed)?;
        let (tables, request) = (self.in_namespace(&["tables"])?, self.table.creation()?);
        let mut response = self.call(tables.clone(), Some(&request))?;
        if response.status == 404 {
            let namespace = json!({ "namespace": Vec::from_iter(self.table.namespace.split('.')), "properties": {} });
            response = self.call(self.url(self.prefix(), &["namespaces"])?, Some(&namespace))?;
            if matches!(response.status, 200..300 | 409) {
                response = self.call(tables, Some(&request))?;
            }
        }
        if matches!(response.status, 200..300 | 409) { Ok(()) } else { Err(self.refusal(&response)) }
    }

    /// `None` if the commit is made.
    pub(crate) fn commit(&mut self, request: &Value) -> Result<Option<Response>> {
        let response = self.call(self.in_namespace(&["tables", &self.table.name])?, Some(request))?;
        // A gateway's page with the status 200 must not pass for a commit.
        let is_made = response.status == 200
            && serde_json::from_slice::<HashMap<String, IgnoredAny>>(&response.body)
                .is_ok_and(|it| it.contains_key("metadata"));
        Ok((!is_made).then_some(response))
    }

    fn prefix(&self) -> &str {
        self.config.get("prefix").map_or("", |it| it.trim_matches('/'))
    }

    fn in_namespace(&self, rest: &[&str]) -> Result<Url> {
        // The catalogue gives it encoded, and splits the path before decoding it. Newer servers refuse the default.
        let separator = self.config.get("namespace-separator").filter(|it| !it.is_empty()).map_or("%1F", |it| it);
        let namespace = Vec::from_iter(self.table.namespace.split('.').map(encode)).join(separator);
        self.url(format!("{}/namespaces/{namespace}", self.prefix()).trim_start_matches('/'), rest)
    }

    fn url(&self, encoded: &str, names: &[&str]) -> Result<Url> {
        let base = format!("{}/v1/{encoded}", self.table.catalog.uri.trim_end_matches('/'));
        let mut text = base.trim_end_matches('/').to_owned();
        for name in names {
            text += "/";
            text += &encode(name);
        }
        allowed(&text)
    }

    /// Gets a token for OAuth2 client credentials. Returns whether there are any.
    fn log_in(&mut self) -> Result<bool> {
        let catalog = &self.table.catalog;
        let Some(credential) = catalog.get("credential") else { return Ok(false) };
        let url = catalog.get("oauth2-server-uri").map_or_else(|| self.url("oauth/tokens", &[]), allowed)?;
        let (id, secret) = credential.split_once(':').unwrap_or(("", credential));
        let scope = catalog.get("scope").unwrap_or("catalog");
        let form =
            [("grant_type", "client_credentials"), ("client_id", id), ("client_secret", secret), ("scope", scope)];
        let form = Vec::from_iter(form.into_iter().filter(|(_, value)| !value.is_empty()));
        let response = self.send(self.http.post(url).form(&form))?;
        if response.status == 400 {
            return Err(self.refusal(&response).with_remedy(CHECK_LOGIN));
        }
        let token = self.parse::<Value>(&response)?["access_token"].as_str().map(str::to_owned);
        self.token = Some(token.ok_or_else(|| fatal("the login gives no token", "correct 'oauth2-server-uri'"))?);
        Ok(true)
    }

    fn call(&mut self, url: Url, body: Option<&Value>) -> Result<Response> {
        let attempt = |client: &Client| {
            let mut request = client.http.request(body.map_or(Method::GET, |_| Method::POST), url.clone());
            if let Some(body) = body {
                request = request.header("Content-Type", "application/json").body(body.to_string());
            }
            if let Some(value) = client.table.catalog.get(DELEGATION) {
                request = request.header(DELEGATION.trim_start_matches("header."), value);
            }
            client.send(client.token.iter().fold(request, RequestBuilder::bearer_auth))
        };
        let response = attempt(self)?;
        // The token may have expired.
        if matches!(response.status, 401 | 403 | 419) && self.log_in()? { attempt(self) } else { Ok(response) }
    }

    fn send(&self, request: RequestBuilder) -> Result<Response> {
        let received = wait("the catalogue", TIMEOUT, async {
            let (mut response, mut body) = (request.send().await?, Vec::new());
            while body.len() <= MAX_RESPONSE_BYTES
                && let Some(chunk) = response.chunk().await?
            {
                body.extend_from_slice(&chunk);
            }
            reqwest::Result::Ok(Response { status: response.status().as_u16(), body })
        });
        received?.map_err(|error| match (error.is_builder(), self.quote(&causes(&error.without_url()))) {
            (true, text) => fatal(format!("the request cannot be formed: {text}"), CHECK_LOGIN),
            (_, text) => Error::new(ErrorKind::Unavailable, format!("the catalogue is not available: {text}")),
        })
    }

    fn parse<T: DeserializeOwned>(&self, response: &Response) -> Result<T> {
        if response.status != 200 {
            return Err(self.refusal(response));
        } else if response.body.len() > MAX_RESPONSE_BYTES {
            return Err(fatal("the catalogue's answer has over 64 MiB", "expire the table's old snapshots"));
        }
        serde_json::from_slice(&response.body).map_err(|error| {
            // What the error quotes may be a vended key.
            let text = self.quote(error.to_string().split('"').next().unwrap_or_default());
            fatal(format!("the catalogue's answer cannot be read: {text}"), "name an Iceberg REST catalogue in 'uri'")
        })
    }

    pub(crate) fn refusal(&self, Response { status, body }: &Response) -> Error {
        let body: Value = serde_json::from_slice(body).unwrap_or_default();
        let text = body["error"]["message"].as_str().or(body["error"].as_str()).unwrap_or("no reason is given");
        let cause = format!("the catalogue answers with status {status}: {}", self.quote(text));
        match status {
            200..300 | 408 | 409 | 429 | 500.. => Error::new(ErrorKind::Unavailable, cause),
            401 | 403 | 419 => fatal(cause, CHECK_LOGIN),
            300..=399 => fatal(cause, "use the final URL: redirects are not followed"),
            _ => fatal(cause, "check 'uri', 'warehouse' and the table's definition"),
        }
    }

    fn quote(&self, text: &str) -> String {
        let secret = self.table.catalog.get("credential").map(|it| it.split_once(':').map_or(it, |(_, secret)| secret));
        printable(&hide(text, &Vec::from_iter(self.token.clone().into_iter().chain(secret.map(str::to_owned)))), 300)
    }
}

fn encode(name: &str) -> String {
    String::from_iter(url::form_urlencoded::byte_serialize(name.as_bytes())).replace('+', "%20")
}

fn allowed(text: &str) -> Result<Url> {
    let url = url(text)?;
    Allowlist::installed().check_url(url.as_str()).map(|()| url)
}
