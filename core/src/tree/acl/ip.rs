//! The `ip` ACL scheme, which parses addresses and networks like ZooKeeper's `IPAuthenticationProvider`.

use core::net::Ipv6Addr;

/// Parses an IP address into its bytes and its length in bits (32 or 128).
fn address(text: &str) -> Option<([u8; 16], u8)> {
    let mut bytes = [0; 16];
    if text.contains(':') {
        // Only hexadecimal groups are accepted, not a trailing dotted quad.
        return text.parse::<Ipv6Addr>().ok().filter(|_| !text.contains('.')).map(|v6| (v6.octets(), 128));
    }
    let mut parts = text.split('.');
    for byte in &mut bytes[..4] {
        let part = parts.next().filter(|part| !part.is_empty() && part.bytes().all(|b| b.is_ascii_digit()))?;
        *byte = part.parse().ok()?;
    }
    if parts.next().is_some() { None } else { Some((bytes, 32)) }
}

/// An IPv4 or IPv6 network. Networks are ordered by the length of their prefix first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Network {
    prefix_length: u8,
    /// The length of the addresses in bits.
    address_length: u8,
    /// The address, with zeros after the prefix.
    prefix: [u8; 16],
}

impl Network {
    /// Parses a client's address as the network that contains only that address.
    pub(super) fn of_address(text: &str) -> Option<Self> {
        address(text).map(|(prefix, length)| Self { prefix_length: length, address_length: length, prefix })
    }

    /// Parses `address[/bits]`.
    pub(super) fn parse(text: &str) -> Option<Self> {
        match text.split_once('/') {
            Some((host, bits)) => Self::of_address(host)?.widened(bits.parse().ok()?),
            None => Self::of_address(text),
        }
    }

    pub(super) const fn prefix_length(self) -> u8 {
        self.prefix_length
    }

    /// Returns the network with this prefix length that contains this one, if there is one.
    pub(super) fn widened(self, prefix_length: u8) -> Option<Self> {
        let mask = !u128::MAX.checked_shr(prefix_length.into()).unwrap_or(0);
        let prefix = (u128::from_be_bytes(self.prefix) & mask).to_be_bytes();
        (prefix_length <= self.prefix_length).then_some(Self { prefix_length, prefix, ..self })
    }
}

pub(super) fn is_ip(text: &str) -> bool {
    Network::parse(text).is_some()
}

pub(super) fn ip_matches(peer: &str, named: &str) -> bool {
    let (Some(peer), Some(network)) = (Network::of_address(peer), Network::parse(named)) else { return false };
    peer.widened(network.prefix_length) == Some(network)
}
