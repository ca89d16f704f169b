//! Builds a client's DIGEST-MD5 response, in its usual form, in a valid but unusual one, or with one mistake.

use crate::base::rng::Stream;
use crate::model::sasl::{Exchange, REALM, RESPONSE_MAX, URI, latin1};

/// The client's nonce. It has the characters that need quoting.
const CNONCE: &[u8] = br#"c,"n\"#;

pub(super) struct Response<'a> {
    /// What the proof is computed from.
    exchange: Exchange<'a>,
    directives: Vec<(&'static str, Vec<u8>)>,
    separator: &'static [u8],
    /// The text after the last directive.
    suffix: &'static [u8],
    /// The length to which empty elements extend the token.
    padded: usize,
}

impl<'a> Response<'a> {
    pub(super) fn new((user, password): (&'a str, &'a str), nonce: &'a [u8]) -> Self {
        let exchange = Exchange { user, password, nonce, cnonce: CNONCE, authzid: Some(user.as_bytes()) };
        let directives: [(_, &[u8]); 10] = [
            ("charset", b"utf-8"),
            ("username", user.as_bytes()),
            ("realm", REALM.as_bytes()),
            ("nonce", nonce),
            ("nc", b"00000001"),
            ("cnonce", CNONCE),
            ("digest-uri", URI.as_bytes()),
            ("maxbuf", b"65536"),
            ("qop", b"auth"),
            ("authzid", user.as_bytes()),
        ];
        let directives = directives.map(|(name, value)| (name, value.to_vec())).into();
        let mut response = Self { exchange, directives, separator: b",", suffix: b"", padded: 0 };
        response.prove(exchange);
        response
    }

    fn set(&mut self, name: &'static str, value: impl Into<Vec<u8>>) {
        self.remove(name);
        self.directives.push((name, value.into()));
    }

    fn remove(&mut self, name: &str) {
        self.directives.retain(|(other, _)| *other != name);
    }

    fn prove(&mut self, exchange: Exchange<'a>) {
        self.exchange = exchange;
        self.set("response", exchange.response());
    }

    /// Changes the response in ways that a server must accept.
    pub(super) fn vary(&mut self, s: &mut Stream, may_be_long: bool) {
        let authzid: Option<&[u8]> = [None, Some(&b""[..]), Some(b"bob"), self.exchange.authzid][s.index(4)];
        match authzid {
            Some(id) => self.set("authzid", id),
            None => self.remove("authzid"),
        }
        self.prove(Exchange { authzid, ..self.exchange });
        if s.permille(400) {
            self.remove("charset");
            self.set("username", latin1(self.exchange.user));
        }
        self.remove(["maxbuf", "qop"][s.index(2)]);
        self.separator = [&b","[..], b" ,\t", b",,"][s.index(3)];
        self.padded = if may_be_long && s.permille(100) { RESPONSE_MAX } else { 0 };
        s.shuffle(&mut self.directives);
    }

    /// Makes one mistake. Everything else stays right, so a server that misses it accepts the response.
    pub(super) fn forge(&mut self, s: &mut Stream, may_be_long: bool) {
        let (exchange, proof) = (self.exchange, self.exchange.response());
        match s.below(20) {
            0 | 1 => self.prove(Exchange { password: "wrong", ..exchange }),
            2 => self.set("nonce", "old"),
            3 => {
                self.set("nonce", "old");
                self.prove(Exchange { nonce: b"old", ..exchange });
            }
            4 => self.set("realm", "zk-quorum-sasl-md5"),
            5 => self.set("nc", "00000002"),
            6 => self.set("digest-uri", "zookeeper/other"),
            7 => self.set("qop", "auth-int"),
            8 => self.set("charset", "utf-16"),
            9 => self.set(["authzid", "cnonce"][s.index(2)], "other"),
            10 => {
                self.remove("cnonce");
                self.prove(Exchange { cnonce: b"", ..exchange });
            }
            11 | 12 => self.remove(["username", "realm", "nonce", "nc", "digest-uri", "response"][s.index(6)]),
            13 | 14 => self.set("response", &proof[..[0, 1, 31][s.index(3)]]),
            15 => self.set("response", [exchange.rspauth(), proof + "0"][s.index(2)].as_str()),
            16 => self.set("username", ["mallory", "guest", "ANN"][s.index(3)]),
            17 if may_be_long => self.padded = RESPONSE_MAX + 1,
            _ => {
                let suffixes: [&[u8]; 6] = [b",nc=00000001", b",x", b",=1", b",x y=1", b",x=\"1", b",x=\"1\"y=2"];
                self.suffix = suffixes[s.index(suffixes.len())];
            }
        }
    }

    pub(super) fn token(&self) -> Vec<u8> {
        let directive = |(name, value): &(&str, Vec<u8>)| {
            let mut text = [name.as_bytes(), b"="].concat();
            if ["charset", "nc", "maxbuf", "qop", "response"].contains(name) {
                text.extend(value);
                return text;
            }
            text.push(b'"');
            for byte in value {
                text.extend(b"\"\\".contains(byte).then_some(b'\\'));
                text.push(*byte);
            }
            text.push(b'"');
            text
        };
        let mut token = self.directives.iter().map(directive).collect::<Vec<_>>().join(self.separator);
        token.extend(self.suffix);
        token.resize(token.len().max(self.padded), b',');
        token
    }
}
