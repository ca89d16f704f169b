//! Extracts `-D` properties from JVM flags. Other flags are ignored and listed in one warning.

/// The parsed content of a JVM flags variable.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Flags {
    /// The `-Dname=value` pairs, in order.
    pub properties: Vec<(String, String)>,
    /// All other flags.
    pub ignored: Vec<String>,
}

/// Parses JVM flags. Like an unquoted shell expansion, it splits at whitespace and keeps quotes.
#[must_use]
pub fn parse(text: &str) -> Flags {
    let mut out = Flags::default();
    for word in text.split_ascii_whitespace() {
        match word.strip_prefix("-D") {
            Some(pair) if !pair.is_empty() => {
                let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
                out.properties.push((name.to_owned(), value.to_owned()));
            }
            _ => out.ignored.push(word.to_owned()),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn separates_properties_from_other_flags() {
        let flags = parse(" -Xmx1g  -Dzookeeper.snapCount=10 -Djute.maxbuffer=4=4\n-D -Dx -XX:+UseG1GC ");
        let want = [("zookeeper.snapCount", "10"), ("jute.maxbuffer", "4=4"), ("x", "")];
        assert_eq!(flags.properties, want.map(|(k, v)| (k.to_owned(), v.to_owned())));
        assert_eq!(flags.ignored, ["-Xmx1g", "-D", "-XX:+UseG1GC"]);
    }
}
