//! Four-letter words: plain-text commands that are sent instead of a handshake (docs/protocol/client.md 13,
//! docs/four-letter-words.md).
//!
//! The core recognises them because they take the place of the first frame's length. The server crate writes the
//! responses, because these include host details (paths, versions, environment) that the core does not know.

use crate::error::Text;

/// The supported four-letter words. Any other four bytes are read as a frame length.
pub const WORDS: [&[u8; 4]; 24] = [
    b"apiv", b"conf", b"cons", b"crst", b"csnp", b"dirs", b"dump", b"envi", b"ftfl", b"gtmk", b"hash", b"isro",
    b"lgif", b"mntr", b"rqld", b"ruok", b"srst", b"srvr", b"stat", b"stmk", b"wchc", b"wchp", b"wchs", b"ydld",
];

/// The bytes that Telnet sends on an interrupt (Ctrl-C). They close the connection.
pub const TELNET_CLOSE: [u8; 4] = [0xff, 0xf4, 0xff, 0xfd];

/// The word that sets the trace mask. It is the only word with an argument, which is the next 8 bytes.
pub const SET_TRACE_MASK: [u8; 4] = *b"stmk";

/// Returns whether these bytes are a supported four-letter word.
#[must_use]
pub fn is_word(head: [u8; 4]) -> bool {
    WORDS.iter().any(|w| **w == head)
}

/// The response to a word that is not in the whitelist. It follows the word itself.
pub const REFUSAL: &str = " is not executed because it is not in the whitelist.\n";

/// The response to most words while the server is not serving clients.
pub const NOT_SERVING: &str = "This ZooKeeper instance is not currently serving requests";

/// Returns whether `word` gets its normal response even while the server is not serving clients.
#[must_use]
pub fn answered_without_quorum(word: [u8; 4]) -> bool {
    [b"ruok", b"apiv", b"envi", b"ftfl", b"gtmk", b"stmk", b"isro"].contains(&&word)
}

/// The first four bytes of HTTP requests, including the HTTP/2 preface.
const HTTP: [&[u8; 4]; 10] = [b"GET ", b"HEAD", b"POST", b"PUT ", b"DELE", b"CONN", b"OPTI", b"TRAC", b"PATC", b"PRI "];

/// Returns an error message if the stream starts like HTTP, TLS or SSH. Browsers, health probes and misconfigured
/// clients often connect to the client port.
#[must_use]
pub fn detect_foreign_protocol(head: &[u8]) -> Option<Text> {
    match head.first_chunk::<4>()? {
        head if HTTP.contains(&head) => {
            Some("this looks like HTTP, but clientPort only accepts the ZooKeeper protocol")
        }
        // This is the start of a TLS handshake record of any version.
        [0x16, 3, ..] => Some(
            "this looks like TLS, but clientPort only accepts plaintext; disable TLS in the client \
             (zookeeper.client.secure)",
        ),
        b"SSH-" => Some("this looks like SSH, but clientPort only accepts the ZooKeeper protocol"),
        _ => None,
    }
}
