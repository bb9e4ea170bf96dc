"""Turns a failed gRPC call into an error, and into advice on retrying it."""

import re

import grpc
from google.protobuf.message import DecodeError

from keystead import _pb as pb
from keystead.errors import (
    AuthenticationError,
    DeniedError,
    InvalidRequestError,
    KeysteadError,
    OutcomeUnknownError,
    UnavailableError,
    error_for,
)

UNREACHABLE = "KS3003"
DEADLINE_EXCEEDED = "KS3007"
OUTCOME_UNKNOWN = "KS3008"
SESSION_ENDED = "KS3009"

# After these, the attempt may have been applied.
_IN_DOUBT = {UNREACHABLE, DEADLINE_EXCEEDED, OUTCOME_UNKNOWN, "KS5001", "KS5003"}
# Final errors that a peer gives without asking the session, so they say nothing about an earlier attempt.
_NO_VERDICT = {"KS2001", "KS2002", "KS3030", "KS9001"}
_BROKEN = {grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.CANCELLED, grpc.StatusCode.UNKNOWN, grpc.StatusCode.INTERNAL}
_BY_STATUS = {
    grpc.StatusCode.INVALID_ARGUMENT: ("KS1001", ""),
    grpc.StatusCode.OUT_OF_RANGE: ("KS1003", "send less in one request"),
    grpc.StatusCode.RESOURCE_EXHAUSTED: ("KS1003", "send or ask for less in one request"),
    grpc.StatusCode.UNIMPLEMENTED: ("KS6003", "upgrade the peers; SQL needs a build with the feature sql"),
    grpc.StatusCode.UNAUTHENTICATED: ("KS6004", "pass a valid token or password"),
    grpc.StatusCode.PERMISSION_DENIED: ("KS6004", "ask the grid's operator"),
}
_BAD_CERTIFICATE = re.compile(
    r"CERTIFICATE_VERIFY_FAILED|verification check failed|Hostname Verification|is not in peer certificate", re.I
)


class AttemptError(Exception):
    """One failed attempt. It never leaves the package."""

    def __init__(
        self, error: KeysteadError, *, retry: bool, move: bool = True, leader: str = "", sent: bool = True
    ) -> None:
        super().__init__()
        self.error = error
        self.retry = retry
        self.move = move
        """Whether the next attempt should go to another peer."""
        self.leader = leader
        self.in_doubt = sent and error.code in _IN_DOUBT and not self.is_shed
        self.untrusted = False
        """Whether this client rejected the peer's certificate."""

    @property
    def is_shed(self) -> bool:
        """Whether the request was refused because it would have waited longer than the attempt allowed."""
        return self.error.code == DEADLINE_EXCEEDED and self.error.cause.startswith("the queue is too long")

    @property
    def is_verdict(self) -> bool:
        """Whether this is the write's result even if an earlier attempt is in doubt."""
        return not self.retry and self.error.code not in _NO_VERDICT and not isinstance(self.error, DeniedError)


class ClosedInDoubtError(InvalidRequestError, OutcomeUnknownError):
    """The client was closed while a write was in flight."""

    @classmethod
    def of(cls, closed: InvalidRequestError) -> ClosedInDoubtError:
        return cls(closed.code, closed.cause, unknown_outcome(closed).remedy)


def unknown_outcome(error: KeysteadError) -> OutcomeUnknownError:
    """The error of a write that ended with `error` while an attempt was in doubt."""
    remedy = "the write may have been applied: read the state before you repeat it"
    return OutcomeUnknownError(OUTCOME_UNKNOWN, error.cause, remedy, error.place)


def lost(cause: str, address: str) -> AttemptError:
    """A peer that stopped answering."""
    return AttemptError(UnavailableError(UNREACHABLE, cause, "check that the peer is running", address), retry=True)


def from_message(message: pb.Error) -> AttemptError:
    """A failure that a peer reported."""
    error = error_for(message.code, message.what, message.remedy, message.place)
    if message.code == "KS6001":
        # A peer of another grid has taken the address.
        return AttemptError(
            UnavailableError(UNREACHABLE, error.cause, error.remedy, error.place), retry=True, sent=False
        )
    # A session has one write per slot in flight, so KS3010 can only mean a gap in pushed events.
    retry = message.retry in (pb.RETRY_SAME_PEER, pb.RETRY_OTHER_PEER) and message.code != "KS3010"
    # A leader that is cut off from its followers may still be reachable from here; another peer knows the new one.
    move = message.retry == pb.RETRY_OTHER_PEER or message.code in _IN_DOUBT
    return AttemptError(error, retry=retry, move=move, leader=message.leader)


def from_call(call: grpc.RpcError, address: str, *, tls: bool) -> AttemptError:
    """The failure of a call to `address`."""
    status, text = call.code(), call.details() or call.code().name
    trailers = dict(iter(call.trailing_metadata() or ()))  # type: ignore[arg-type, var-annotated]
    message = _decode(trailers.get("grpc-status-details-bin", b""))
    if message is None and (code := trailers.get("keystead-code")):
        # A refused connection has a code but no details.
        busy = status in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.RESOURCE_EXHAUSTED)
        retry = pb.RETRY_OTHER_PEER if busy else pb.RETRY_NEVER
        message = pb.Error(code=code, what=text.removeprefix(f"{code}: "), retry=retry)
    if message is not None:
        failure = from_message(message)
    elif status == grpc.StatusCode.DEADLINE_EXCEEDED:
        failure = AttemptError(
            error_for(DEADLINE_EXCEEDED, "no answer in time", "allow more time", address), retry=True
        )
    elif status in _BROKEN:
        failure = _broken(text, address, tls=tls)
    else:
        code, remedy = _BY_STATUS.get(status, ("KS9001", ""))
        failure = AttemptError(error_for(code, text, remedy, address), retry=False)
    if status == grpc.StatusCode.UNAUTHENTICATED:
        failure.error = AuthenticationError(*failure.error.args)
    return failure


def is_untrusted(cause: str) -> bool:
    """Whether a peer is unreachable because this client has rejected its certificate."""
    return _BAD_CERTIFICATE.search(cause) is not None


def _broken(text: str, address: str, *, tls: bool) -> AttemptError:
    untrusted = tls and is_untrusted(text)
    if untrusted:
        remedy = "pass the grid's CA as Tls(ca=...), and use a host name that the peer's certificate lists"
    elif tls:
        remedy = "check that the peer is running with TLS, and that it accepts the client certificate, if any"
    else:
        remedy = "check the address, that the peer is running, and whether it requires TLS"
    # gRPC has no other sign that a call never left this process. If its wording changes, the call counts as sent.
    sent = not text.startswith("failed to connect to all addresses")
    failure = AttemptError(UnavailableError(UNREACHABLE, text, remedy, address), retry=True, sent=sent)
    failure.untrusted = untrusted
    return failure


def _decode(details: bytes) -> pb.Error | None:
    """Reads an error that is wrapped in a status."""
    try:
        for detail in pb.RpcStatus.FromString(details).details:
            if detail.type_url.endswith("/keystead.v1.Error"):
                return pb.Error.FromString(detail.value)
    except DecodeError:
        pass
    return None
