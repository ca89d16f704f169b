//! Walks the operations of a request without collecting them.

use crate::jute::Reader;
use crate::wire::client::MultiHeader;
use crate::wire::client::keeper::Operation;
use crate::wire::records::op;

/// One operation of a multi or a multiRead.
#[derive(Debug)]
pub(crate) struct Part<'a> {
    /// The encoded operation, including its header.
    pub(crate) raw: &'a [u8],
    pub(crate) operation: Operation<'a>,
    /// The encoded operation without its header.
    body: &'a [u8],
}

/// The operations of a multi or a multiRead in either dialect, up to the end or to the first malformed one.
#[derive(Debug)]
pub(crate) struct Parts<'a> {
    rest: &'a [u8],
}

impl<'a> Parts<'a> {
    pub(crate) const fn new(body: &'a [u8]) -> Self {
        Self { rest: body }
    }

    /// Returns whether the next header ends the list, which shows that no operation was malformed.
    pub(crate) fn is_at_end(&self) -> bool {
        MultiHeader::decode(&mut Reader::new(self.rest)).is_ok_and(|header| header.done)
    }
}

impl<'a> Iterator for Parts<'a> {
    type Item = Part<'a>;

    fn next(&mut self) -> Option<Part<'a>> {
        let mut r = Reader::new(self.rest);
        let header = MultiHeader::decode(&mut r).ok().filter(|header| !header.done)?;
        let body = r.rest();
        let operation = Operation::read(header.op, &mut r).ok()?;
        let raw;
        (raw, self.rest) = self.rest.split_at(self.rest.len() - r.remaining());
        Some(Part { raw, operation, body })
    }
}

/// Returns the path of each operation in a read or a write. The path is empty for an operation that has none.
pub(crate) fn paths(code: i32, body: &[u8]) -> impl Iterator<Item = &[u8]> {
    let (single, parts): (Option<&[u8]>, &[u8]) = match code {
        op::MULTI_READ | op::MULTI => (None, body),
        op::SET_WATCHES | op::SET_WATCHES2 | op::WHO_AM_I | op::RECONFIG => (Some(&[]), &[]),
        _ => (Some(body), &[]),
    };
    let bodies = single.into_iter().chain(Parts::new(parts).map(|part| part.body));
    bodies.map(|body| Reader::new(body).buffer().ok().flatten().unwrap_or_default())
}
