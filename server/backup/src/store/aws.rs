//! Settings for S3, from the environment variables and files that the AWS tools use.
//!
//! No metadata service is ever asked: a backup must not go wherever a machine's role happens to allow.

use std::env;
use std::path::PathBuf;

use quorate_support::input::{self, Limit};

use rusty_s3::Credentials;

pub(super) fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

/// Returns a key of the selected profile in `~/.aws/credentials` or `~/.aws/config`.
fn in_profile(key: &str) -> Option<String> {
    let profile = variable("AWS_PROFILE").unwrap_or_else(|| "default".to_owned());
    [("AWS_SHARED_CREDENTIALS_FILE", "credentials"), ("AWS_CONFIG_FILE", "config")].into_iter().find_map(
        |(name, file)| {
            let default = || Some(PathBuf::from(variable("HOME")?).join(".aws").join(file));
            let path = variable(name).map(PathBuf::from).or_else(default)?;
            let text = input::read_text(path, Limit::CONFIGURATION).ok()?;
            let mut is_selected = false;
            text.lines().map(str::trim).find_map(|line| {
                if let Some((section, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
                    is_selected = section.strip_prefix("profile ").unwrap_or(section).trim() == profile;
                }
                let (name, value) = line.split_once('=').filter(|_| is_selected)?;
                name.trim().eq_ignore_ascii_case(key).then(|| value.trim().to_owned())
            })
        },
    )
}

/// Returns the first of these variables that is set, or else the profile's key.
pub(super) fn setting(variables: &[&str], key: &str) -> Option<String> {
    variables.iter().find_map(|name| variable(name)).or_else(|| in_profile(key))
}

/// Reads the credentials. Each request does this, so that a file with temporary credentials can be renewed.
pub(super) fn credentials() -> Result<Credentials, String> {
    let read = |get: &dyn Fn(&str) -> Option<String>| {
        let (key, secret) = (get("AWS_ACCESS_KEY_ID")?, get("AWS_SECRET_ACCESS_KEY")?);
        Some(match get("AWS_SESSION_TOKEN") {
            Some(token) => Credentials::new_with_token(key, secret, token),
            None => Credentials::new(key, secret),
        })
    };
    read(&variable).or_else(|| read(&in_profile)).ok_or_else(|| {
        "no S3 credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or put them in ~/.aws/credentials"
            .to_owned()
    })
}
