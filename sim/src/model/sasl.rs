//! Models DIGEST-MD5 (RFC 2831; docs/protocol/client.md 9.3). It shares no code with the core, so a mistake in the
//! hash cannot cancel itself out between a server and a simulated client.

use md5::{Digest, Md5};

use super::LOGINS;

pub(crate) const REALM: &str = "zk-sasl-md5";
pub(crate) const URI: &str = "zookeeper/zk-sasl-md5";
/// The most bytes in a response.
pub(crate) const RESPONSE_MAX: usize = 4096;
/// The number of characters in a server's nonce.
const NONCE_LEN: usize = 40;

/// What both sides put into their proofs.
#[derive(Clone, Copy)]
pub(crate) struct Exchange<'a> {
    pub(crate) user: &'a str,
    pub(crate) password: &'a str,
    pub(crate) nonce: &'a [u8],
    pub(crate) cnonce: &'a [u8],
    pub(crate) authzid: Option<&'a [u8]>,
}

impl Exchange<'_> {
    /// Returns the value of the client's `response` directive.
    pub(crate) fn response(&self) -> String {
        self.proof("AUTHENTICATE")
    }

    /// Returns the value of the server's `rspauth` directive.
    pub(crate) fn rspauth(&self) -> String {
        self.proof("")
    }

    fn proof(&self, method: &str) -> String {
        let hash = |parts: &[&[u8]]| -> [u8; 16] { Md5::digest(parts.join(&b':')).into() };
        let hex = |parts: &[&[u8]]| format!("{:032x}", u128::from_be_bytes(hash(parts)));
        let secret = hash(&[&latin1(self.user), REALM.as_bytes(), &latin1(self.password)]);
        let a1: Vec<&[u8]> = [&secret[..], self.nonce, self.cnonce].into_iter().chain(self.authzid).collect();
        let (a1, a2) = (hex(&a1), hex(&[method.as_bytes(), URI.as_bytes()]));
        hex(&[a1.as_bytes(), self.nonce, b"00000001", self.cnonce, b"auth", a2.as_bytes()])
    }
}

/// Encodes a text in ISO 8859-1 if it can, and otherwise in UTF-8.
pub(crate) fn latin1(text: &str) -> Vec<u8> {
    if text.chars().all(|c| c <= '\u{ff}') { text.chars().map(|c| c as u8).collect() } else { text.into() }
}

/// Returns the nonce of a challenge, if the challenge has exactly ZooKeeper's form.
pub(crate) fn nonce_of(challenge: &[u8]) -> Option<&[u8]> {
    let rest = challenge.strip_prefix(b"realm=\"zk-sasl-md5\",nonce=\"")?;
    rest.strip_suffix(b"\",charset=utf-8,algorithm=md5-sess").filter(|nonce| nonce.len() == NONCE_LEN)
}

/// Splits a token at the commas outside quotes.
fn elements(token: &[u8]) -> impl Iterator<Item = &[u8]> {
    let (mut is_quoted, mut is_escaped) = (false, false);
    let elements = token.split(move |byte| {
        is_quoted ^= *byte == b'"' && !is_escaped;
        is_escaped = is_quoted && *byte == b'\\' && !is_escaped;
        *byte == b',' && !is_quoted
    });
    elements.map(<[u8]>::trim_ascii).filter(|element| !element.is_empty())
}

/// Parses `name=value` or `name="value"`.
fn directive(element: &[u8]) -> Option<(&[u8], Vec<u8>)> {
    let (name, value) = element.split_at(element.iter().position(|byte| *byte == b'=')?);
    let (name, value) = (name.trim_ascii(), value[1..].trim_ascii());
    let has_space = |text: &[u8]| text.iter().any(u8::is_ascii_whitespace);
    if name.is_empty() || has_space(name) || name.contains(&b'"') {
        return None;
    }
    let Some(quoted) = value.strip_prefix(b"\"") else { return (!has_space(value)).then(|| (name, value.into())) };
    let (mut rest, mut value) = (quoted.iter(), Vec::new());
    loop {
        match rest.next()? {
            b'"' => return rest.next().is_none().then_some((name, value)),
            b'\\' => value.push(*rest.next()?),
            byte => value.push(*byte),
        }
    }
}

/// Returns the user that a response to the challenge with this nonce proves, and the server's last token.
pub(crate) fn verify(token: &[u8], nonce: &[u8]) -> Option<(&'static str, String)> {
    let all: Vec<(&[u8], Vec<u8>)> = elements(token).map(directive).collect::<Option<_>>()?;
    let is_repeated = |i: usize| all[..i].iter().any(|(name, _)| *name == all[i].0);
    if token.len() > RESPONSE_MAX || (0..all.len()).any(is_repeated) {
        return None;
    }
    let get = |name: &str| all.iter().find(|(known, _)| *known == name.as_bytes()).map(|(_, value)| &value[..]);
    let name: String = match get("charset") {
        None => get("username")?.iter().map(|byte| char::from(*byte)).collect(),
        Some(b"utf-8") => String::from_utf8(get("username")?.into()).ok()?,
        Some(_) => return None,
    };
    let (user, password) = LOGINS.iter().copied().find(|(user, _)| *user == name)?;
    let exchange = Exchange { user, password, nonce, cnonce: get("cnonce")?, authzid: get("authzid") };
    let is_valid = get("realm")? == REALM.as_bytes()
        && get("nonce")? == nonce
        && get("nc")? == b"00000001"
        && get("digest-uri")? == URI.as_bytes()
        && get("qop").is_none_or(|qop| qop == b"auth")
        && get("response")? == exchange.response().as_bytes();
    is_valid.then(|| (user, format!("rspauth={}", exchange.rspauth())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_right_password_for_the_right_nonce_is_accepted() {
        let token = |password, nonce| {
            let proof = Exchange { user: "ann", password, nonce, cnonce: b"c,\"", authzid: None }.response();
            let head = format!(r#"username="ann", realm={REALM},,nonce=n,nc=00000001,cnonce="c,\"",digest-uri={URI}"#);
            format!("{head},response={proof}")
        };
        assert_eq!(verify(token("a", b"n").as_bytes(), b"n").map(|(user, _)| user), Some("ann"));
        assert_eq!(verify(token("b", b"n").as_bytes(), b"n"), None);
        assert_eq!(verify(token("a", b"m").as_bytes(), b"n"), None);
        assert_eq!(verify((token("a", b"n") + ",nc=00000001").as_bytes(), b"n"), None);
    }
}
