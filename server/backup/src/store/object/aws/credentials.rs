//! Gets the credentials for S3 from their source, and renews them.
//!
//! The library's providers serve web identities and instances. It has none for profiles, processes and roles, and its
//! provider for containers works only with a token file.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use hyper::Request;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE};
use jiff::Timestamp;
use object_store::CredentialProvider;
use object_store::aws::{
    AmazonS3Builder, AmazonS3ConfigKey as Key, AwsAuthorizer, AwsCredential, AwsCredentialProvider,
};
use object_store::client::HttpRequestBody;
use quorate_support::input::{self, Limit};
use tokio::sync::Mutex;
use url::{Url, form_urlencoded};

use super::process;
use super::profile::Profile;
use super::source::{Role, Source, keys};
use crate::store::object::environment::{base, header_text, variable};
use crate::store::object::failure::{Failure, element};
use crate::store::object::http::Http;
use crate::store::object::retry;

/// Credentials are renewed this long before they expire, or after half their lifetime if that is later.
const RENEWAL_MARGIN: Duration = Duration::from_secs(300);

/// What requests for credentials need.
#[derive(Clone)]
pub(super) struct Services {
    pub(super) http: Http,
    pub(super) sts: Url,
    pub(super) region: String,
}

enum Origin {
    Fixed(Arc<AwsCredential>),
    Profile(String),
    Process(Vec<String>),
    Role(Role, Box<Provider>),
    Container(Url),
    Library(AwsCredentialProvider),
}

#[derive(Clone)]
struct Issued {
    credential: Arc<AwsCredential>,
    /// By the wall clock, which unlike the monotonic one advances while the machine is suspended.
    renew_at: Timestamp,
}

pub(super) struct Provider {
    origin: Origin,
    services: Services,
    cached: Mutex<Option<Issued>>,
}

impl Services {
    pub(super) fn provider(&self, source: Source) -> Result<Provider, String> {
        // The library exposes its providers only as part of a client, which is never used.
        let builder = AmazonS3Builder::new().with_bucket_name("unused").with_retry(retry::never());
        let builder = builder.with_http_connector(self.http.clone());
        let library = |builder: AmazonS3Builder| {
            builder.build().map(|client| Origin::Library(Arc::clone(client.credentials()))).map_err(|e| e.to_string())
        };
        let origin = match source {
            Source::Environment(credential) => Origin::Fixed(Arc::new(credential)),
            Source::Profile(name) => Origin::Profile(name),
            Source::Process(words) => Origin::Process(words),
            Source::Role(role, origin) => Origin::Role(role, Box::new(self.provider(*origin)?)),
            Source::Container(url) => Origin::Container(url),
            Source::WebIdentity(role, file) => {
                // The library puts the token into a URL, and panics if that gets too long.
                let token = input::read_text(&file, Limit::VALUE);
                if token.map_err(|e| format!("cannot read the web identity token {file}: {e}"))?.len() > 20_000 {
                    return Err(format!("{file} is too large for a web identity token"));
                }
                library(
                    builder
                        .with_config(Key::WebIdentityTokenFile, file)
                        .with_config(Key::RoleArn, role.arn)
                        .with_config(Key::RoleSessionName, role.session)
                        .with_config(Key::StsEndpoint, self.sts.as_str()),
                )?
            }
            Source::Instance(None) => library(builder)?,
            Source::Instance(Some(url)) => library(builder.with_metadata_endpoint(base(&url)))?,
        };
        Ok(Provider { origin, services: self.clone(), cached: Mutex::default() })
    }

    async fn assume(&self, role: &Role, credential: &AwsCredential) -> Result<Issued, Failure> {
        let body = form_urlencoded::Serializer::new(String::new())
            .extend_pairs([("Action", "AssumeRole"), ("Version", "2011-06-15")])
            .extend_pairs([("RoleArn", &role.arn), ("RoleSessionName", &role.session)])
            .extend_pairs(role.external_id.iter().map(|id| ("ExternalId", id)))
            .extend_pairs(role.seconds.iter().map(|seconds| ("DurationSeconds", seconds)))
            .finish();
        let request = Request::post(self.sts.as_str()).header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        let mut request = request.body(body.into()).map_err(Failure::permanent)?;
        AwsAuthorizer::new(credential, "sts", &self.region).try_authorize(&mut request, None)?;
        let xml = self.http.fetch(request, false).await?;
        Issued::from_fields(|name| element(&xml, name)).map_err(Failure::permanent)
    }

