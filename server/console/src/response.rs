//! The console's HTTP responses and errors, and the security headers that go with them.

use std::borrow::Cow;

use quorate_core::error::ErrorCode;
use quorate_daemon::http::{Content, Denial, Response};
use serde_json::{Value, json};

/// The security headers that every response of the console carries.
const COMMON_HEADERS: &str = "Referrer-Policy: no-referrer\r\nCross-Origin-Resource-Policy: same-origin\r\n";

/// The content security policy of a response.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum ContentPolicy {
    /// The console's page may load its own files, call its own server and embed its own diagrams. No other page may
    /// embed it.
    #[default]
    Page,
    /// A diagram contains inline scripts, which run in a sandboxed origin without network access. Only the console may
    /// embed it.
    Diagram,
}

impl ContentPolicy {
    const fn headers(self) -> &'static str {
        match self {
            Self::Page => {
                "Content-Security-Policy: default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
                 img-src 'self'; frame-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'\r\n\
                 X-Frame-Options: DENY\r\n"
            }
            Self::Diagram => {
                "Content-Security-Policy: sandbox allow-scripts; default-src 'none'; script-src 'unsafe-inline'; \
                 style-src 'unsafe-inline'; frame-ancestors 'self'\r\nX-Frame-Options: SAMEORIGIN\r\n"
            }
        }
    }
}

pub(super) const JSON: &str = "application/json";

/// An HTTP response whose body is in memory.
#[derive(Debug)]
pub(super) struct ApiResponse {
    pub(super) status: u16,
    pub(super) kind: &'static str,
    /// Additional header lines, each terminated by CRLF.
    pub(super) headers: String,
    pub(super) policy: ContentPolicy,
    pub(super) body: Cow<'static, [u8]>,
}

/// An error that is sent to the caller as an HTTP status with a JSON body.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct ApiError {
    pub(super) status: u16,
    /// The error message, for display.
    pub(super) error: String,
    /// Additional fields for the JSON body, which the page uses to handle the error.
    pub(super) details: Option<Value>,
}

pub(super) type ApiResult<T = ApiResponse> = Result<T, ApiError>;

impl ApiError {
    pub(super) fn new(status: u16, error: impl Into<String>) -> Self {
        Self { status, error: error.into(), details: None }
    }
    pub(super) fn with_details(self, details: Value) -> Self {
        Self { details: Some(details), ..self }
    }
    /// Converts the ZooKeeper error code of a request for the znode at `path` into an HTTP error.
    pub(super) fn from_code(code: ErrorCode, path: &str) -> Self {
        let (status, what) = match code {
            ErrorCode::NoNode => (404, "does not exist"),
            ErrorCode::NodeExists => (409, "already exists"),
            ErrorCode::BadVersion => (409, "was changed by another client since it was read"),
            ErrorCode::NotEmpty => (409, "has new children"),
            ErrorCode::NoAuth => (403, "is not accessible: its ACL does not grant you this permission"),
            ErrorCode::NoChildrenForEphemerals => (409, "is ephemeral and cannot have children"),
            ErrorCode::InvalidAcl => (400, "cannot be given this ACL: it is empty, or an entry is malformed"),
            ErrorCode::QuotaExceeded => (409, "would exceed its quota or the memory budget"),
            ErrorCode::BadArguments => {
                (400, "was refused: an argument is invalid or over a limit, or the tree is at its memory budget")
            }
            ErrorCode::NotReadOnly => (503, "cannot be changed now: this server has no quorum"),
            _ => return Self::new(502, format!("{path}: the request failed with {code:?} ({})", code.code())),
        };
        Self::new(status, format!("{path} {what}"))
    }
}

impl From<Denial> for ApiError {
    fn from(Denial { status, why }: Denial) -> Self {
        Self { status, error: why, details: (status == 401).then(|| json!({ "login": true })) }
    }
}

impl From<ApiError> for ApiResponse {
    fn from(fault: ApiError) -> Self {
        let mut body = json!({ "error": fault.error });
        if let (Some(Value::Object(details)), Value::Object(body)) = (fault.details, &mut body) {
            body.extend(details);
        }
        Self { status: fault.status, ..Self::json(&body) }
    }
}

impl ApiResponse {
    pub(super) fn json(value: &Value) -> Self {
        Self::new(JSON, value.to_string().into_bytes())
    }
    pub(super) fn new(kind: &'static str, body: impl Into<Cow<'static, [u8]>>) -> Self {
        Self { status: 200, kind, headers: String::new(), policy: ContentPolicy::Page, body: body.into() }
    }
}

impl From<ApiResponse> for Response {
    fn from(ApiResponse { status, kind, headers, policy, body }: ApiResponse) -> Self {
        let headers = format!("Content-Type: {kind}\r\n{COMMON_HEADERS}{}{headers}", policy.headers());
        Self { status, headers, content: Content::Bytes(body) }
    }
}
