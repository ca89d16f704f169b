//! A backup in object storage: S3, Google Cloud Storage or Azure Blob Storage (docs/object-storage.md).
//!
//! `object_store` speaks the protocols. Its retries are off, because it gives up on conditional writes and on some
//! temporary errors; `retry` repeats whole operations instead.

mod aws;
mod azure;
mod connect;
mod environment;
mod failure;
mod google;
mod http;
mod reader;
mod renewal;
mod retry;
mod trust;

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::multipart::MultipartStore;
use object_store::path::Path;
use object_store::{MultipartId, ObjectStore, ObjectStoreExt as _, PutMode, UpdateVersion};

use self::failure::Failure;
use self::reader::Reader;
use self::retry::{attempt, repeat};
use super::{MANIFEST, Store, Versioned, read_manifest};

/// A larger file is uploaded in parts of this size, which also bounds the memory that it needs.
const PART_BYTES: u64 = 8 << 20;
/// S3 and Google accept no more parts, so the parts of a huge file are larger.
const PARTS_MAX: u64 = 10_000;
/// No service accepts longer keys.
const ADDRESS_BYTES_MAX: usize = 1024;

/// A bucket, or a container in Azure's terms.
trait Bucket: ObjectStore + MultipartStore + PaginatedListStore {}

impl<T: ObjectStore + MultipartStore + PaginatedListStore> Bucket for T {}

pub(super) struct Objects {
    bucket: Arc<dyn Bucket>,
    /// The start of every key: empty, or ending with a slash.
    prefix: String,
    /// Whether a conditional write names the object's generation instead of its ETag.
    has_generations: bool,
}

/// The bytes of a new object.
#[derive(Clone, Copy)]
enum Content<'a> {
    Memory(&'a [u8]),
    File(&'a File, u64),
}

impl Content<'_> {
    fn length(self) -> u64 {
        match self {
            Self::Memory(bytes) => bytes.len() as u64,
            Self::File(_, length) => length,
        }
    }

    /// Reads the content in consecutive parts.
    fn parts(self) -> impl Iterator<Item = io::Result<Bytes>> {
        let size = PART_BYTES.max(self.length().div_ceil(PARTS_MAX));
        (0..self.length()).step_by(size as usize).map(move |start| {
            let length = size.min(self.length() - start) as usize;
            match self {
                Self::Memory(bytes) => Ok(Bytes::copy_from_slice(&bytes[start as usize..][..length])),
                Self::File(file, _) => {
                    let mut part = vec![0; length];
                    file.read_exact_at(&mut part, start).map(|()| part.into())
                }
            }
        })
    }
}

impl Objects {
    /// Parses `BUCKET/PREFIX` and reads the settings for the scheme `s3`, `gs` or `az`.
    pub(super) fn new(scheme: &str, address: &str) -> Result<Self, String> {
        let (name, prefix) = address.split_once('/').unwrap_or((address, ""));
        let prefix: String = prefix.split('/').filter(|part| !part.is_empty()).flat_map(|part| [part, "/"]).collect();
        let is_name = name.starts_with(|c: char| c.is_ascii_alphanumeric())
            && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
        type Open = fn(&str) -> Result<Arc<dyn Bucket>, String>;
        let (noun, variable, open): (_, _, Open) = match scheme {
            "gs" => ("BUCKET", google::ENDPOINT, |name| Ok(Arc::new(google::open(name)?))),
            "az" => ("CONTAINER", azure::ENDPOINT, |name| Ok(Arc::new(azure::open(name)?))),
            _ => ("BUCKET", aws::ENDPOINT, |name| Ok(Arc::new(aws::open(name)?))),
        };
        if !is_name || address.len() > ADDRESS_BYTES_MAX || Path::parse(&prefix).is_err() {
            return Err(format!(
                "{scheme}://{address}: expected {scheme}://{noun}/PREFIX; another endpoint goes in {variable}"
            ));
        }
        Ok(Self { bucket: open(name)?, prefix, has_generations: scheme == "gs" })
    }

    fn key(&self, name: &str) -> io::Result<Path> {
        // `Path::from` would percent-encode some characters, and so change the key.
        Path::parse(self.prefix.clone() + name).map_err(|e| io::Error::new(io::ErrorKind::InvalidInput, e))
    }

    fn tag(&self, e_tag: Option<String>, generation: Option<String>) -> io::Result<String> {
        let (tag, what) = if self.has_generations { (generation, "generation") } else { (e_tag, "ETag") };
        tag.ok_or_else(|| {
            io::Error::other(format!("the service sent no {what}, which is needed to exclude other writers"))
        })
    }

    /// Returns whether the object has exactly this content, or `None` if it does not exist.
    fn holds(&self, key: &Path, content: Content<'_>) -> io::Result<Option<bool>> {
        let Some(mut stored) = Reader::open(&self.bucket, key, 0)? else { return Ok(None) };
        if stored.meta.size != content.length() {
            return Ok(Some(false));
        }
        for part in content.parts() {
            let part = part?;
            let mut found = vec![0; part.len()];
            stored.read_exact(&mut found)?;
            if found != part {
                return Ok(Some(false));
            }
        }
        Ok(Some(true))
    }

