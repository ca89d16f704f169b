//! A backup in S3-compatible storage.

use std::fs::File;
use std::io::{self, Read, Seek as _};
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use rusty_s3::actions::ListObjectsV2;
use rusty_s3::{Bucket, Credentials, S3Action as _, UrlStyle};
use ureq::http::Response;
use ureq::tls::{PemItem, RootCerts, TlsConfig, parse_pem};
use ureq::{Agent, AsSendBody, Body};

use quorate_support::input::{self, Limit};

use super::{MANIFEST, Store, Versioned, aws, read_manifest};

/// How long a signed request is valid. This allows for a clock that is somewhat wrong.
const SIGNATURE_LIFETIME: Duration = Duration::from_secs(3600);
/// How long the service may be silent.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The pauses before the repetitions of a failed request, in ms.
const RETRY_PAUSES_MS: [u64; 5] = [100, 400, 1000, 2000, 4000];

pub(super) struct S3 {
    agent: Agent,
    bucket: Bucket,
    /// The start of every key: empty, or ending with a slash.
    prefix: String,
}

type Sent = Result<Response<Body>, ureq::Error>;

fn trusted_roots() -> Result<RootCerts, String> {
    let Some(file) = aws::setting(&["AWS_CA_BUNDLE"], "ca_bundle") else { return Ok(RootCerts::WebPki) };
    let pem = input::read(&file, Limit::KEY_STORE).map_err(|e| format!("cannot read the CA bundle {file}: {e}"))?;
    let certificate = |item| if let Ok(PemItem::Certificate(found)) = item { Some(found) } else { None };
    let certificates: Vec<_> = parse_pem(&pem).filter_map(certificate).collect();
    if certificates.is_empty() {
        return Err(format!("the CA bundle {file} has no PEM certificate"));
    }
    Ok(RootCerts::new_with_certs(&certificates))
}

