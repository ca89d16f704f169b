//! Settings for Azure Blob Storage.

use std::sync::Arc;

use object_store::azure::{AzureConfigKey as Key, MicrosoftAzure, MicrosoftAzureBuilder};

use super::environment::{base, endpoint, first_variable, header_text, variable};
use super::failure::Failure;
use super::http::{Dialect, Http};
use super::{renewal, retry};

pub(super) const ENDPOINT: &str = "AZURE_STORAGE_ENDPOINT";

const DIALECT: Dialect = Dialect {
    no_credentials: "no Azure credentials: set AZURE_STORAGE_KEY, AZURE_STORAGE_SAS_TOKEN, or AZURE_TENANT_ID with \
                     AZURE_CLIENT_ID and AZURE_CLIENT_SECRET",
    needs_md5: true,
    has_conditional_completion: false,
    has_renewable_tokens: false,
};

const URLS: [(Key, &str); 3] =
    [(Key::Endpoint, ENDPOINT), (Key::AuthorityHost, "AZURE_AUTHORITY_HOST"), (Key::MsiEndpoint, "IDENTITY_ENDPOINT")];

const SECRETS: [(Key, &[&str]); 4] = [
    (Key::AccessKey, &["AZURE_STORAGE_KEY", "AZURE_STORAGE_ACCOUNT_KEY"]),
    (Key::SasKey, &["AZURE_STORAGE_SAS_TOKEN"]),
    (Key::ClientSecret, &["AZURE_CLIENT_SECRET"]),
    (Key::FederatedTokenFile, &["AZURE_FEDERATED_TOKEN_FILE"]),
];

/// Names that become parts of URLs.
const NAMES: [(Key, &[&str]); 3] = [
    (Key::AccountName, &["AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_ACCOUNT_NAME"]),
    (Key::AuthorityId, &["AZURE_TENANT_ID"]),
    (Key::ClientId, &["AZURE_CLIENT_ID"]),
];

pub(super) fn open(container: &str) -> Result<MicrosoftAzure, String> {
    let mut builder = MicrosoftAzureBuilder::new()
        .with_container_name(container)
        .with_retry(retry::never())
        .with_http_connector(Http::new(DIALECT, None)?);
    for (key, name) in URLS {
        if let Some(url) = variable(name) {
            builder = builder.with_config(key, base(&endpoint(name, &url)?));
        }
    }
    for (key, names) in SECRETS {
        if let Some(value) = first_variable(names) {
            builder = builder.with_config(key, header_text(names[0], value)?);
        }
    }
    for (key, names) in NAMES {
        if let Some(value) = first_variable(names) {
            if !value.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c)) {
                return Err(format!("invalid {}: expected letters, digits, dots and hyphens", names[0]));
            }
            builder = builder.with_config(key, value);
        }
    }
    // The library reads this itself.
    header_text("IDENTITY_HEADER", std::env::var("IDENTITY_HEADER").unwrap_or_default())?;
    let has = |key| builder.get_config_value(&key).is_some();
    if !has(Key::AccountName) {
        return Err("set AZURE_STORAGE_ACCOUNT to the storage account; connection strings are not read".to_owned());
    }
    // The library would ignore half a login, and use the machine's identity instead.
    if (has(Key::ClientSecret) || has(Key::FederatedTokenFile)) && !(has(Key::ClientId) && has(Key::AuthorityId)) {
        return Err("an Azure client secret or token file also needs AZURE_TENANT_ID and AZURE_CLIENT_ID".to_owned());
    }
    // The library exposes its choice of credentials only as part of a client.
    let credentials = builder.clone().build().map(|client| renewal::patient(Arc::clone(client.credentials())));
    let client = credentials.and_then(|credentials| builder.with_credentials(credentials).build());
    client.map_err(|e| format!("cannot use the Azure settings: {}", Failure::from(e)))
}
