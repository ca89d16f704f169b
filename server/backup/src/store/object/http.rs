//! The HTTP client under `object_store`. It turns every unsuccessful exchange into a [`Failure`].

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Limited};
use hyper::Method;
use hyper::body::Incoming;
use hyper::header::{AUTHORIZATION, CONTENT_LENGTH, HeaderValue, IF_NONE_MATCH, PROXY_AUTHORIZATION, USER_AGENT};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use md5::{Digest as _, Md5};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpRequestBody, HttpResponse, HttpResponseBody, HttpService,
};

use super::aws::Signer;
use super::connect::{Connector, SILENCE};
use super::failure::Failure;
use super::trust;

/// The limit for error responses and for credentials.
const SMALL_BODY_BYTES_MAX: usize = 1 << 20;
/// Only the requests to the metadata services of AWS, Google and Azure have one of these headers.
const METADATA_HEADERS: [&str; 4] =
    ["x-aws-ec2-metadata-token-ttl-seconds", "x-aws-ec2-metadata-token", "metadata-flavor", "metadata"];

/// What differs between the services.
#[derive(Clone, Copy)]
pub(super) struct Dialect {
    /// The message for a machine that has neither credentials nor a metadata service.
    pub(super) no_credentials: &'static str,
    /// Whether uploads get a `Content-MD5`, because the library sends no checksum.
    pub(super) needs_md5: bool,
    /// Whether the completion of a multipart upload accepts `If-None-Match`, which the library does not send.
    pub(super) has_conditional_completion: bool,
    /// Whether an expired token may be replaced while the process runs.
    pub(super) has_renewable_tokens: bool,
}

#[derive(Clone)]
pub(super) struct Http {
    dialect: Dialect,
    connector: Connector,
    proxied: Client<Connector, HttpRequestBody>,
    /// For services on this machine, which a proxy would answer with the credentials of its own.
    direct: Client<Connector, HttpRequestBody>,
    has_metadata_service: Arc<AtomicBool>,
    /// Whether the store has accepted a bearer token.
    has_accepted_token: Arc<AtomicBool>,
    /// Set if the service needs a signature of the headers that are added here.
    signer: Option<Arc<Signer>>,
}

fn host_of(request: &HttpRequest) -> String {
    request.uri().authority().map(ToString::to_string).unwrap_or_default()
}

async fn small_body(host: &str, body: Incoming) -> Result<Bytes, Failure> {
    let collected = Limited::new(body, SMALL_BODY_BYTES_MAX).collect().await;
    Ok(collected.map_err(|e| Failure::of_connection(host, &*e))?.to_bytes())
}

async fn add_md5(request: &mut HttpRequest) {
    // Azure's signature with an account key covers this header, so it cannot be added afterwards.
    if request.headers().get(AUTHORIZATION).is_some_and(|value| value.as_bytes().starts_with(b"SharedKey")) {
        return;
    }
    let (mut body, mut md5) = (request.body().clone(), Md5::new());
    while let Some(Ok(frame)) = body.frame().await {
        md5.update(frame.into_data().unwrap_or_default());
    }
    let value = HeaderValue::try_from(STANDARD.encode(md5.finalize())).expect("Base64 is valid in a header");
    request.headers_mut().insert("content-md5", value);
}

impl Http {
    /// Reads the TLS and proxy settings. Only the CAs in `bundle` are trusted, if there is one.
    pub(super) fn new(dialect: Dialect, bundle: Option<&str>) -> Result<Self, String> {
        let connector = Connector::new(trust::configuration(bundle)?)?;
        let client = |connector| Client::builder(TokioExecutor::new()).pool_idle_timeout(SILENCE / 2).build(connector);
        let (proxied, direct) = (client(connector.clone()), client(connector.without_proxies()));
        let (has_metadata_service, has_accepted_token) = Default::default();
        Ok(Self { dialect, connector, proxied, direct, has_metadata_service, has_accepted_token, signer: None })
    }

    pub(super) fn signed_by(self, signer: Signer) -> Self {
        Self { signer: Some(Arc::new(signer)), ..self }
    }

    /// Sends a request for credentials, and returns the text of a successful response.
    pub(super) async fn fetch(&self, request: HttpRequest, is_direct: bool) -> Result<String, Failure> {
        let host = host_of(&request);
        let body = small_body(&host, self.send(request, is_direct).await?.into_body()).await?;
        Ok(String::from_utf8_lossy(&body).into_owned())
    }

