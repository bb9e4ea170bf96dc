//! Deploys and lists apps, for the command line.

use super::Client;
use super::peers::{CALL_TIMEOUT, GridChannel};
use super::retry::{Failure, Order, Policy, Timeout};
use bytes::Bytes;
use grid_proto::keystead::v1::{self, apps_client::AppsClient};
use keystead_base::clock::Instant;
use keystead_base::error::Result;
use keystead_wire as wire;
use keystead_wire::report::{AppInfo, AppList};
use std::time::Duration;

/// For a trial start, and for storing or deleting files.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(120);

#[doc(hidden)]
impl Client {
    pub async fn deploy_app(&self, app: &str, file_name: &str, content: Bytes) -> Result<AppInfo> {
        let request = &v1::DeployAppRequest { app: app.to_owned(), file_name: file_name.to_owned(), content };
        let reply = self.ask_apps(CHANGE_TIMEOUT, |mut stub| async move { stub.deploy(request.clone()).await });
        reply.await.map(wire::app_from_wire)
    }

    pub async fn activate_app(&self, app: &str, version: u32) -> Result<AppInfo> {
        let request = &v1::ActivateAppRequest { app: app.to_owned(), version };
        let reply = self.ask_apps(CALL_TIMEOUT, |mut stub| async move { stub.activate(request.clone()).await });
        reply.await.map(wire::app_from_wire)
    }

    pub async fn remove_app(&self, app: &str) -> Result<()> {
        let request = &v1::RemoveAppRequest { app: app.to_owned() };
        self.ask_apps(CHANGE_TIMEOUT, |mut stub| async move { stub.remove(request.clone()).await }).await.map(drop)
    }

    pub async fn list_apps(&self, log_of: Option<&str>) -> Result<AppList> {
        let request = &v1::ListAppsRequest { log_of: log_of.unwrap_or_default().to_owned() };
        let reply = self.ask_apps(CALL_TIMEOUT, |mut stub| async move { stub.list(request.clone()).await });
        reply.await.map(wire::app_list_from_wire)
    }

    async fn ask_apps<T, F>(&self, within: Duration, call: impl Fn(AppsClient<GridChannel>) -> F + Sync) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>> + Send,
    {
        let (peers, call) = (&*self.shared.peers, &call);
        let policy = Policy::read(Instant::now() + self.shared.config.deadline, Order::Rounds, Timeout::Fixed(within));
        let answered = peers.call(policy, move |turn| async move {
            Failure::of_reply(call(peers.apps(&turn.peer).await.map_err(Failure::unsent)?).await)
        });
        Ok(answered.await?.1)
    }
}
