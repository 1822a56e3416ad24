//! Why a connection or a request reaches no route.

use hyper::StatusCode;

/// A reason, which is also a label of a metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Refusal {
    TooManyConnections,
    TooManyRequests,
    Handshake,
    SlowClient,
    Malformed,
    HeadTooLarge,
    AmbiguousLength,
    AmbiguousHost,
    AmbiguousPath,
    Unsupported,
    NoRoute,
}

impl Refusal {
    pub(crate) const fn label(self) -> &'static str {
        match self {
            Self::TooManyConnections => "too_many_connections",
            Self::TooManyRequests => "too_many_requests",
            Self::Handshake => "handshake",
            Self::SlowClient => "slow_client",
            Self::Malformed => "malformed",
            Self::HeadTooLarge => "head_too_large",
            Self::AmbiguousLength => "ambiguous_length",
            Self::AmbiguousHost => "ambiguous_host",
            Self::AmbiguousPath => "ambiguous_path",
            Self::Unsupported => "unsupported",
            Self::NoRoute => "no_route",
        }
    }

    /// The response, where the client can get one.
    pub(crate) const fn response(self) -> (StatusCode, &'static str) {
        match self {
            Self::TooManyConnections | Self::TooManyRequests => (StatusCode::SERVICE_UNAVAILABLE, "too many concurrent requests\n"),
            Self::SlowClient => (StatusCode::REQUEST_TIMEOUT, "the request did not arrive in time\n"),
            Self::Handshake | Self::Malformed => (StatusCode::BAD_REQUEST, "the request is malformed\n"),
            Self::HeadTooLarge => (StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, "the request's headers are too large\n"),
            Self::AmbiguousLength => (StatusCode::BAD_REQUEST, "the length of the request's body is ambiguous\n"),
            Self::AmbiguousHost => (StatusCode::BAD_REQUEST, "the request must name one valid host\n"),
            Self::AmbiguousPath => (StatusCode::BAD_REQUEST, "the request's path has a disguised `..` segment\n"),
            Self::Unsupported => (StatusCode::NOT_IMPLEMENTED, "CONNECT, and transfer codings other than chunked, are not supported\n"),
            Self::NoRoute => (StatusCode::NOT_FOUND, "no route has this host and path\n"),
        }
    }
}