    /// Creates an object. It may exist already with the same content, because a response can be lost.
    fn create(&self, name: &str, content: Content<'_>) -> io::Result<()> {
        let key = self.key(name)?;
        let taken = || {
            io::Error::new(io::ErrorKind::AlreadyExists, "an object of that name exists already, with other content")
        };
        let written = if content.length() <= PART_BYTES {
            let bytes = content.parts().next().transpose()?.unwrap_or_default();
            repeat(|| self.bucket.put_opts(&key, bytes.clone().into(), PutMode::Create.into())).map(drop)
        } else {
            // Only S3 can make the completion of an upload conditional.
            if let Some(is_same) = self.holds(&key, content)? {
                return if is_same { Ok(()) } else { Err(taken()) };
            }
            let id = repeat(|| self.bucket.create_multipart(&key))?;
            self.upload(&key, &id, content).inspect_err(|_| {
                // The service charges for the parts of an unfinished upload.
                let _ = attempt(self.bucket.abort_multipart(&key, &id));
            })
        };
        match written {
            Err(failure) if failure.is_conflict() || failure.is_unknown_upload() => match self.holds(&key, content)? {
                Some(true) => Ok(()),
                Some(false) => Err(taken()),
                // The object or the upload was removed in the meantime.
                None => Err(Failure::temporary(failure).into()),
            },
            other => Ok(other?),
        }
    }

    fn upload(&self, key: &Path, id: &MultipartId, content: Content<'_>) -> Result<(), Failure> {
        let mut parts = Vec::new();
        for (index, part) in content.parts().enumerate() {
            let part = part.map_err(|e| Failure::permanent(format!("cannot read the temporary file: {e}")))?;
            parts.push(repeat(|| self.bucket.put_part(key, id, index, part.clone().into()))?);
        }
        repeat(|| self.bucket.complete_multipart(key, id, parts.clone())).map(drop)
    }
}

impl Store for Objects {
    fn get(&self, name: &str, offset: u64) -> io::Result<Option<Box<dyn Read>>> {
        match Reader::open(&self.bucket, &self.key(name)?, offset) {
            // As in a directory, there is nothing to read at or after the end.
            Err(failure) if failure.is_past_the_end() => Ok(Some(Box::new(io::empty()))),
            opened => Ok(opened?.map(|reader| Box::new(reader) as Box<dyn Read>)),
        }
    }

    fn list(&self) -> io::Result<Vec<(String, u64)>> {
        let mut files = Vec::new();
        let mut options = PaginatedListOptions { delimiter: Some("/".into()), ..PaginatedListOptions::default() };
        let prefix = Some(self.prefix.as_str()).filter(|prefix| !prefix.is_empty());
        loop {
            let page = repeat(|| self.bucket.list_paginated(prefix, options.clone()))?;
            files.extend(page.result.objects.iter().filter_map(|object| {
                Some((object.location.as_ref().strip_prefix(&self.prefix)?.to_owned(), object.size))
            }));
            options.page_token = page.page_token.filter(|token| !token.is_empty());
            if options.page_token.is_none() {
                return Ok(files);
            }
        }
    }

    fn put(&self, name: &str, bytes: &[u8], _: usize) -> io::Result<()> {
        self.create(name, Content::Memory(bytes))
    }

    fn put_file(&self, name: &str, file: &File) -> io::Result<()> {
        self.create(name, Content::File(file, file.metadata()?.len()))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let key = self.key(name)?;
        match repeat(|| self.bucket.delete(&key)) {
            Err(failure) if failure.is_missing() => Ok(()),
            other => Ok(other?),
        }
    }

    fn manifest(&self) -> io::Result<Option<Versioned>> {
        let key = self.key(MANIFEST)?;
        // A writer replaces the manifest often, so a read that was cut starts again instead of resuming.
        let read = repeat(|| reader::whole(&*self.bucket, &key));
        match read {
            Err(failure) if failure.is_missing() => Ok(None),
            other => {
                let (bytes, meta) = other?;
                Ok(Some((read_manifest(bytes.as_slice())?, self.tag(meta.e_tag, meta.version)?)))
            }
        }
    }

    fn replace_manifest(&self, bytes: &[u8], expected: Option<&str>) -> io::Result<Option<String>> {
        let (key, payload) = (self.key(MANIFEST)?, Bytes::copy_from_slice(bytes));
        let mode = expected.map_or(PutMode::Create, |tag| {
            PutMode::Update(UpdateVersion { e_tag: Some(tag.to_owned()), version: Some(tag.to_owned()) })
        });
        match repeat(|| self.bucket.put_opts(&key, payload.clone().into(), mode.clone().into())) {
            Ok(written) => self.tag(written.e_tag, written.version).map(Some),
            // An earlier attempt may have succeeded although its response was lost.
            Err(failure) if failure.is_conflict() || failure.is_missing() => {
                Ok(self.manifest()?.filter(|(stored, _)| stored == bytes).map(|(_, tag)| tag))
            }
            Err(failure) => Err(failure.into()),
        }
    }

    fn lock(&self) -> io::Result<Option<File>> {
        Ok(None)
    }

    fn scratch(&self) -> Vec<PathBuf> {
        // `/tmp` is often in memory, which a server on this machine needs. In a container, it may be all there is.
        environment::variable("TMPDIR").map_or_else(|| vec!["/var/tmp".into(), "/tmp".into()], |dir| vec![dir.into()])
    }

    fn is_directory(&self) -> bool {
        false
    }
}
