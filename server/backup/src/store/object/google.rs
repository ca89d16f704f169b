//! Settings for Google Cloud Storage.

use std::env;
use std::sync::Arc;

use hyper::http::uri::Authority;
use object_store::gcp::{GoogleCloudStorage, GoogleCloudStorageBuilder};

use super::environment::{base, endpoint, variable};
use super::failure::Failure;
use super::http::{Dialect, Http};
use super::{renewal, retry};

pub(super) const ENDPOINT: &str = "GOOGLE_BASE_URL";

const DIALECT: Dialect = Dialect {
    no_credentials: "no Google credentials: set GOOGLE_APPLICATION_CREDENTIALS to the key file of a service account",
    needs_md5: true,
    has_conditional_completion: false,
    has_renewable_tokens: false,
};

pub(super) fn open(bucket: &str) -> Result<GoogleCloudStorage, String> {
    let mut builder = GoogleCloudStorageBuilder::new()
        .with_bucket_name(bucket)
        // Objects are deleted one at a time, and a private endpoint may not have the API for batches.
        .with_disable_bulk_delete(true)
        .with_retry(retry::never())
        .with_http_connector(Http::new(DIALECT, None)?);
    if let Some(url) = variable(ENDPOINT) {
        builder = builder.with_base_url(base(&endpoint(ENDPOINT, &url)?));
    }
    if let Some(file) = variable("GOOGLE_APPLICATION_CREDENTIALS") {
        builder = builder.with_application_credentials(file);
    }
    if let Some(key) = variable("GOOGLE_SERVICE_ACCOUNT_KEY") {
        // The parser's message for a JSON string would quote it.
        if !key.starts_with('{') {
            return Err("GOOGLE_SERVICE_ACCOUNT_KEY: expected the JSON object from a key file".to_owned());
        }
        builder = builder.with_service_account_key(key);
    }
    for name in ["GCE_METADATA_HOST", "GCE_METADATA_ROOT", "GCE_METADATA_IP"] {
        // The library reads these itself, and panics if they make no URL.
        if env::var(name).is_ok_and(|host| host.parse::<Authority>().is_err()) {
            return Err(format!("invalid {name}: expected HOST or HOST:PORT"));
        }
    }
    // The library exposes its choice of credentials only as part of a client.
    let credentials = builder.clone().build().map(|client| renewal::patient(Arc::clone(client.credentials())));
    credentials.and_then(|credentials| builder.with_credentials(credentials).build()).map_err(|e| {
        let cause = Failure::from(e);
        format!("cannot use the Google credentials: {cause}; expected the key of a service account or a gcloud login")
    })
}
