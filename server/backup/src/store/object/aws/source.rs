//! Chooses where the credentials for S3 come from.

use object_store::aws::AwsCredential;
use url::Url;

use super::NO_CREDENTIALS;
use super::process;
use super::profile::Profile;
use crate::store::object::environment::{endpoint, header_text, variable};

/// The address at which ECS serves a task's credentials.
const ECS_AGENT: &str = "http://169.254.170.2";
/// The addresses of the agents of ECS and EKS.
const AGENT_HOSTS: [&str; 3] = ["169.254.170.2", "169.254.170.23", "[fd00:ec2::23]"];

pub(super) enum Source {
    Environment(AwsCredential),
    /// The keys in the profile of this name.
    Profile(String),
    /// A program and its arguments.
    Process(Vec<String>),
    /// A role that is assumed with other credentials.
    Role(Role, Box<Self>),
    /// A role that is assumed with the token in a file.
    WebIdentity(Role, String),
    Container(Url),
    /// The metadata service, at another address than usual if there is one.
    Instance(Option<Url>),
}

pub(super) struct Role {
    pub(super) arn: String,
    pub(super) session: String,
    pub(super) external_id: Option<String>,
    pub(super) seconds: Option<String>,
}

/// Builds credentials from the values of `aws_access_key_id` and its companions. Returns `None` unless both keys exist.
pub(super) fn keys(get: impl Fn(&str) -> Option<String>) -> Result<Option<AwsCredential>, String> {
    let read = |name| get(name).map(|value| header_text(name, value)).transpose();
    let (pair, token) = (read("aws_access_key_id")?.zip(get("aws_secret_access_key")), read("aws_session_token")?);
    Ok(pair.map(|(key_id, secret_key)| AwsCredential { key_id, secret_key, token }))
}

fn environment() -> Result<Option<Source>, String> {
    Ok(keys(|name| variable(&name.to_uppercase()))?.map(Source::Environment))
}

fn has_a_key(get: impl Fn(&str) -> Option<String>) -> bool {
    get("aws_access_key_id").or_else(|| get("aws_secret_access_key")).is_some()
}

fn role(arn: String, session: Option<String>) -> Role {
    Role { arn, session: session.unwrap_or_else(|| "quorate-backup".to_owned()), external_id: None, seconds: None }
}

fn web_identity() -> Result<Option<Source>, String> {
    let Some(file) = variable("AWS_WEB_IDENTITY_TOKEN_FILE") else { return Ok(None) };
    let arn = variable("AWS_ROLE_ARN").ok_or("AWS_WEB_IDENTITY_TOKEN_FILE also needs AWS_ROLE_ARN")?;
    Ok(Some(Source::WebIdentity(role(arn, variable("AWS_ROLE_SESSION_NAME")), file)))
}

fn container() -> Result<Option<Source>, String> {
    const FULL: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
    let relative = variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI").map(|path| format!("{ECS_AGENT}{path}"));
    let Some(text) = relative.or_else(|| variable(FULL)) else { return Ok(None) };
    let mut url = endpoint("URI of the container's credentials", &text)?;
    url.set_query(text.split_once('?').map(|(_, query)| query));
    let host = url.host_str().unwrap_or_default();
    let is_loopback = host.trim_matches(['[', ']']).parse().is_ok_and(|ip: std::net::IpAddr| ip.is_loopback());
    // The AWS tools have the same rule, because the token and the credentials would cross the network unencrypted.
    if url.scheme() == "http" && !is_loopback && host != "localhost" && !AGENT_HOSTS.contains(&host) {
        return Err(format!("{FULL} must use https, loopback, or the address of the ECS or EKS agent"));
    }
    Ok(Some(Source::Container(url)))
}

fn instance(profile: &Profile) -> Result<Source, String> {
    const ENDPOINT: &str = "AWS_EC2_METADATA_SERVICE_ENDPOINT";
    if variable("AWS_EC2_METADATA_DISABLED").is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        return Err(NO_CREDENTIALS.to_owned());
    }
    let url = profile.setting(&[ENDPOINT], "ec2_metadata_service_endpoint");
    Ok(Source::Instance(url.map(|url| endpoint(ENDPOINT, &url)).transpose()?))
}

