//! Tests of the bounded reader. `tests/clients/overload/limits` tries each limit through the commands.

use std::io::{self, ErrorKind, Read as _};

use quorate_support::input::{self, Limit};

const LIMIT: usize = 64 << 10;

fn pattern(length: usize) -> Vec<u8> {
    (0..length).map(|at| (at % 251) as u8).collect()
}

#[test]
fn a_stream_is_returned_whole_up_to_its_limit() {
    for length in [0, 1, 2, 63, 64, 65, 128, 4097, LIMIT - 1, LIMIT] {
        let bytes = pattern(length);
        // The first read returns only a part, as that of a pipe may.
        let (start, rest) = bytes.split_at(length / 3);
        assert_eq!(input::read_stream(start.chain(rest), Limit::VALUE).unwrap(), bytes, "{length} bytes");
    }
}

#[test]
fn an_endless_stream_is_read_only_one_byte_beyond_its_limit() {
    let mut endless = io::repeat(0).take(u64::MAX);
    let error = input::read_stream(&mut endless, Limit::VALUE).unwrap_err();
    assert_eq!((error.kind(), u64::MAX - endless.limit()), (ErrorKind::FileTooLarge, LIMIT as u64 + 1));
}

#[test]
#[cfg(target_os = "linux")]
fn a_file_that_is_longer_than_its_stated_size_is_read_whole() {
    let file = "/proc/version";
    assert_eq!(std::fs::metadata(file).unwrap().len(), 0);
    assert_eq!(input::read(file, Limit::VALUE).unwrap(), std::fs::read(file).unwrap());
}

#[test]
fn each_line_has_the_limit_to_itself() {
    let full = "x".repeat(LIMIT);
    let text = format!("{full}\n\n{full}");
    let mut rest = text.as_bytes();
    let lengths: Vec<_> =
        std::iter::from_fn(|| input::read_line(&mut rest, Limit::DEV_LINE).unwrap()).map(|line| line.len()).collect();
    assert_eq!(lengths, [LIMIT, 0, LIMIT]);
    let error = input::read_line(format!("{full}x\n").as_bytes(), Limit::DEV_LINE).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::FileTooLarge);
}
