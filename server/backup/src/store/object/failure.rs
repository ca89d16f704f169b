//! Why an operation failed, and whether it may succeed later.

use std::error::Error;
use std::fmt::{self, Display};
use std::io::{self, ErrorKind};
use std::iter::successors;

use hyper::http::response::Parts;
use object_store::client::{HttpError, HttpErrorKind};

/// The error codes that are temporary whatever their status is, besides the many that speak of throttling.
const TEMPORARY: &[&str] = &[
    "ConditionalRequestConflict",
    "IncompleteBody",
    "InternalError",
    "OperationAborted",
    "RequestLimitExceeded",
    "RequestTimeTooSkewed",
    "RequestTimeout",
    "ServiceUnavailable",
    "SlowDown",
    // STS also sends the second when it cannot fetch the identity provider's keys, so AWS's SDKs retry it.
    "IDPCommunicationError",
    "InvalidIdentityToken",
    // OAuth's token services (RFC 6749 4.1.2.1), and Google's own code.
    "server_error",
    "temporarily_unavailable",
    "internal_failure",
    // The body was damaged on its way.
    "BadDigest",
    "Md5Mismatch",
    "XAmzContentSHA256Mismatch",
];

/// A failure whose text has no secret. The library's own texts are avoided, because they quote URLs and whole
/// responses.
#[derive(Clone, Debug)]
pub(super) struct Failure {
    kind: ErrorKind,
    /// The HTTP status, if there was a response.
    status: Option<u16>,
    /// The service's name for the error, or nothing.
    code: String,
    text: String,
}

/// Returns the text of the first XML element of this name.
pub(super) fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    Some(xml.split_once(&format!("<{name}>"))?.1.split_once('<')?.0.trim())
}

/// Returns an error and its causes, including those that an `io::Error` wraps.
fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    successors(Some(error), |&error| match error.downcast_ref::<io::Error>() {
        Some(wrapper) => wrapper.get_ref().map(|inner| inner as _),
        None => error.source(),
    })
}

fn find<'a, T: Error + 'static>(error: &'a (dyn Error + 'static)) -> Option<&'a T> {
    causes(error).find_map(|cause| cause.downcast_ref())
}

impl Failure {
    fn new(kind: ErrorKind, text: impl Display) -> Self {
        Self { kind, status: None, code: String::new(), text: text.to_string() }
    }

    pub(super) fn temporary(text: impl Display) -> Self {
        Self::new(ErrorKind::HostUnreachable, text)
    }

    pub(super) fn permanent(text: impl Display) -> Self {
        Self::new(ErrorKind::Other, text)
    }

