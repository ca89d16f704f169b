//! Reads an object, and resumes where the connection broke.

use std::io::{self, Read};
use std::sync::Arc;

use bytes::{Buf as _, Bytes};
use futures_util::TryStreamExt as _;
use futures_util::stream::BoxStream;
use object_store::path::Path;
use object_store::{GetOptions, GetRange, GetResult, ObjectMeta};

use super::Bucket;
use super::failure::Failure;
use super::retry::{Backoff, attempt, repeat};

/// More than any manifest may have. The caller applies the exact limit.
const WHOLE_BYTES_MAX: usize = 65 << 20;

pub(super) struct Reader {
    bucket: Arc<dyn Bucket>,
    /// Describes the version of the object that is being read.
    pub(super) meta: ObjectMeta,
    /// The offset of the first byte that has not been received.
    received: u64,
    unread: Bytes,
    /// The rest of the response, or `None` after it broke.
    body: Option<BoxStream<'static, object_store::Result<Bytes>>>,
}

async fn request(bucket: &dyn Bucket, key: &Path, offset: u64) -> object_store::Result<GetResult> {
    let range = (offset > 0).then_some(GetRange::Offset(offset));
    bucket.get_opts(key, GetOptions { range, ..GetOptions::default() }).await
}

fn ended_early() -> Failure {
    Failure::temporary("the response ended before the end of the object")
}

/// Reads a small object with one request. It stops early if the object is too large for a manifest.
pub(super) async fn whole(bucket: &dyn Bucket, key: &Path) -> object_store::Result<(Vec<u8>, ObjectMeta)> {
    let response = request(bucket, key, 0).await?;
    let (meta, mut body, mut bytes) = (response.meta.clone(), response.into_stream(), Vec::new());
    while (bytes.len() as u64) < meta.size && bytes.len() < WHOLE_BYTES_MAX {
        bytes.extend_from_slice(&body.try_next().await?.ok_or_else(ended_early)?);
    }
    Ok((bytes, meta))
}

impl Reader {
    /// Opens an object at `offset`, or returns `None` if it does not exist.
    pub(super) fn open(bucket: &Arc<dyn Bucket>, key: &Path, offset: u64) -> Result<Option<Self>, Failure> {
        let response = match repeat(|| request(&**bucket, key, offset)) {
            Err(failure) if failure.is_missing() => return Ok(None),
            other => other?,
        };
        let (meta, body) = (response.meta.clone(), Some(response.into_stream()));
        Ok(Some(Self { bucket: Arc::clone(bucket), meta, received: offset, unread: Bytes::new(), body }))
    }

    /// Receives the next bytes. Returns `None` if the object is no longer the one that was opened.
    fn receive(&mut self) -> Result<Option<Bytes>, Failure> {
        let mut body = match self.body.take() {
            Some(body) => body,
            None => match attempt(request(&*self.bucket, &self.meta.location, self.received)) {
                Ok(rest) if (&rest.meta.e_tag, rest.meta.size) == (&self.meta.e_tag, self.meta.size) => {
                    rest.into_stream()
                }
                Err(failure) if !failure.is_missing() && !failure.is_past_the_end() => return Err(failure),
                _ => return Ok(None),
            },
        };
        let bytes = attempt(body.try_next())?.ok_or_else(ended_early)?;
        self.body = Some(body);
        Ok(Some(bytes))
    }
}

impl Read for Reader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        // Progress starts a new series of retries, so a large object gets through a link that breaks often.
        let mut backoff = Backoff::default();
        while self.unread.is_empty() && self.received < self.meta.size {
            match self.receive() {
                Ok(Some(bytes)) => {
                    self.received += bytes.len() as u64;
                    self.unread = bytes;
                }
                Ok(None) => return Err(Failure::temporary("the object was replaced or removed during the read").into()),
                Err(failure) => backoff.pause(failure)?,
            }
        }
        let length = buffer.len().min(self.unread.len());
        self.unread.copy_to_slice(&mut buffer[..length]);
        Ok(length)
    }
}
