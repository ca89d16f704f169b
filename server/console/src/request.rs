//! Helpers with which the console's handlers read typed parameters and request bodies.

use std::io::{self, ErrorKind};
use std::str::FromStr;
use std::sync::Arc;
use std::time::{Duration, Instant};

pub(super) use quorate_daemon::http::Request;
use quorate_daemon::http::Upload;
use quorate_daemon::memory::{Budget, Reservation};
use quorate_support::encoding;
use serde::de::DeserializeOwned;

use crate::response::{ApiError, ApiResult};

/// The timeout for a whole body that is read into memory, and for each chunk of a streamed body.
const BODY_TIMEOUT: Duration = Duration::from_secs(20);
/// The maximum size in bytes of all bodies that are being read into memory, unless one body alone is larger.
pub(super) const UPLOADS_MAX: usize = 32 << 20;

/// Reads typed values from a request, and reports bad ones as status 400.
pub(super) trait RequestExt {
    /// Returns a required parameter.
    fn required(&self, name: &str) -> Result<&str, ApiError>;
    /// Parses an optional parameter as a whole number.
    fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>, ApiError>;
    /// Parses the body as JSON, in whichever encoding a shell or an editor saved it.
    fn json<T: DeserializeOwned>(&self, expected: &str) -> Result<T, ApiError>;
}

impl RequestExt for Request {
    fn required(&self, name: &str) -> Result<&str, ApiError> {
        self.parameter(name).ok_or_else(|| ApiError::new(400, format!("the parameter {name} is missing")))
    }
    fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>, ApiError> {
        let Some(text) = self.parameter(name) else { return Ok(None) };
        text.parse().map(Some).map_err(|_| ApiError::new(400, format!("{name}={text}: expected a whole number")))
    }
    fn json<T: DeserializeOwned>(&self, expected: &str) -> Result<T, ApiError> {
        let text = encoding::decode(&self.body).text;
        serde_json::from_str(&text).map_err(|e| ApiError::new(400, format!("expected {expected}: {e}")))
    }
}

/// The body of a request.
pub(super) struct RequestBody<'a>(pub(super) &'a mut Upload);

impl RequestBody<'_> {
    /// Reads a body of at most `limit` bytes into memory.
    pub(super) fn read(&mut self, limit: usize, budget: &Arc<Budget>) -> ApiResult<Vec<u8>> {
        let too_long =
            |length| ApiError::new(413, format!("the body has {length} bytes; jute.maxbuffer allows {limit}"));
        if let Some(length) = self.0.length().filter(|length| *length > limit as u64) {
            return Err(too_long(length.to_string()));
        }
        let incomplete = |e: io::Error| {
            ApiError::new(
                if e.kind() == ErrorKind::TimedOut { 408 } else { 400 },
                format!("the body is incomplete: {e}"),
            )
        };
        let (mut body, deadline) = (Vec::new(), Instant::now() + BODY_TIMEOUT);
        let mut memory = Reservation::of(budget);
        while let Some(chunk) = self.0.next(deadline).map_err(incomplete)? {
            if !memory.resize(body.len() + chunk.len()) {
                let why = format!(
                    "the uploads in progress exceed the limit of {} MiB, or the server's free memory; try again",
                    UPLOADS_MAX >> 20
                );
                return Err(ApiError::new(503, why));
            }
            body.extend_from_slice(&chunk);
            if body.len() > limit {
                return Err(too_long(format!("at least {}", body.len())));
            }
        }
        Ok(body)
    }

    /// Copies a body of at most `limit` bytes. `FileTooLarge` means that the body is longer, and `UnexpectedEof` that
    /// the client did not send all of it.
    pub(super) fn copy(&mut self, request: &Request, to: &mut impl io::Write, limit: u64) -> io::Result<()> {
        let mut copied = 0;
        let why = loop {
            match self.0.next(Instant::now() + BODY_TIMEOUT) {
                Ok(None) => return Ok(()),
                Ok(Some(chunk)) if chunk.len() as u64 > limit - copied => return Err(ErrorKind::FileTooLarge.into()),
                Ok(Some(chunk)) => {
                    to.write_all(&chunk)?;
                    copied += chunk.len() as u64;
                }
                Err(e) => break e.to_string(),
            }
        };
        let what = format!("the upload to {} stopped after {copied} bytes: {why}", request.path);
        Err(io::Error::new(ErrorKind::UnexpectedEof, what))
    }
}
