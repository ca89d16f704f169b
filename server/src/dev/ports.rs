//! Finds free ports for throw-away ensembles and for added servers.
//!
//! A server binds its quorum port only while it leads, and releases all ports while it is down. So that neither an
//! outgoing connection nor another `quorate dev` takes them meanwhile, the ports lie above Linux's ephemeral range, in
//! blocks whose first port stays bound.

use std::net::TcpListener;
use std::sync::atomic::{AtomicU32, Ordering};

use super::cluster::loopback;

const FIRST_PORT: u16 = 61_000;
const BLOCK_LEN: u16 = 32;
const BLOCKS: u16 = (u16::MAX - FIRST_PORT) / BLOCK_LEN;

/// How many blocks this process has passed. A client that a run has left behind must not reach the next run's servers.
static BLOCKS_PASSED: AtomicU32 = AtomicU32::new(0);

/// Consecutive blocks, which are released when this is dropped.
#[derive(Debug)]
pub(super) struct PortClaim {
    /// The first free port. The rest of its block is free too.
    pub(super) first: u16,
    _markers: Vec<TcpListener>,
}

/// Claims enough blocks for `count` ports.
pub(super) fn claim(count: u16) -> Result<PortClaim, String> {
    let blocks = count.div_ceil(BLOCK_LEN - 1);
    let choices = BLOCKS - blocks + 1;
    // Processes that start together begin at different blocks.
    let start = std::process::id().wrapping_add(BLOCKS_PASSED.load(Ordering::Relaxed));
    let offset = u16::try_from(start % u32::from(choices)).unwrap_or(0);
    let try_claim = |block: u16| {
        let first = FIRST_PORT + (offset + block) % choices * BLOCK_LEN;
        let bind = |port| TcpListener::bind(loopback(port)).ok();
        let markers = (0..blocks).map(|n| bind(first + n * BLOCK_LEN)).collect::<Option<Vec<_>>>()?;
        let mut others = (0..blocks * BLOCK_LEN).filter(|n| n % BLOCK_LEN != 0);
        others.all(|n| bind(first + n).is_some()).then(|| {
            BLOCKS_PASSED.fetch_add(u32::from(block + blocks), Ordering::Relaxed);
            PortClaim { first: first + 1, _markers: markers }
        })
    };
    (0..choices).find_map(try_claim).ok_or_else(|| {
        format!("cannot find {count} free ports from {FIRST_PORT} on; choose other ports with --client-port")
    })
}
