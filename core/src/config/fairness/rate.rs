//! A rate limit and its text form, such as `50 writes/s for subtree /jobs`.

use alloc::format;
use alloc::string::String;
use core::fmt;
use core::net::IpAddr;
use core::str::FromStr;

use serde::{Deserialize, Serialize};

/// The highest rate that a limit may have, per second.
const MAX_RATE: u32 = 100_000_000;

/// A limit on the rate of requests on one server. It delays requests and never refuses them.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RateLimit {
    /// The number of operations per second, which is also the size of a burst.
    pub per_second: u32,
    /// The kind of operations that count.
    pub unit: RateUnit,
    /// The clients or znodes that the limit applies to.
    pub scope: RateScope,
    /// Whether requests over the limit are only counted, and not delayed.
    pub count_only: bool,
}

/// The kind of operations that a rate limit counts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RateUnit {
    /// Reads and writes.
    Requests,
    /// Reads, including `sync`.
    Reads,
    /// Writes.
    Writes,
}

/// The clients or znodes that a rate limit applies to.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RateScope {
    /// Each client address has the rate to itself.
    EachAddress,
    /// Each authenticated identity has the rate to itself.
    EachIdentity,
    /// The clients in a network share the rate.
    Network {
        /// An address in the network.
        address: IpAddr,
        /// The length of the network's prefix, in bits.
        bits: u32,
    },
    /// The connections with this identity share the rate.
    Identity {
        /// The authentication scheme.
        scheme: String,
        /// The id as it appears in ACLs. For `digest`, it may also be the user name alone.
        id: String,
    },
    /// All operations on this path and below it share the rate.
    Subtree(String),
}

/// Whose allowance a request uses up.
#[derive(Clone, Copy, Debug, Hash)]
pub(crate) enum RateOwner<'a> {
    /// Everything in the limit's scope shares one allowance.
    Shared,
    Address(IpAddr),
    /// A scheme and an id.
    Identity(&'a str, &'a str),
}

impl RateLimit {
    /// Calls `f` for each allowance of this limit that a client with this address and these identities uses.
    pub(crate) fn for_each_owner<'a>(
        &self,
        client: IpAddr,
        mut ids: impl Iterator<Item = (&'a str, &'a str)>,
        mut f: impl FnMut(RateOwner<'a>),
    ) {
        let is_shared = match &self.scope {
            RateScope::EachAddress => return f(RateOwner::Address(client)),
            RateScope::EachIdentity => {
                let authenticated = ids.filter(|(scheme, _)| *scheme != "ip");
                return authenticated.for_each(|(scheme, id)| f(RateOwner::Identity(scheme, id)));
            }
            RateScope::Network { address, bits } => prefix(client, *bits) == prefix(*address, *bits),
            RateScope::Identity { scheme, id } => ids.any(|(own_scheme, own)| {
                own_scheme == scheme
                    && (own == id || (scheme == "digest" && own.split(':').next() == Some(id.as_str())))
            }),
            RateScope::Subtree(_) => true,
        };
        if is_shared {
            f(RateOwner::Shared);
        }
    }

    /// Returns how many operations of a request count towards this limit, given the path of each.
    pub(crate) fn count<'a>(&self, is_write: bool, paths: impl Iterator<Item = &'a [u8]>) -> usize {
        match (self.unit, is_write, &self.scope) {
            (RateUnit::Reads, true, _) | (RateUnit::Writes, false, _) => 0,
            (.., RateScope::Subtree(root)) => paths.filter(|path| is_in_subtree(path, root)).count(),
            _ => paths.count().max(1),
        }
    }
}

/// Returns the family of an address and its first `bits` bits.
fn prefix(address: IpAddr, bits: u32) -> (bool, Option<u128>) {
    let aligned = match address {
        IpAddr::V4(v4) => u128::from(v4.to_bits()) << 96,
        IpAddr::V6(v6) => v6.to_bits(),
    };
    (address.is_ipv4(), aligned.checked_shr(128_u32.saturating_sub(bits)))
}

fn is_in_subtree(path: &[u8], root: &str) -> bool {
    let rest = path.strip_prefix(root.trim_end_matches('/').as_bytes());
    !path.is_empty() && rest.is_some_and(|rest| matches!(rest.first(), None | Some(b'/')))
}