    async fn ask_container(&self, url: &Url) -> Result<Issued, Failure> {
        let token = match variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE") {
            Some(file) => Some(
                input::read_text(&file, Limit::VALUE)
                    .map_err(|e| Failure::permanent(format!("cannot read the token {file}: {e}")))?,
            ),
            None => variable("AWS_CONTAINER_AUTHORIZATION_TOKEN"),
        };
        let request = token.iter().fold(Request::get(url.as_str()), |to, token| to.header(AUTHORIZATION, token.trim()));
        let request = request.body(HttpRequestBody::empty()).map_err(Failure::permanent)?;
        Issued::from_json(&self.http.fetch(request, url.scheme() == "http").await?).map_err(Failure::permanent)
    }
}

impl Issued {
    /// Makes the next request ask the origin again.
    const fn uncached(credential: Arc<AwsCredential>) -> Self {
        Self { credential, renew_at: Timestamp::MIN }
    }

    /// Reads the fields that STS, container agents and processes have in common.
    fn from_fields<'a>(field: impl Fn(&str) -> Option<&'a str>) -> Result<Self, String> {
        let optional = |name| field(name).filter(|value| !value.is_empty());
        let text = |name| optional(name).map(|value| header_text(name, value.to_owned())).transpose();
        let required = |name| text(name)?.ok_or_else(|| format!("the answer has no {name}"));
        let (key_id, secret_key) = (required("AccessKeyId")?, required("SecretAccessKey")?);
        let credential =
            Arc::new(AwsCredential { key_id, secret_key, token: text("SessionToken")?.or(text("Token")?) });
        let Some(expiry) = optional("Expiration") else { return Ok(Self { credential, renew_at: Timestamp::MAX }) };
        let expiry: Timestamp =
            expiry.parse().map_err(|_| "the Expiration is not a time such as 2030-01-31T12:00:00Z")?;
        let lifetime = Duration::try_from(expiry.duration_since(Timestamp::now())).unwrap_or_default();
        Ok(Self { credential, renew_at: expiry.checked_sub(RENEWAL_MARGIN.min(lifetime / 2)).unwrap_or(expiry) })
    }

    fn from_json(text: &str) -> Result<Self, String> {
        let json: serde_json::Value = serde_json::from_str(text).map_err(|_| "the answer is not JSON")?;
        if json.get("Version").is_some_and(|version| version != 1) {
            return Err("the answer's Version is not 1".to_owned());
        }
        Self::from_fields(|name| json[name].as_str())
    }
}

impl Provider {
    async fn issue(&self) -> Result<Issued, Failure> {
        match &self.origin {
            Origin::Fixed(credential) => Ok(Issued::uncached(Arc::clone(credential))),
            Origin::Library(provider) => {
                let credential = provider.get_credential().await?;
                for value in credential.token.iter().chain([&credential.key_id]) {
                    header_text("a credential", value.clone()).map_err(Failure::permanent)?;
                }
                Ok(Issued::uncached(credential))
            }
            // Each request reads the files, so that temporary credentials in them can be renewed.
            Origin::Profile(name) => Profile::read(name)
                .and_then(|profile| keys(|key| profile.get(key))?.ok_or_else(|| "its keys are gone".to_owned()))
                .map(|credential| Issued::uncached(Arc::new(credential)))
                .map_err(|e| Failure::permanent(format!("cannot use the AWS profile {name:?}: {e}"))),
            Origin::Process(words) => {
                let (program, words) = (&words[0], words.clone());
                let output = tokio::task::spawn_blocking(move || process::run(&words)).await;
                let parse =
                    |text: String| Issued::from_json(&text).map_err(|e| format!("credential_process {program}: {e}"));
                output.map_err(Failure::permanent)?.and_then(parse).map_err(Failure::permanent)
            }
            Origin::Role(role, origin) => {
                let assumed = self.services.assume(role, &*origin.get_credential().await?).await;
                assumed.map_err(|failure| failure.within(&format!("cannot assume the role {}", role.arn)))
            }
            Origin::Container(url) => {
                let issued = self.services.ask_container(url).await;
                issued.map_err(|failure| failure.within("cannot get the container's credentials"))
            }
        }
    }
}

#[async_trait]
impl CredentialProvider for Provider {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let mut cached = self.cached.lock().await;
        let issued = match cached.clone().filter(|issued| Timestamp::now() < issued.renew_at) {
            Some(issued) => issued,
            None => self.issue().await?,
        };
        Ok(Arc::clone(&cached.insert(issued).credential))
    }
}

impl fmt::Debug for Provider {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Provider").finish_non_exhaustive()
    }
}
