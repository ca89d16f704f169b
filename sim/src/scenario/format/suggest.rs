//! Guesses what was meant by an unknown word.

/// Words that people use, or that schema 1 used, for a word of schema 2. An entry applies where that word is valid.
const SYNONYMS: &[(&str, &[&str])] = &[
    ("at", &["time", "when", "after", "start"]),
    ("do", &["action", "op", "type", "kind", "fault"]),
    ("for", &["duration", "hold", "holdms", "holdticks", "lasts", "during"]),
    ("client", &["clients", "node", "session"]),
    ("node", &["server", "servers", "nodes", "target", "on", "host"]),
    ("from", &["node", "nodes", "server", "servers", "between", "isolate"]),
    ("to", &["node", "server", "target"]),
    ("by", &["delay", "latency", "value", "ms"]),
    ("data", &["value", "content"]),
    ("path", &["prefix", "znode", "key"]),
    ("result", &["error", "code"]),
    ("comment", &["note", "description"]),
    ("note", &["description"]),
    ("faults", &["steps", "events"]),
    ("operations", &["ops", "requests", "explicit"]),
    ("expect", &["expectations", "expected", "assert"]),
    ("random_faults", &["swarm", "chaos"]),
    ("servers", &["voters", "nodes", "size"]),
    ("tick", &["tickms", "ticktime"]),
    ("session_timeout", &["sessionms", "session"]),
    ("max_duration", &["maxticks"]),
    ("total", &["ops", "operations", "count"]),
    ("heal", &["core", "recover", "reconnect", "unpartition"]),
    ("longest_outage", &["maxoutage", "outage", "downtime", "maxdowntime"]),
    ("lost_writes", &["writeslost", "maxlostwrites", "lost"]),
    ("sessions_expired", &["expiredsessions"]),
    ("max", &["atmost", "under", "below"]),
    ("min", &["atleast", "over", "above"]),
    ("crash", &["powercut", "powerloss", "tornwrite"]),
    ("partition", &["isolate", "split"]),
    ("pause", &["freeze", "hang"]),
    ("resume", &["unpause", "continue"]),
    ("stop", &["shutdown"]),
    ("expire-session", &["expire"]),
    ("delay-client", &["delay"]),
    ("blackhole-client", &["blackhole"]),
    ("disconnect-client", &["disconnect"]),
    ("get", &["read", "getdata"]),
    ("set", &["write", "setdata", "put"]),
    ("create", &["createeph", "createseq"]),
    ("children", &["ls", "getchildren"]),
    ("add-watch", &["watch"]),
    ("ok", &["success"]),
    ("leader", &["newleader", "primary", "master"]),
    ("rest", &["others", "majority"]),
    ("s", &["sec", "secs", "second", "seconds"]),
    ("ms", &["msec", "millis", "milliseconds"]),
    ("m", &["min", "mins", "minute", "minutes"]),
    ("h", &["hr", "hour", "hours"]),
    ("us", &["µs", "μs"]),
];

/// Words longer than this resemble no known word, and are not compared.
const MAX_WORD: usize = 64;

/// Drops the differences between `camelCase`, `snake_case` and `kebab-case`.
fn plain(word: &str) -> Vec<char> {
    word.chars().filter(|c| !"-_ ".contains(*c)).flat_map(char::to_lowercase).collect()
}

/// Returns the number of insertions, deletions, replacements and swaps of neighbours that turn `a` into `b`.
fn distance(a: &[char], b: &[char]) -> usize {
    let mut rows = vec![(0..=b.len()).collect::<Vec<_>>()];
    for i in 0..a.len() {
        let mut row = vec![i + 1];
        for j in 0..b.len() {
            let mut best = (rows[i][j] + usize::from(a[i] != b[j])).min(rows[i][j + 1] + 1).min(row[j] + 1);
            if i > 0 && j > 0 && a[i] == b[j - 1] && a[i - 1] == b[j] {
                best = best.min(rows[i - 1][j - 1] + 1);
            }
            row.push(best);
        }
        rows.push(row);
    }
    rows[a.len()][b.len()]
}

/// Returns the known word that `word` most likely stands for.
pub(super) fn closest<'a>(word: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    if word.len() > MAX_WORD {
        return None;
    }
    let (word, known): (_, Vec<_>) = (plain(word), known.collect());
    let (steps, nearest) =
        known.iter().map(|known| (distance(&word, &plain(known)), *known)).min_by_key(|pair| pair.0)?;
    let text: String = word.iter().collect();
    let synonyms = SYNONYMS.iter().filter(|(_, others)| others.contains(&text.as_str()));
    let synonym = synonyms.filter_map(|(right, _)| known.iter().copied().find(|known| known == right)).next();
    synonym.filter(|_| steps > 0).or((steps <= (word.len() / 3).min(3)).then_some(nearest))
}
