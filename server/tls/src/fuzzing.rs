//! The entry points of the fuzz targets (fuzz/README.md). Each passes arbitrary bytes to a parser, and what was parsed
//! to the code that uses it. Checksums and signatures do not stop an input, because a fuzzer cannot forge them.

use std::time::Duration;

use rustls::pki_types::{CertificateDer, UnixTime};

use crate::content::Content;
use crate::crl::Crl;
use crate::der::{self, SEQUENCE, Value};
use crate::path::{self, Anchors, Role, library};
use crate::{Certificate, identity, jks, store};

/// The password of the stores among the test vectors.
const PASSWORD: &str = "testpass";
/// A time at which the test vectors are valid, in seconds since the Unix epoch.
const NOW: u64 = 1_900_000_000;

/// Splits concatenated values. The last one is whatever remains.
fn values(mut bytes: &[u8]) -> Vec<&[u8]> {
    let mut values = Vec::new();
    while !bytes.is_empty() && values.len() < path::CHAIN_MAX {
        let (value, rest) = bytes.split_at(Value::read(bytes).map_or(bytes.len(), |value| value.encoded.len()));
        values.push(value);
        bytes = rest;
    }
    values
}

/// Validates concatenated certificates in DER, leaf first. Returns whether they are a valid path, signatures aside.
#[must_use]
pub fn certificates(bytes: &[u8]) -> bool {
    let chain: Vec<_> = values(bytes).into_iter().map(|der| CertificateDer::from(der.to_vec())).collect();
    let now = UnixTime::since_unix_epoch(Duration::from_secs(NOW));
    for der in &chain {
        let _ = Certificate::read(der).map(|facts| (facts.is_for_name("a.test"), facts.hosts_text(), facts.last_day()));
        let _ = Certificate::is_for_server(der, "a.test");
    }
    let Some((leaf, others)) = chain.split_first() else { return false };
    if let Ok(anchors) = Anchors::new(others.last().into_iter().cloned().collect()) {
        let _ = anchors.validate(leaf, others, Role::Client, now, None);
    }
    let Ok(parsed) = chain.iter().map(|der| path::parse(der)).collect::<Result<Vec<_>, _>>() else { return false };
    let _ = path::check_usage(&parsed[0], Role::Server);
    let last = &parsed[parsed.len() - 1];
    let anchors = [library::anchor(last.issuer(), last.public_key())];
    library::find_path(&parsed, &anchors, now, |_, _| Ok(()), |_, _| Ok(())).is_ok()
}

/// Reads a revocation list in DER, and applies it to the certificates that follow it. Returns whether it is usable.
#[must_use]
pub fn revocation_list(bytes: &[u8]) -> bool {
    let values = values(bytes);
    let Some(list) = values.first().and_then(|der| Crl::read(der).ok()) else { return false };
    let _ = list.is_current(NOW.cast_signed() * 1000);
    for certificate in values[1..].iter().filter_map(|der| path::parse(der).ok()) {
        let _ = (list.scope.covers(&certificate), list.revocation_time(&certificate), list.is_signed_by(&certificate));
    }
    true
}

/// Reads a key store or trust store in any format, and loads its keys. Returns whether it is readable.
#[must_use]
pub fn key_store(bytes: &[u8]) -> bool {
    let Some(content) = store::content(bytes, Some(PASSWORD)).ok().or_else(|| without_checksum(bytes)) else {
        return false;
    };
    content.entries.into_iter().for_each(|entry| _ = identity::certify(entry));
    true
}

fn without_checksum(bytes: &[u8]) -> Option<Content> {
    if bytes.starts_with(&jks::MAGIC) {
        return jks::entries(bytes, &PASSWORD.encode_utf16().flat_map(u16::to_be_bytes).collect::<Vec<_>>());
    }
    let [version, content, _] = Value::read(bytes)?.fields()?;
    store::content(&der::value(SEQUENCE, &[version.encoded, content.encoded]), Some(PASSWORD)).ok()
}
