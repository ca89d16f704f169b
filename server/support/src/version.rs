//! The version strings that the server reports.

/// The ZooKeeper version that Quorate is compatible with. Tools check this number.
pub const ZOOKEEPER: &str = "3.10.0";
/// The version of Quorate.
pub const QUORATE: &str = env!("CARGO_PKG_VERSION");
/// The build date of that ZooKeeper release, in ZooKeeper's format.
const BUILT: &str = "2026-11-10 17:01 UTC";
/// The build date in the older format that some client libraries parse.
const BUILT_LEGACY: &str = "11/10/2026 17:01 UTC";

/// Returns the version line of `srvr`, `mntr` and `envi`. Client libraries expect only `[A-Za-z0-9.-]` before the
/// comma.
#[must_use]
pub fn full(legacy_date: bool) -> String {
    format!("{ZOOKEEPER}-quorate-{QUORATE}, built on {}", if legacy_date { BUILT_LEGACY } else { BUILT })
}

#[cfg(test)]
mod tests {
    #[test]
    fn version_matches_client_pattern() {
        let full = super::full(false);
        let (version, _) = full.split_once(", built on ").unwrap();
        assert!(version.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'.' || b == b'-'), "{version}");
    }
}
