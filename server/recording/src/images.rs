//! Decides which parts of a recording start with an image of the server. Images are limited by the CPU time of the
//! recorder's thread, and by their share of the part's size.

use quorate_core::ids::Millis;

/// Each this many bytes of an image delay the next image by 1 ms. Serialising costs a few ms of CPU time per MiB, so
/// this keeps the recorder's thread below 3% of a CPU. Under heavier load, every other part gets an image.
const BYTES_PER_PAUSE_MS: u64 = 4 << 10;
/// The delay in ms before the next attempt, after an image turned out larger than estimated and did not fit.
const RETRY_MS: Millis = 60_000;

/// The schedule of images for one recording. All sizes are in bytes.
#[derive(Debug)]
pub(super) struct ImageSchedule {
    /// The maximum size of an image.
    max_size: u64,
    /// When the next image is due, in ms on the monotonic clock. Every other part may get one earlier.
    next: Millis,
    /// Whether the current part starts with an image.
    current_has_image: bool,
    /// The estimated size of the server's state when the last image was taken.
    weight: u64,
    /// The amount by which the last image exceeded its estimate, because of connections and watches.
    overhead: u64,
}

impl ImageSchedule {
    pub(super) const fn new(max_size: u64, now: Millis) -> Self {
        Self { max_size, next: now, current_has_image: false, weight: 0, overhead: 0 }
    }

    /// Checks whether an image fits, given the estimated size of the server's state. The error is the expected size of
    /// the image.
    pub(super) const fn fits(&self, weight: u64) -> Result<(), u64> {
        let size = weight + self.overhead;
        if size < self.max_size { Ok(()) } else { Err(size) }
    }

    /// Decides whether a new part starts with an image, given the estimated size of the server's state.
    pub(super) fn start_part(&mut self, now: Millis, weight: u64) -> bool {
        let fits = self.fits(weight).is_ok();
        if !fits && self.overhead > 0 {
            // The overhead may shrink as clients disconnect, so try again later.
            self.overhead = 0;
            self.next = now + RETRY_MS;
        }
        let due = now >= self.next || (self.next - now < RETRY_MS / 2 && !self.current_has_image);
        self.current_has_image = fits && due;
        if self.current_has_image {
            self.next = now + ((weight + self.overhead) / BYTES_PER_PAUSE_MS) as Millis;
            self.weight = weight;
        }
        self.current_has_image
    }

    /// Records the actual size of the last image. Returns the bytes that it occupies in the part, which is 0 if it was
    /// too large to be written.
    pub(super) const fn record_size(&mut self, size: u64) -> u64 {
        if size > 0 {
            self.overhead = size.saturating_sub(self.weight);
        }
        if size < self.max_size { size } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// Returns how many of `parts` parts, started `every` ms apart, get an image of a server of this size.
    fn taken(weight: u64, every: Millis, parts: i64) -> usize {
        let mut images = ImageSchedule::new(100 * MIB, 0);
        (0..parts).filter(|n| images.start_part(n * every, weight)).count()
    }

    #[test]
    fn images_are_rate_limited() {
        assert_eq!(taken(MIB, 1000, 10), 10, "an image of 1 MiB needs a pause of only 250 ms");
        assert_eq!(
            taken(40 * MIB, 10_000, 10),
            5,
            "an image of 40 MiB needs a pause of 10.2 s, so every other part gets one"
        );
    }

    #[test]
    fn oversized_images_are_skipped() {
        let mut images = ImageSchedule::new(8 * MIB, 0);
        assert_eq!(images.fits(9 * MIB), Err(9 * MIB));
        assert!(!images.start_part(0, 9 * MIB));
        assert!(images.start_part(0, 6 * MIB));
        assert_eq!(images.record_size(10 * MIB), 0, "with 4 MiB of connections the image is too large to be written");
        assert_eq!(images.fits(6 * MIB), Err(10 * MIB));
        assert!(!images.start_part(10_000, 6 * MIB));
        assert!(!images.start_part(20_000, 6 * MIB), "the image is not retried for every part");
        assert!(
            images.start_part(70_000, 6 * MIB),
            "the image is retried later, because clients may have disconnected"
        );
        assert_eq!(images.record_size(7 * MIB), 7 * MIB);
        assert!(images.fits(6 * MIB).is_ok());
    }
}
