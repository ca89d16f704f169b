//! Sources and pages use the field's terms (docs/glossary.md).

use crate::{all_rust, pages};

/// Words that are refused in comments, messages, identifiers and pages, each with the term to use instead.
///
/// Only unambiguous words belong here. A trailing `*` matches any ending.
const REFUSED: &[(&str, &str)] = &[
    ("abdicat*", "step down"),
    ("access list*", "ACL"),
    ("affliction*", "fault"),
    ("anew", "again"),
    ("asker*", "caller"),
    ("crew*", "dev cluster"),
    ("deed*", "admin action"),
    ("farewell*", "drain timeout"),
    ("heir*", "transferee"),
    ("in force", "active"),
    ("in step", "in sync"),
    ("in vain", "unsuccessfully"),
    ("key table*", "keytab"),
    ("large pages", "huge pages"),
    ("looker*", "viewer"),
    ("lottery", "random search"),
    ("mend*", "fix"),
    ("mortal", "killable"),
    ("patience", "timeout"),
    ("platter*", "durable storage"),
    ("see the module", "a sentence of its own"),
    ("somebody", "the actor's name"),
    ("spoil*", "corrupt"),
    ("standstill*", "pause"),
    ("stranger*", "unauthenticated peer"),
    ("succession", "leader transfer"),
    ("the lead", "leadership"),
    ("ticket desk", "GSSAPI queue"),
    ("turn away", "reject"),
    ("turned away", "rejected"),
    ("turns away", "rejects"),
    ("under way", "in flight"),
    ("vouch*", "acknowledge"),
    ("whoever", "the actor's name"),
];

/// Names with a refused word that users' programs or stored scenarios contain.
const USERS_NAMES: &[&str] =
    &["MembersInForce", "Mended", "SessionIdsBeginAnew", "StandstillCountsAsSilence", "in_step"];

/// Splits text into lower-case words, also at underscores and at the capitals of camel case.
fn words(text: &str) -> Vec<String> {
    let mut words = vec![String::new()];
    let mut previous = ' ';
    for c in text.chars() {
        if !c.is_alphanumeric() || (c.is_uppercase() && previous.is_lowercase()) {
            words.push(String::new());
        }
        if let Some(word) = words.last_mut().filter(|_| c.is_alphanumeric()) {
            word.extend(c.to_lowercase());
        }
        previous = c;
    }
    words.retain(|word| !word.is_empty());
    words
}

/// Returns the first entry of [`REFUSED`] that the line contains.
fn refused(line: &str) -> Option<&'static (&'static str, &'static str)> {
    // The `in` of a Rust loop is not part of a phrase.
    let line = if line.trim_start().starts_with("for ") { &line.replacen(" in ", " of ", 1) } else { line };
    // A JSON value of `quorate snapshot`, and a name that only looks like a refused one.
    let line = line.replace("\"created anew\"", "").replace("table::find", "");
    let is_name = |c: char| c.is_alphanumeric() || "_-.".contains(c);
    // Scenario files keep their names, because users' scripts refer to them.
    let is_users = |name: &str| name.contains(".json") || name.split('.').any(|part| USERS_NAMES.contains(&part));
    let kept: Vec<&str> = line.split(|c| !is_name(c)).map(|name| if is_users(name) { "x" } else { name }).collect();
    let text = format!(" {} ", words(&kept.join(" ")).join(" "));
    REFUSED.iter().find(|(phrase, _)| {
        let (start, any_ending) = phrase.strip_suffix('*').map_or((*phrase, false), |start| (start, true));
        text.match_indices(start)
            .any(|(at, _)| text[..at].ends_with(' ') && (any_ending || text[at + start.len()..].starts_with(' ')))
    })
}

#[test]
fn sources_and_pages_use_standard_terms() {
    let mut found = Vec::new();
    for (path, text) in all_rust().into_iter().chain(pages()) {
        for (number, line) in (1..).zip(text.lines()) {
            if let Some((word, term)) = refused(line) {
                found.push(format!("{}:{number}: `{word}`: use {term}", path.display()));
            }
        }
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[test]
fn refused_words_are_found_in_prose_and_in_identifiers() {
    for line in ["// The heir leads.", "fn is_in_step(&self)", "struct TicketDesk;", "const PATIENCE_MS: u64"] {
        assert!(refused(line).is_some(), "{line}");
    }
    for line in ["// Their leader recommends it.", "fn within_steps()", "Event::MembersInForce { .. }"] {
        assert!(refused(line).is_none(), "{line}");
    }
}