/// Returns the code and message of an error response.
fn failure(response: Response<Body>) -> io::Error {
    let (status, mut body) = (response.status(), String::new());
    let _ = response.into_body().into_reader().take(8192).read_to_string(&mut body);
    let element = |name: &str| Some(body.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
    let details: Vec<_> = ["Code", "Message"].into_iter().filter_map(element).collect();
    let kind = if details.first() == Some(&"NoSuchKey") { io::ErrorKind::NotFound } else { io::ErrorKind::Other };
    let hint = match status.as_u16() {
        301 | 307 => "; set AWS_REGION to the bucket's region",
        403 => "; check the credentials and the bucket's policy",
        _ => "",
    };
    io::Error::new(kind, format!("S3 responded with {status} ({}){hint}", details.join(": ")))
}

fn successful(response: Response<Body>) -> io::Result<Response<Body>> {
    if response.status().is_success() { Ok(response) } else { Err(failure(response)) }
}

fn tag(response: &Response<Body>) -> io::Result<String> {
    let tag = response.headers().get("etag").and_then(|tag| tag.to_str().ok());
    tag.map(str::to_owned).ok_or_else(|| io::Error::other("S3 sent no ETag, which is needed to exclude other writers"))
}

impl S3 {
    /// Parses `BUCKET/PREFIX`.
    pub(super) fn new(address: &str) -> Result<Self, String> {
        let (name, prefix) = address.split_once('/').unwrap_or((address, ""));
        let parts = || prefix.split('/').filter(|part| !part.is_empty());
        let is_name = !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
        if !is_name || parts().any(|part| part == "." || part == "..") {
            return Err(format!(
                "s3://{address}: expected s3://BUCKET/PREFIX; another endpoint goes in AWS_ENDPOINT_URL"
            ));
        }
        aws::credentials()?;
        let region = aws::setting(&["AWS_REGION", "AWS_DEFAULT_REGION"], "region");
        let region = region.unwrap_or_else(|| "us-east-1".to_owned());
        let endpoint = aws::setting(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"], "endpoint_url");
        // A name with a dot would not match the wildcard certificate of AWS.
        let style = if endpoint.is_some() || name.contains('.') { UrlStyle::Path } else { UrlStyle::VirtualHost };
        let endpoint = endpoint.unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com"));
        let invalid = || format!("invalid S3 endpoint {endpoint:?}: expected a URL such as https://s3.example.com");
        let bucket = Bucket::new(endpoint.parse().map_err(|_| invalid())?, style, name.to_owned(), region);
        let tls = TlsConfig::builder()
            .root_certs(trusted_roots()?)
            .unversioned_rustls_crypto_provider(Arc::new(quorate_tls::provider()));
        let config = Agent::config_builder()
            .tls_config(tls.build())
            .http_status_as_error(false)
            // A redirect would pass the signed request to another host.
            .max_redirects(0)
            .timeout_connect(Some(TIMEOUT / 3))
            .timeout_per_read(Some(TIMEOUT))
            .timeout_per_write(Some(TIMEOUT));
        let prefix = parts().flat_map(|part| [part, "/"]).collect();
        Ok(Self { agent: config.build().into(), bucket: bucket.map_err(|_| invalid())?, prefix })
    }

    /// Sends a request, and repeats it after a network error or a temporary error of the service.
    fn send(&self, request: impl Fn(&Credentials) -> Sent) -> io::Result<Response<Body>> {
        let mut pauses = RETRY_PAUSES_MS.into_iter();
        loop {
            let error = match request(&aws::credentials().map_err(io::Error::other)?) {
                Ok(response) if matches!(response.status().as_u16(), 408 | 409 | 429 | 500 | 502..=504) => {
                    failure(response)
                }
                Ok(response) => return Ok(response),
                Err(e) => io::Error::other(format!("cannot reach {}: {e}", self.bucket.base_url())),
            };
            thread::sleep(Duration::from_millis(pauses.next().ok_or(error)?));
        }
    }

    fn fetch(&self, name: &str, offset: u64) -> io::Result<Option<Response<Body>>> {
        let key = self.prefix.clone() + name;
        let response = self.send(|credentials| {
            let request =
                self.agent.get(self.bucket.get_object(Some(credentials), &key).sign(SIGNATURE_LIFETIME).as_str());
            if offset == 0 { request.call() } else { request.header("range", format!("bytes={offset}-")).call() }
        })?;
        match successful(response) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
            other => other.map(Some),
        }
    }

    fn upload(
        &self,
        credentials: &Credentials,
        name: &str,
        condition: Option<(&str, &str)>,
        body: impl AsSendBody,
    ) -> Sent {
        let key = self.prefix.clone() + name;
        let mut action = self.bucket.put_object(Some(credentials), &key);
        if let Some((header, value)) = condition {
            action.headers_mut().insert(header, value);
        }
        let request = self.agent.put(action.sign(SIGNATURE_LIFETIME).as_str());
        condition.into_iter().fold(request, |request, (header, value)| request.header(header, value)).send(body)
    }
}

impl Store for S3 {
    fn get(&self, name: &str, offset: u64) -> io::Result<Option<Box<dyn Read>>> {
        Ok(self.fetch(name, offset)?.map(|response| Box::new(response.into_body().into_reader()) as Box<dyn Read>))
    }

    fn list(&self) -> io::Result<Vec<(String, u64)>> {
        let (mut names, mut token) = (Vec::new(), None::<String>);
        loop {
            let response = self.send(|credentials| {
                let mut action = self.bucket.list_objects_v2(Some(credentials));
                action.with_prefix(self.prefix.as_str());
                action.with_delimiter("/");
                if let Some(token) = &token {
                    action.with_continuation_token(token.as_str());
                }
                self.agent.get(action.sign(SIGNATURE_LIFETIME).as_str()).call()
            })?;
            let text = successful(response)?.body_mut().read_to_string().map_err(io::Error::other)?;
            let page = ListObjectsV2::parse_response(&text).map_err(io::Error::other)?;
            let found =
                page.contents.iter().filter_map(|o| Some((o.key.strip_prefix(&self.prefix)?.to_owned(), o.size)));
            names.extend(found.filter(|(name, _)| !name.is_empty()));
            token = page.next_continuation_token.filter(|token| !token.is_empty());
            if token.is_none() {
                return Ok(names);
            }
        }
    }

    fn put(&self, name: &str, bytes: &[u8], _: usize) -> io::Result<()> {
        successful(self.send(|credentials| self.upload(credentials, name, None, bytes))?).map(drop)
    }

    fn put_file(&self, name: &str, file: &File) -> io::Result<()> {
        let response = self.send(|credentials| {
            let mut from_start = file;
            from_start.rewind()?;
            self.upload(credentials, name, None, file)
        });
        successful(response?).map(drop)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let key = self.prefix.clone() + name;
        let url =
            |credentials: &Credentials| self.bucket.delete_object(Some(credentials), &key).sign(SIGNATURE_LIFETIME);
        successful(self.send(|credentials| self.agent.delete(url(credentials).as_str()).call())?).map(drop)
    }

    fn manifest(&self) -> io::Result<Option<Versioned>> {
        let Some(response) = self.fetch(MANIFEST, 0)? else { return Ok(None) };
        let tag = tag(&response)?;
        Ok(Some((read_manifest(response.into_body().into_reader())?, tag)))
    }

    fn replace_manifest(&self, bytes: &[u8], expected: Option<&str>) -> io::Result<Option<String>> {
        let condition = expected.map_or(("if-none-match", "*"), |tag| ("if-match", tag));
        let response = self.send(|credentials| self.upload(credentials, MANIFEST, Some(condition), bytes))?;
        if response.status() == 412 {
            // An earlier attempt may have succeeded although its response was lost.
            return Ok(self.manifest()?.filter(|(stored, _)| stored == bytes).map(|(_, tag)| tag));
        }
        tag(&successful(response)?).map(Some)
    }

    fn lock(&self) -> io::Result<Option<File>> {
        Ok(None)
    }

    fn scratch(&self) -> PathBuf {
        std::env::temp_dir()
    }

    /// An object cannot be extended, so each flush uploads the whole open segment.
    fn segment_bytes(&self) -> usize {
        512 << 10
    }
}
