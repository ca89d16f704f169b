//! The bodies of the planted bugs in authentication between servers.

use alloc::string::String;

use crate::sasl::{Answer, Token};

/// Turns a refusal into a success, if the bug `applies` to the link.
pub(super) fn admit(answer: Answer, applies: bool) -> Answer {
    match answer {
        Answer::Refused(_) if applies => Answer::Proved { name: String::new(), token: Token::default() },
        answer => answer,
    }
}