/// Returns the source of a profile that has `role_arn`. `users` are the profiles whose roles depend on it.
fn assumed(profile: &Profile, arn: String, users: &[&str]) -> Result<Source, String> {
    if profile.get("mfa_serial").is_some() {
        return Err("mfa_serial needs a code from a person; use a role without MFA, or credential_process".to_owned());
    }
    let (external_id, seconds) = (profile.get("external_id"), profile.get("duration_seconds"));
    let role = Role { external_id, seconds, ..role(arn, profile.get("role_session_name")) };
    let origins = ["source_profile", "credential_source", "web_identity_token_file"].map(|key| profile.get(key));
    let origin = match origins {
        [None, None, Some(file)] => return Ok(Source::WebIdentity(role, file)),
        [Some(name), None, None] => {
            let users = [users, &[&profile.name]].concat();
            let found = of_profile(&profile.source(&name)?, &users);
            let found = found.map_err(|e| format!("source_profile {name:?}: {e}"))?;
            found.ok_or_else(|| format!("its source_profile {name:?} has no credentials; add them"))?
        }
        [None, Some(name), None] => {
            let found = match name.as_str() {
                "Environment" => environment()?,
                "EcsContainer" => container()?,
                "Ec2InstanceMetadata" => Some(instance(profile)?),
                _ => {
                    return Err("credential_source must be Environment, EcsContainer or Ec2InstanceMetadata".to_owned());
                }
            };
            found.ok_or_else(|| format!("its credential_source is {name}, but the variables for that are not set"))?
        }
        _ => {
            let keys = "source_profile, credential_source and web_identity_token_file";
            return Err(format!("role_arn needs exactly one of {keys}"));
        }
    };
    Ok(Source::Role(role, Box::new(origin)))
}

fn of_profile(profile: &Profile, users: &[&str]) -> Result<Option<Source>, String> {
    let has_keys = keys(|key| profile.get(key))?.is_some();
    // The keys of a source profile have precedence over its role, so a profile can be its own source.
    if let Some(arn) = profile.get("role_arn").filter(|_| users.is_empty() || !has_keys) {
        if users.contains(&profile.name.as_str()) {
            return Err("the source profiles form a cycle; give one of them keys".to_owned());
        }
        return assumed(profile, arn, users).map(Some);
    }
    if has_keys {
        return Ok(Some(Source::Profile(profile.name.clone())));
    }
    if let Some(command) = profile.get("credential_process") {
        return Ok(Some(Source::Process(process::words(&command)?)));
    }
    if has_a_key(|key| profile.get(key)) {
        return Err("it needs both aws_access_key_id and aws_secret_access_key".to_owned());
    }
    let find = |keys: &[&'static str]| keys.iter().copied().find(|key| profile.get(key).is_some());
    if let Some(key) = find(&["sso_session", "sso_start_url", "sso_account_id", "login_session"]) {
        let command = format!("aws configure export-credentials --profile {} --format process", profile.name);
        return Err(format!("{key} is not supported; use another profile with `credential_process = {command}`"));
    }
    match find(&["source_profile", "credential_source", "web_identity_token_file"]) {
        Some(key) => Err(format!("{key} also needs role_arn")),
        None => Ok(None),
    }
}

impl Source {
    /// Returns the first source that is configured. One that is incomplete is an error: the next source would act under
    /// another identity than the user intended.
    pub(super) fn choose(profile: &Profile) -> Result<Self, String> {
        if let Some(source) = environment()? {
            return Ok(source);
        }
        let unusable = |e| format!("cannot use the AWS profile {:?}: {e}", profile.name);
        if let Some(source) = of_profile(profile, &[]).map_err(unusable)? {
            return Ok(source);
        }
        if has_a_key(|name| variable(&name.to_uppercase())) {
            return Err("set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or neither".to_owned());
        }
        if let Some(source) = web_identity()? {
            return Ok(source);
        }
        container()?.map_or_else(|| instance(profile), Ok)
    }
}