    /// Describes a connection to `host` that could not be made, or that broke.
    pub(super) fn of_connection(host: &str, error: &(dyn Error + 'static)) -> Self {
        if let Some(known) = find::<Self>(error) {
            return known.clone();
        }
        match find::<rustls::Error>(error) {
            Some(e @ rustls::Error::InvalidCertificate(_)) => Self::permanent(format!(
                "{host}: {e}; a private CA or a self-signed certificate goes in SSL_CERT_FILE, or for S3 in \
                 AWS_CA_BUNDLE"
            )),
            Some(e @ rustls::Error::InvalidMessage(rustls::InvalidMessage::InvalidContentType)) => {
                Self::permanent(format!("{host} does not speak TLS ({e}); its URL may have to start with http://"))
            }
            Some(e @ rustls::Error::PeerIncompatible(_)) => Self::permanent(format!("{host}: {e}")),
            _ => Self::temporary(format!("cannot reach {host}: {}", causes(error).last().unwrap_or(error))),
        }
    }

    /// Describes an error response, which storage services write in XML and token services often in JSON.
    pub(super) fn of_response(host: &str, head: &Parts, body: &str) -> Self {
        let header = |name| head.headers.get(name).and_then(|value| value.to_str().ok());
        let json: serde_json::Value = serde_json::from_str(body).unwrap_or_default();
        let field = |names: [&str; 3]| element(body, names[0]).or_else(|| names.iter().find_map(|n| json[n].as_str()));
        let code = field(["Code", "code", "error"]).or_else(|| header("x-ms-error-code")).unwrap_or_default();
        let message = field(["Message", "message", "error_description"]).and_then(|text| text.lines().next());
        let status = head.status.as_u16();
        let kind = match status {
            _ if status == 507 || code.contains("QuotaExceeded") || code.contains("StorageFull") => {
                ErrorKind::StorageFull
            }
            _ if TEMPORARY.contains(&code) || code.contains("Throttl") => ErrorKind::HostUnreachable,
            501 | 505 => ErrorKind::Unsupported,
            408 | 429 | 500.. => ErrorKind::HostUnreachable,
            401 | 403 => ErrorKind::PermissionDenied,
            _ => ErrorKind::Other,
        };
        let region = header("x-amz-bucket-region").or_else(|| element(body, "Region"));
        let hint = match (status, code, region) {
            (_, "RequestTimeTooSkewed", _) => "; correct this machine's clock".to_owned(),
            (_, "NoSuchBucket" | "ContainerNotFound", _) => "; check its name, or create it first".to_owned(),
            (301 | 307, _, Some(region))
            | (_, "AuthorizationHeaderMalformed" | "IllegalLocationConstraintException", Some(region)) => {
                format!("; the bucket is in the region {region}: set AWS_REGION={region}")
            }
            (300..=399, ..) => "; redirects are not followed: check the endpoint and the region".to_owned(),
            (401 | 403, ..) if kind == ErrorKind::PermissionDenied => {
                "; check the credentials and their permissions".to_owned()
            }
            _ => String::new(),
        };
        let details: Vec<_> = [code, message.unwrap_or_default()].into_iter().filter(|text| !text.is_empty()).collect();
        let details: String = details.join(": ").chars().filter(|c| !c.is_control()).take(500).collect();
        let details = if details.is_empty() { details } else { format!(" ({details})") };
        let text = format!("{host} responded with {}{details}{hint}", head.status);
        Self { kind, status: Some(status), code: code.to_owned(), text }
    }

    /// Puts `context` before the text.
    pub(super) fn within(self, context: &str) -> Self {
        Self { text: format!("{context}: {}", self.text), ..self }
    }

    pub(super) fn is_temporary(&self) -> bool {
        self.kind == ErrorKind::HostUnreachable
    }

    /// Whether the object does not exist. The status alone would also fit a missing bucket or a wrong endpoint.
    pub(super) fn is_missing(&self) -> bool {
        ["NoSuchKey", "BlobNotFound"].contains(&self.code.as_str())
    }

    /// Whether the condition of a write did not hold.
    pub(super) fn is_conflict(&self) -> bool {
        matches!(self.status, Some(304 | 412))
            || ["BlobAlreadyExists", "PreconditionFailed"].contains(&self.code.as_str())
    }

    /// Whether a multipart upload is over, which it also is once it has been completed.
    pub(super) fn is_unknown_upload(&self) -> bool {
        ["NoSuchUpload", "InvalidBlockList"].contains(&self.code.as_str())
    }

    pub(super) fn is_past_the_end(&self) -> bool {
        self.has_status(416)
    }

    pub(super) fn is_expired_token(&self) -> bool {
        ["ExpiredToken", "TokenRefreshRequired"].contains(&self.code.as_str())
    }

    pub(super) fn has_status(&self, status: u16) -> bool {
        self.status == Some(status)
    }

    /// Whether nothing answered, or the answer was that there is no such resource.
    pub(super) fn is_absent(&self) -> bool {
        matches!(self.status, None | Some(404))
    }
}

impl Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Error for Failure {}

impl From<object_store::Error> for Failure {
    fn from(error: object_store::Error) -> Self {
        match (find::<Self>(&error), &error) {
            (Some(known), _) => known.clone(),
            (None, object_store::Error::Generic { source, .. }) => Self::permanent(source),
            (None, _) => Self::permanent(&error),
        }
    }
}

impl From<Failure> for object_store::Error {
    fn from(failure: Failure) -> Self {
        Self::Generic { store: "backup", source: Box::new(failure) }
    }
}

impl From<Failure> for HttpError {
    fn from(failure: Failure) -> Self {
        Self::new(HttpErrorKind::Unknown, failure)
    }
}

impl From<Failure> for io::Error {
    fn from(failure: Failure) -> Self {
        Self::new(failure.kind, failure.text)
    }
}
