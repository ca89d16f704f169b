//! Finds the ends of the frames that a server sends to a client.
//!
//! kazoo and the C client read one frame and then wait for the socket. A second frame in the same TLS record would stay
//! inside their TLS library until more data arrives, so a record ends with each frame, as on ZooKeeper.

const PREFIX_BYTES: usize = 4;

/// The position in a stream of frames with length prefixes. Text, such as the response to a four-letter word, reads as
/// the start of a very long frame.
#[derive(Debug, Default)]
pub(crate) struct FrameEnds {
    /// The number of bytes of the current frame's prefix that have passed.
    prefix_bytes: usize,
    /// Their value, and after the prefix the number of bytes that are left.
    left: usize,
}

impl FrameEnds {
    /// Passes the start of `bytes` that belongs to the current frame, and returns its length.
    pub(crate) fn advance(&mut self, bytes: &[u8]) -> usize {
        let (prefix, rest) = bytes.split_at(bytes.len().min(PREFIX_BYTES - self.prefix_bytes));
        self.left = prefix.iter().fold(self.left, |value, byte| value << 8 | usize::from(*byte));
        self.prefix_bytes += prefix.len();
        let body = rest.len().min(self.left);
        self.left -= body;
        if (self.prefix_bytes, self.left) == (PREFIX_BYTES, 0) {
            self.prefix_bytes = 0;
        }
        prefix.len() + body
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_end_at_every_frame_wherever_the_buffers_end() {
        let frame = |len: u16| [&u32::from(len).to_be_bytes()[..], &vec![7; len.into()]].concat();
        let stream = [frame(3), frame(0), frame(260), frame(1)].concat();
        for buffer_len in 1..=stream.len() {
            let (mut ends, mut at, mut found) = (FrameEnds::default(), 0, Vec::new());
            for mut buffer in stream.chunks(buffer_len) {
                while !buffer.is_empty() {
                    let len = ends.advance(buffer);
                    (at, buffer) = (at + len, &buffer[len..]);
                    found.push(at);
                }
            }
            let wanted: Vec<_> =
                (1..=280).filter(|at| at % buffer_len == 0 || [7, 11, 275, 280].contains(at)).collect();
            assert_eq!(found, wanted, "buffers of {buffer_len}");
        }
    }
}
