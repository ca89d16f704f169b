//! TCP's retransmissions, which keep a connection silent for up to twice as long as the network was down.

use crate::base::time::Micros;

/// Linux's shortest retransmission timeout, which it adds to the round trip.
pub(crate) const MIN_TIMEOUT_US: Micros = 200_000;
/// Linux's first timeout for a connection that is being opened.
const SYN_TIMEOUT_US: Micros = 1_000_000;
/// The timeout doubles with every loss, up to this.
const MAX_TIMEOUT_US: Micros = 120_000_000;

/// Returns the first time, from `now` on, at which a segment that was lost at `lost_at` is sent again. `round_trip` is
/// absent while the connection is being opened.
pub(crate) fn next_retransmission(lost_at: Micros, round_trip: Option<Micros>, now: Micros) -> Micros {
    let mut timeout = round_trip.map_or(SYN_TIMEOUT_US, |us| MIN_TIMEOUT_US + us);
    let mut at = lost_at + timeout;
    while at < now {
        timeout = (2 * timeout).min(MAX_TIMEOUT_US);
        at += timeout;
    }
    at
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loss_of_300_ms_silences_a_connection_for_600_ms() {
        assert_eq!(next_retransmission(0, Some(0), 150_000), 200_000);
        assert_eq!(next_retransmission(0, Some(0), 300_000), 600_000);
        assert_eq!(next_retransmission(0, None, 1_500_000), 3_000_000);
    }
}