/// Splits off the first word of a text.
fn word(text: &str) -> (&str, &str) {
    let (first, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    (first, rest.trim_start())
}

const fn address_bits(address: IpAddr) -> u32 {
    if address.is_ipv4() { 32 } else { 128 }
}

impl FromStr for RateLimit {
    /// A description of what was expected.
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (count_only, text) = match word(text.trim()) {
            ("count", rest) => (true, rest),
            _ => (false, text.trim()),
        };
        let (rate, rest) = word(text);
        let per_second =
            rate.parse().ok().filter(|rate| (1..=MAX_RATE).contains(rate)).ok_or_else(|| {
                format!("expected a rate from 1 to {MAX_RATE} first, as in \"200 writes/s per address\"")
            })?;
        let (unit, scope) = word(rest);
        let unit = match unit {
            "requests/s" => RateUnit::Requests,
            "reads/s" => RateUnit::Reads,
            "writes/s" => RateUnit::Writes,
            _ => return Err("expected requests/s, reads/s or writes/s after the rate".into()),
        };
        Ok(Self { per_second, unit, scope: scope.parse()?, count_only })
    }
}

impl FromStr for RateScope {
    /// A description of what was expected.
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (preposition, rest) = word(text);
        let (scope, expected) = match (preposition, word(rest)) {
            ("per", ("address", "")) => return Ok(Self::EachAddress),
            ("per", ("identity", "")) => return Ok(Self::EachIdentity),
            ("for", ("address", network)) => {
                (Self::network(network), "expected an IP address or a network, such as 10.1.0.0/16")
            }
            ("for", ("identity", identity)) => (
                Self::identity(identity),
                "expected an identity of the scheme digest, sasl or x509, such as sasl:batch",
            ),
            ("for", ("subtree", path)) => {
                (Self::subtree(path), "expected an absolute path without a trailing slash, such as /jobs")
            }
            _ => (
                None,
                "expected \"per address\", \"per identity\", \"for address NETWORK\", \"for identity SCHEME:ID\" or \
                 \"for subtree PATH\" after the unit",
            ),
        };
        scope.ok_or_else(|| expected.into())
    }
}

impl RateScope {
    fn network(text: &str) -> Option<Self> {
        let (address, bits) = text.split_once('/').map_or((text, None), |(address, bits)| (address, Some(bits)));
        let address = address.parse::<IpAddr>().ok()?.to_canonical();
        let bits = bits.map_or(Ok(address_bits(address)), str::parse).ok()?;
        (bits <= address_bits(address)).then_some(Self::Network { address, bits })
    }

    fn identity(text: &str) -> Option<Self> {
        let (scheme, id) = text.split_once(':')?;
        let is_valid = matches!(scheme, "digest" | "sasl" | "x509") && !id.is_empty();
        is_valid.then(|| Self::Identity { scheme: scheme.into(), id: id.into() })
    }

    fn subtree(path: &str) -> Option<Self> {
        let is_valid = path == "/" || path.strip_prefix('/')?.split('/').all(|name| !matches!(name, "" | "." | ".."));
        is_valid.then(|| Self::Subtree(path.into()))
    }
}

impl fmt::Display for RateLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unit = match self.unit {
            RateUnit::Requests => "requests",
            RateUnit::Reads => "reads",
            RateUnit::Writes => "writes",
        };
        write!(f, "{}{} {unit}/s ", if self.count_only { "count " } else { "" }, self.per_second)?;
        match &self.scope {
            RateScope::EachAddress => f.write_str("per address"),
            RateScope::EachIdentity => f.write_str("per identity"),
            RateScope::Network { address, bits } if *bits == address_bits(*address) => {
                write!(f, "for address {address}")
            }
            RateScope::Network { address, bits } => write!(f, "for address {address}/{bits}"),
            // The text appears in logs and reports, so it leaves out the hash of a password.
            RateScope::Identity { scheme, id } if scheme == "digest" => {
                write!(f, "for identity digest:{}", id.split(':').next().unwrap_or_default())
            }
            RateScope::Identity { scheme, id } => write!(f, "for identity {scheme}:{id}"),
            RateScope::Subtree(path) => write!(f, "for subtree {path}"),
        }
    }
}
