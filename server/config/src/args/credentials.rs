//! Command-line options for digest authentication.

use clap::Args;
use clap::builder::{PathBufValueParser, TypedValueParser as _};
use quorate_support::input::{self, Limit};

/// The environment variable that holds the credentials if no option does.
pub const LOGIN_VARIABLE: &str = "QUORATE_LOGIN";

/// The digest credentials of a remote command.
#[derive(Clone, Debug, Default, Args)]
pub struct Credentials {
    /// Digest credentials, which other users of this machine can see in the process list [default: QUORATE_LOGIN]
    #[arg(long, value_name = "USER:PASSWORD")]
    login: Option<String>,
    /// File that holds USER:PASSWORD, which keeps the password out of the process list
    #[arg(long, value_name = "FILE", conflicts_with = "login", value_parser = PathBufValueParser::new().try_map(read))]
    login_file: Option<String>,
}

impl Credentials {
    /// Returns the `USER:PASSWORD` that an option gives.
    #[must_use]
    pub fn given(&self) -> Option<String> {
        self.login.clone().or_else(|| self.login_file.clone())
    }

    /// Returns the `USER:PASSWORD` that an option or else the environment gives.
    #[must_use]
    pub fn digest(&self) -> Option<String> {
        self.given().or_else(|| std::env::var(LOGIN_VARIABLE).ok().filter(|login| !login.is_empty()))
    }

    /// Reads the credentials from `file`, unless an option or the environment gives some.
    pub fn or_read(&mut self, file: &std::path::Path) -> Result<(), String> {
        if self.digest().is_none() {
            self.login_file = Some(read(file.to_owned()).map_err(|why| format!("{}: {why}", file.display()))?);
        }
        Ok(())
    }
}

fn read(file: std::path::PathBuf) -> Result<String, String> {
    let text = input::read_text(&file, Limit::VALUE).map_err(|e| e.to_string())?;
    let login = text.trim_end_matches(['\r', '\n']);
    if !login.contains(':') || login.contains(char::is_control) {
        return Err("the credentials must be one line of the form USER:PASSWORD".to_owned());
    }
    Ok(login.to_owned())
}
