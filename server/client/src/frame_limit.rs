//! Keeps requests within the server's `jute.maxbuffer`.
//!
//! No request reports that limit, and a server closes the connection of a client that exceeds it. So commands first
//! send a harmless read of the same length as their longest write.

use quorate_support::text::name;

use crate::failure::{At as _, Failure, Outcome};
use crate::{Client, Write};

/// The default of `jute.maxbuffer`, in bytes.
pub const DEFAULT: usize = 0xf_ffff;
/// Requests of up to this many bytes are sent without probing the limit first.
const SMALL: usize = 256;
/// The size of a multi without its operations, in bytes: the request header and the end marker.
pub const MULTI_OVERHEAD: usize = 17;
/// The number of bytes by which an operation in a multi is longer than the same request sent separately.
pub const OPERATION_OVERHEAD: usize = 1;

/// Fails if the server would refuse one of these writes for its length. Call it before the first write.
pub fn check<'a>(client: &Client, writes: impl IntoIterator<Item = (&'a str, Write<'a>)>) -> Outcome {
    check_lengths(client, writes)
        .map_err(|failure| Failure { text: format!("{}; nothing was written", failure.text), ..failure })
}

/// Like [`check`], for a command that may have written already.
pub(crate) fn check_lengths<'a>(client: &Client, writes: impl IntoIterator<Item = (&'a str, Write<'a>)>) -> Outcome {
    let lengths = writes.into_iter().map(|(path, write)| (client.request_len(path, write), path));
    let Some((length, path)) = lengths.max().filter(|(length, _)| *length > SMALL) else { return Ok(()) };
    // A connection can also break for another reason, so one refusal proves nothing.
    if client.accepts(length).at(path)? || client.accepts(length).at(path)? {
        return Ok(());
    }
    let what =
        format!("the request for {} has {length} bytes, more than the server's jute.maxbuffer allows", name(path));
    Err(Failure::new(what).hint("raise jute.maxbuffer on every server, or store less in one znode"))
}

/// Returns a request length in bytes that the server accepts: `wanted`, halved as often as necessary.
pub fn accepted(client: &Client, wanted: usize) -> Outcome<usize> {
    let mut length = wanted;
    while length > SMALL && !client.accepts(length).at("")? {
        length /= 2;
    }
    Ok(length)
}
