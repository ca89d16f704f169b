//! Reads and checks settings from the environment.

use std::env;

use hyper::Uri;
use url::Url;

/// Returns a variable without surrounding white space, which secrets from files often have. An empty one is not set.
pub(super) fn variable(name: &str) -> Option<String> {
    env::var(name).ok().map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
}

/// Returns the first of these variables that is set.
pub(super) fn first_variable(names: &[&str]) -> Option<String> {
    names.iter().find_map(|name| variable(name))
}

/// Checks a value that becomes part of a header. The library would panic on some others.
pub(super) fn header_text(what: &str, value: String) -> Result<String, String> {
    let is_valid = value.bytes().all(|byte| (b' '..=b'~').contains(&byte));
    is_valid.then_some(value).ok_or_else(|| format!("{what} has a line break or another character that is not allowed"))
}

/// Parses the URL of a service, and drops its user, password, query and fragment. The error does not quote these
/// secrets.
pub(super) fn endpoint(what: &str, text: &str) -> Result<Url, String> {
    let cleaned = Url::parse(text).ok().filter(|url| ["http", "https"].contains(&url.scheme())).and_then(|mut url| {
        url.set_query(None);
        url.set_fragment(None);
        url.set_username("").and(url.set_password(None)).ok()?;
        url.as_str().parse::<Uri>().is_ok().then_some(url)
    });
    cleaned.ok_or_else(|| format!("invalid {what}: expected a URL such as https://storage.example.com"))
}

/// Returns a URL in the form to which the library appends paths.
pub(super) fn base(url: &Url) -> &str {
    url.as_str().trim_end_matches('/')
}
