//! ZooKeeper's session passwords, which are derived from the session id so that every server of an ensemble can verify them
//! (docs/protocol/client.md 2.2).

use crate::ids::SessionId;

/// Returns the password of a session: the first 16 bytes of `java.util.Random(id ^ 0xB3415C00).nextBytes`.
#[must_use]
pub fn password(session: SessionId) -> [u8; 16] {
    const MULTIPLIER: u64 = 0x5_DEEC_E66D;
    const MASK: u64 = (1 << 48) - 1;
    let seed = session.0 as u64 ^ 0xB341_5C00;
    let mut state = (seed ^ MULTIPLIER) & MASK;
    let mut out = [0; 16];
    for word in out.as_chunks_mut().0 {
        state = state.wrapping_mul(MULTIPLIER).wrapping_add(0xB) & MASK;
        *word = ((state >> 16) as u32).to_le_bytes();
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_password_recorded_from_zookeeper() {
        assert_eq!(
            password(SessionId(0x0100_0015_a2ea_0000)),
            [0x84, 0x15, 0x4e, 0x0f, 0xc1, 0xf2, 0xd8, 0xc5, 0x02, 0x8e, 0x65, 0xf7, 0x72, 0x8b, 0x4d, 0xcf]
        );
    }
}
