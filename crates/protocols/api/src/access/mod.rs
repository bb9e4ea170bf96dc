//! Access control for the gRPC services: the rule of each method, the caller of a call, and the `Access` service.

mod rules;
mod service;

pub(super) use rules::admit;
pub(super) use service::UserEdge;

use super::wire;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use keystead_base::error::{Code, Error, Result};
use keystead_node::access::{Access, Caller, Origin, Resource, Role};
use std::sync::Arc;
use std::task::Poll;
use tonic::Status;

const PROTOCOL: &str = "grpc";

/// The caller of a gRPC call, with the access control that judges it.
#[derive(Clone)]
pub(super) struct Requester {
    /// `None` for calls inside the process, and for a service without access control.
    access: Option<Arc<Access>>,
    caller: Caller,
}

impl Requester {
    /// A caller without credentials or address, for a service that has no call yet.
    pub(super) fn nobody(access: Option<Arc<Access>>) -> Self {
        Requester { access, caller: Caller::anonymous(Origin { protocol: PROTOCOL, remote: Default::default() }) }
    }

    /// The embedding program.
    pub(super) fn internal() -> Self {
        Requester { access: None, caller: Caller::internal() }
    }

    /// The caller that the guard has admitted.
    pub(super) fn of<T>(request: &tonic::Request<T>) -> Result<Self, Status> {
        let admitted = request.extensions().get::<Requester>().cloned();
        admitted.ok_or_else(|| wire::status(&Error::internal("a call has not passed the guard")))
    }

    pub(super) fn allows(&self, role: Role, resource: Resource<'_>) -> bool {
        self.access.as_ref().is_none_or(|access| access.allows(&self.caller, role, resource))
    }

    pub(super) async fn require(&self, role: Role, resource: Resource<'_>) -> Result<()> {
        match &self.access {
            // Boxed, so that the rare refusal does not enlarge every request's future.
            Some(access) if !self.allows(role, resource) => {
                Ok(Box::pin(access.permit(&self.caller, role, resource)).await?)
            }
            _ => Ok(()),
        }
    }

    /// Records an administrative action under the name of its method's rule.
    pub(super) fn audit<T>(&self, resource: &str, outcome: &Result<T>) {
        if let Some(access) = &self.access {
            access.audit(&self.caller, self.caller.action().unwrap_or_default(), resource, outcome.as_ref().map(drop));
        }
    }

    /// Runs and audits an administrative action. It is also recorded if the caller disconnects, which may not stop it.
    pub(super) async fn audited<T>(&self, resource: &str, work: impl Future<Output = Result<T>>) -> Result<T> {
        struct Unfinished<'a>(&'a Requester, Option<&'a str>);
        impl Drop for Unfinished<'_> {
            fn drop(&mut self) {
                let Some(resource) = self.1 else { return };
                let what = "the call ended before its answer; the action may have taken effect";
                self.0.audit::<()>(resource, &Err(Error::new(Code::OutcomeUnknown, what)));
            }
        }
        let mut unfinished = Unfinished(self, Some(resource));
        let outcome = work.await;
        unfinished.1 = None;
        self.audit(resource, &outcome);
        outcome
    }

    /// The same caller, trying something that its method's rule does not name.
    pub(super) fn doing(self, action: &'static str) -> Self {
        Requester { caller: self.caller.doing(action), ..self }
    }

    /// Completes when the caller's credentials stop being valid.
    pub(super) async fn logged_out(&self) -> Error {
        match &self.access {
            Some(access) => access.logged_out(&self.caller).await,
            None => std::future::pending().await,
        }
    }

    /// Ends a stream with the refusal once the caller loses the role. `resource` makes the resource from `name`.
    pub(super) fn until_revoked<T: Send + 'static>(
        self,
        (role, resource, name): (Role, fn(&str) -> Resource<'_>, String),
        messages: impl Stream<Item = Result<T, Status>> + Send + 'static,
    ) -> BoxStream<'static, Result<T, Status>> {
        let Requester { access: Some(access), caller } = self else { return messages.boxed() };
        let mut revoked = Box::pin(async move { access.revoked(&caller, role, resource(&name)).await });
        let mut messages = Some(messages.boxed());
        let guarded = futures::stream::poll_fn(move |context| {
            let Some(open) = &mut messages else { return Poll::Ready(None) };
            match revoked.as_mut().poll(context) {
                Poll::Pending => open.poll_next_unpin(context),
                Poll::Ready(error) => {
                    messages = None;
                    Poll::Ready(Some(Err(wire::status(&error))))
                }
            }
        });
        guarded.boxed()
    }
}
