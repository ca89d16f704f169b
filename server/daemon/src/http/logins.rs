//! The tokens of console logins, and the throttle on guessed passwords.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read as _};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use super::access::Denial;

/// The maximum number of login tokens. Beyond it, the least recently used one is dropped.
const TOKENS_MAX: usize = 100;
/// A token expires when it is not used for this long.
const TOKEN_IDLE: Duration = Duration::from_secs(8 * 3600);
/// The number of random bytes in a token.
const TOKEN_BYTES: usize = 16;
/// After this many different credentials that match no ACL, the address that sent them is locked out for a while.
const FAILURES_MAX: usize = 5;
const LOCKOUT: Duration = Duration::from_secs(60);
/// The maximum number of addresses whose failed logins are remembered.
const ADDRESSES_MAX: usize = 1000;

/// A user name and password for digest authentication.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Login {
    /// The user name.
    pub name: String,
    /// `user:password`, as clients send it.
    pub auth: String,
}

impl Login {
    /// Creates credentials from `user:password`.
    pub fn new(auth: &str) -> Self {
        Self { name: auth.split(':').next().unwrap_or_default().to_owned(), auth: auth.to_owned() }
    }
}

/// Returns 128 random bits in hexadecimal.
pub fn token() -> io::Result<String> {
    let mut bytes = [0; TOKEN_BYTES];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(bytes.iter().map(|byte| format!("{byte:02x}")).collect())
}

/// Whether this server could have issued the token. A reverse proxy may pass on tokens of its own.
pub(super) fn is_token(text: &str) -> bool {
    text.len() == 2 * TOKEN_BYTES && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Logins by their tokens, with the time of their last use.
#[derive(Default)]
pub(super) struct Tokens(BTreeMap<String, (Login, Instant)>);

impl Tokens {
    pub(super) fn issue(&mut self, login: Login) -> io::Result<String> {
        self.0.retain(|_, (_, used)| used.elapsed() < TOKEN_IDLE);
        if self.0.len() >= TOKENS_MAX {
            let oldest = self.0.iter().min_by_key(|(_, (_, used))| *used).map(|(token, _)| token.clone());
            oldest.and_then(|token| self.0.remove(&token));
        }
        let token = token()?;
        self.0.insert(token.clone(), (login, Instant::now()));
        Ok(token)
    }

    pub(super) fn revoke(&mut self, token: &str) {
        self.0.remove(token);
    }

    pub(super) fn find(&mut self, token: &str) -> Option<Login> {
        let (login, used) = self.0.get_mut(token).filter(|(_, used)| used.elapsed() < TOKEN_IDLE)?;
        *used = Instant::now();
        Some(login.clone())
    }
}

/// For each address, the hashes of credentials that matched nothing, and when the last one was added.
///
/// Repeating the same credentials is not a guess. A successful login clears nothing, because anyone who has one valid
/// password could then guess others without a limit.
#[derive(Default)]
pub(super) struct Throttle(BTreeMap<IpAddr, (BTreeSet<String>, Instant)>);

impl Throttle {
    /// Fails with status 429 if this address is locked out.
    pub(super) fn check(&mut self, remote: IpAddr) -> Result<(), Denial> {
        self.0.retain(|_, (_, last)| last.elapsed() < LOCKOUT);
        let Some((_, last)) = self.0.get(&remote).filter(|(tried, _)| tried.len() >= FAILURES_MAX) else {
            return Ok(());
        };
        let seconds = LOCKOUT.saturating_sub(last.elapsed()).as_secs() + 1;
        Err(Denial::new(
            429,
            format!(
                "too many failed logins: {FAILURES_MAX} logins from this address matched no ACL; try again in \
                 {seconds} s"
            ),
        ))
    }

    pub(super) fn failed(&mut self, remote: IpAddr, hash: &str) {
        if self.0.len() >= ADDRESSES_MAX && !self.0.contains_key(&remote) {
            let oldest = self.0.iter().min_by_key(|(_, (_, last))| *last).map(|(address, _)| *address);
            oldest.and_then(|address| self.0.remove(&address));
        }
        let (tried, last) = self.0.entry(remote).or_insert_with(|| (BTreeSet::new(), Instant::now()));
        if tried.insert(hash.to_owned()) {
            *last = Instant::now();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_different_guesses_count() {
        let mut throttle = Throttle::default();
        let (one, other) = (IpAddr::from([10, 0, 0, 7]), IpAddr::from([10, 0, 0, 8]));
        for n in 0..FAILURES_MAX {
            assert!(throttle.check(one).is_ok());
            throttle.failed(one, &n.to_string());
            throttle.failed(other, "the same");
        }
        assert_eq!(throttle.check(one).unwrap_err().status, 429);
        assert!(throttle.check(other).is_ok());
        (0..2000).for_each(|n| throttle.failed(std::net::Ipv4Addr::from_bits(n).into(), "x"));
        assert_eq!(throttle.0.len(), ADDRESSES_MAX);
    }

    #[test]
    fn tokens_are_bounded_and_can_be_revoked() {
        let mut tokens = Tokens::default();
        let token = tokens.issue(Login::new("ops:right")).unwrap();
        assert!(is_token(&token));
        assert_eq!(tokens.find(&token).unwrap().name, "ops");
        tokens.revoke(&token);
        assert_eq!(tokens.find(&token), None);
        (0..300).for_each(|n| _ = tokens.issue(Login::new(&format!("ops:{n}"))));
        assert_eq!(tokens.0.len(), TOKENS_MAX);
    }
}
