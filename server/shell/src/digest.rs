//! `quorate digest`: hashes a password for `superDigest` and for ACLs of the scheme digest.

use std::io::{self, BufRead as _, IsTerminal as _, Read as _, Write as _};

use quorate_core::tree::acl::digest_id;
use quorate_support::exit::Exit;
use quorate_support::{logging, output};
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};

use crate::args::Digest;

/// The maximum number of bytes read from standard input.
const INPUT_MAX: usize = 65_536;

/// Runs `quorate digest`.
#[must_use]
pub fn digest(options: &Digest) -> Exit {
    match credentials(&options.user) {
        Ok(credentials) => {
            output::print_line(&digest_id(credentials.as_bytes(), options.algorithm));
            Exit::Clean
        }
        Err(e) => {
            logging::print_error(&format!("error: {e}"));
            Exit::Invalid
        }
    }
}

/// Returns `USER:PASSWORD`. If the argument has no password, reads it from a prompt or from standard input.
fn credentials(argument: &str) -> Result<String, String> {
    let (user, password) = argument.split_once(':').map_or((argument, None), |(user, rest)| (user, Some(rest)));
    if user.is_empty() {
        return Err("the user name is empty; expected USER or USER:PASSWORD".to_owned());
    }
    let password = match password {
        Some(password) => Ok(password.to_owned()),
        None if io::stdin().is_terminal() => prompt(user),
        None => read_input(),
    };
    match password.map_err(|e| format!("cannot read the password: {e}"))? {
        password if password.is_empty() => Err("the password is empty".to_owned()),
        password => Ok(format!("{user}:{password}")),
    }
}

fn read_input() -> io::Result<String> {
    let mut text = String::new();
    io::stdin().lock().take(INPUT_MAX as u64 + 1).read_to_string(&mut text)?;
    let mut lines = text.lines();
    let password = lines.next().unwrap_or_default();
    if text.len() > INPUT_MAX || lines.any(|line| !line.is_empty()) {
        return Err(io::Error::other(format!("expected one line of at most {INPUT_MAX} bytes on standard input")));
    }
    Ok(password.to_owned())
}

/// Prompts for the password twice, with the terminal's echo turned off.
fn prompt(user: &str) -> io::Result<String> {
    let stdin = io::stdin();
    let original = tcgetattr(&stdin)?;
    let mut silent = original.clone();
    silent.local_modes.remove(LocalModes::ECHO);
    silent.local_modes.insert(LocalModes::ECHONL);
    tcsetattr(&stdin, OptionalActions::Now, &silent)?;
    let ask = |question: &str| {
        io::stderr().write_all(question.as_bytes())?;
        stdin.lock().lines().next().unwrap_or_else(|| Err(io::Error::other("end of input")))
    };
    let answers = ask(&format!("Password for {user}: ")).and_then(|first| Ok((first, ask("Repeat the password: ")?)));
    tcsetattr(&stdin, OptionalActions::Now, &original)?;
    match answers? {
        (first, second) if first == second => Ok(first),
        _ => Err(io::Error::other("the two entries differ")),
    }
}