    /// Returns a successful response. A redirect is a failure, because it would pass credentials to another host.
    async fn send(&self, mut request: HttpRequest, is_direct: bool) -> Result<hyper::Response<Incoming>, Failure> {
        let (host, length) = (host_of(&request), request.body().content_length());
        let login = self.connector.proxy_login(request.uri()).filter(|_| !is_direct);
        let has_body = [Method::PUT, Method::POST].contains(request.method());
        let headers = request.headers_mut();
        let has_token = headers.get(AUTHORIZATION).is_some_and(|value| value.as_bytes().starts_with(b"Bearer "));
        headers.insert(USER_AGENT, HeaderValue::from_static(concat!("quorate/", env!("CARGO_PKG_VERSION"))));
        headers.extend(login.map(|login| (PROXY_AUTHORIZATION, login)));
        if has_body {
            // hyper omits the length of an empty body, and some services require it.
            headers.insert(CONTENT_LENGTH, length.into());
        }
        let client = if is_direct { &self.direct } else { &self.proxied };
        let response = client.request(request).await.map_err(|e| Failure::of_connection(&host, &e))?;
        if response.status().is_success() {
            self.has_accepted_token.fetch_or(has_token, Ordering::Relaxed);
            return Ok(response);
        }
        // Without its error code, the response might be taken for a permanent failure.
        let (head, body) = response.into_parts();
        let failure = Failure::of_response(&host, &head, &String::from_utf8_lossy(&small_body(&host, body).await?));
        // Google and Azure report an expired token with 401. The library sends one after a suspend, which its clock
        // does not count.
        let is_stale = has_token && failure.has_status(401) && self.has_accepted_token.load(Ordering::Relaxed);
        let may_be_renewed = is_stale || (failure.is_expired_token() && self.dialect.has_renewable_tokens);
        Err(if may_be_renewed { Failure::temporary(failure) } else { failure })
    }

    async fn read_metadata(&self, request: HttpRequest) -> Result<HttpResponse, Failure> {
        let (host, path) = (host_of(&request), request.uri().path());
        let is_word = path.ends_with("/api/token") || path.ends_with("/security-credentials/");
        let (head, body) = self.send(request, true).await?.into_parts();
        let body = small_body(&host, body).await?.trim_ascii().to_vec();
        // The library puts AWS's token and role into its next requests, and panics if something else answered with a
        // page.
        let is_valid = |byte: &u8| byte.is_ascii_alphanumeric() || b"+=,.@_-/".contains(byte);
        if is_word && !((1..4096).contains(&body.len()) && body.iter().all(is_valid)) {
            return Err(Failure::temporary(format!("{host} sent no token or role")));
        }
        self.has_metadata_service.fetch_or(!is_word, Ordering::Relaxed);
        Ok(HttpResponse::from_parts(head, body.into()))
    }

    /// The metadata service is the last source of credentials. If it has never supplied any, the likely cause is that
    /// the user forgot to set them, and waiting would not help.
    fn metadata_failure(&self, failure: Failure) -> Failure {
        if failure.is_absent() && !self.has_metadata_service.load(Ordering::Relaxed) {
            return Failure::permanent(format!("{} (metadata service: {failure})", self.dialect.no_credentials));
        }
        // Azure's service responds with 410 for up to 70 s of an update.
        let failure = if failure.has_status(410) { Failure::temporary(failure) } else { failure };
        failure.within("cannot get credentials from the metadata service")
    }
}

#[async_trait]
impl HttpService for Http {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if METADATA_HEADERS.iter().any(|name| request.headers().contains_key(*name)) {
            return Ok(self.read_metadata(request).await.map_err(|failure| self.metadata_failure(failure))?);
        }
        let host = host_of(&request);
        let posted = request.uri().query().filter(|_| request.method() == Method::POST).unwrap_or_default();
        let (is_completion, is_batch) = (posted.starts_with("uploadId="), posted.contains("&comp=batch"));
        let signed_headers = request.headers().len();
        if is_completion && self.dialect.has_conditional_completion {
            request.headers_mut().insert(IF_NONE_MATCH, HeaderValue::from_static("*"));
        }
        if request.method() == Method::PUT && self.dialect.needs_md5 {
            add_md5(&mut request).await;
        }
        if let Some(signer) = self.signer.as_ref().filter(|_| request.headers().len() > signed_headers) {
            signer.sign(&mut request).await?;
        }
        let (mut head, body) = self.send(request, false).await?.into_parts();
        if !is_completion && !is_batch {
            let body = body.map_err(move |e| Failure::of_connection(&host, &e).into());
            return Ok(HttpResponse::from_parts(head, HttpResponseBody::new(body)));
        }
        // The result of S3's completion, and of Azure's batch with one deletion, is in the body of a successful
        // response.
        let body = small_body(&host, body).await?;
        let text = String::from_utf8_lossy(&body);
        let inner = text.split_once("\nHTTP/1.1 ").and_then(|(_, rest)| rest.get(..3)?.parse().ok());
        head.status = inner.unwrap_or(head.status);
        if !head.status.is_success() || text.contains("<Error>") {
            return Err(Failure::of_response(&host, &head, &text).into());
        }
        Ok(HttpResponse::from_parts(head, body.into()))
    }
}

impl HttpConnector for Http {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

impl fmt::Debug for Http {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Http").finish_non_exhaustive()
    }
}
