//! The part of the server's account for memory that other threads hold for the admin server (docs/memory.md).
//!
//! The state machine keeps the account. Whenever its thread is woken, it learns what is held here and says how much may be.

use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use quorate_core::config::MemoryBudget;
use quorate_core::event::AdminCommand;
use quorate_core::peer::Peer;
use quorate_net::Remote;

use super::share_of;

/// This many bytes can always be reserved. The number of connections bounds their total.
const ALWAYS_GRANTED: usize = 64 << 10;
/// How long a restore waits for the other holders to make room, and how often it looks.
const WAIT_MAX: Duration = Duration::from_secs(10);
const WAIT_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Debug, Default)]
struct State {
    memory: MemoryBudget,
    /// The bytes that may be held now, and after waiting. They are `None` while nothing limits them.
    rooms: Option<(usize, usize)>,
    held: usize,
    /// What the state machine knows of `held`.
    reported: usize,
}

/// What the admin server of one server holds, and may hold.
#[derive(Debug, Default)]
pub struct Account {
    state: Mutex<State>,
    remote: OnceLock<Remote>,
}

impl Account {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes each change wake this server.
    pub(crate) fn attach(&self, remote: &Remote) {
        self.remote.get_or_init(|| remote.clone());
    }

    /// Reads the limits from the state machine.
    pub(crate) fn update(&self, peer: &Peer) {
        let mut state = self.lock();
        state.memory.clone_from(&peer.config().limits.memory);
        state.rooms = peer.memory_account().map(|account| (account.admin_room, account.admin_room_at_best));
    }

    /// Returns the command that tells the state machine what is held, if that has changed.
    pub(crate) fn report(&self) -> Option<AdminCommand> {
        let state = &mut *self.lock();
        (std::mem::replace(&mut state.reported, state.held) != state.held)
            .then_some(AdminCommand::AdminMemory(state.held as u64))
    }

    /// Returns the server's current memory limit and budget.
    #[must_use]
    pub fn limits(&self) -> MemoryBudget {
        self.lock().memory.clone()
    }

    /// Returns that limit divided by `divisor`, in bytes.
    #[must_use]
    pub fn share(&self, divisor: u64) -> usize {
        share_of(self.lock().memory.process_bytes, divisor)
    }

    /// Returns the bytes that can be reserved now.
    pub(crate) fn free(&self) -> usize {
        let state = self.lock();
        state.rooms.map_or(usize::MAX, |(now, _)| now.saturating_sub(state.held).max(ALWAYS_GRANTED))
    }

    /// Returns the most bytes that a reservation could ever get beside this tree.
    pub(crate) fn most(&self) -> usize {
        self.lock().rooms.map_or(usize::MAX, |(_, at_best)| at_best)
    }

    /// Enters memory whatever the room, because it is in use already. The other holders then get less.
    pub(crate) fn charge(self: &Arc<Self>, bytes: usize) -> Reservation {
        let mut reservation = Reservation::of(&Budget::new(self, 1, usize::MAX));
        reservation.change(bytes, |_, _| true);
        reservation
    }

    /// Reserves memory that the caller has checked against the tree's budget, and waits until the other holders have
    /// made room for it. Returns `None` if they take too long.
    #[must_use]
    pub fn wait_for(self: &Arc<Self>, bytes: usize) -> Option<Reservation> {
        let (reservation, deadline) = (self.charge(bytes), Instant::now() + WAIT_MAX);
        let fits = |state: &State| state.rooms.is_none_or(|(now, at_best)| state.held.min(at_best) <= now);
        while !fits(&self.lock()) {
            if Instant::now() > deadline {
                return None;
            }
            self.remote.get().into_iter().for_each(Remote::wake);
            thread::sleep(WAIT_INTERVAL);
        }
        Some(reservation)
    }
}

/// The share of an [`Account`] for one purpose. A single reservation may exceed the share.
#[derive(Debug)]
pub struct Budget {
    account: Arc<Account>,
    divisor: u64,
    max: usize,
    /// Whether a single reservation may exceed the account too, if waiting would not help.
    is_essential: bool,
    reserved: Mutex<usize>,
}

impl Budget {
    /// Returns a share of 1/`divisor` of the memory limit, and of at most `max` bytes.
    #[must_use]
    pub fn new(account: &Arc<Account>, divisor: u64, max: usize) -> Arc<Self> {
        Arc::new(Self { account: Arc::clone(account), divisor, max, is_essential: false, reserved: Mutex::new(0) })
    }

    /// Returns a share that refuses no size for ever, because a backup must go on beside a tree of any size.
    pub(crate) fn essential(account: &Arc<Account>, divisor: u64) -> Arc<Self> {
        Arc::new(Self {
            account: Arc::clone(account),
            divisor,
            max: usize::MAX,
            is_essential: true,
            reserved: Mutex::new(0),
        })
    }
}

/// A part of a [`Budget`], which is returned on drop.
#[derive(Debug)]
pub struct Reservation {
    budget: Arc<Budget>,
    bytes: usize,
}

impl Reservation {
    /// Creates an empty reservation.
    #[must_use]
    pub fn of(budget: &Arc<Budget>) -> Self {
        Self { budget: Arc::clone(budget), bytes: 0 }
    }

    /// Changes the size, and returns whether the share and the account allow that.
    pub fn resize(&mut self, bytes: usize) -> bool {
        let (own, Budget { divisor, max, is_essential, .. }) = (self.bytes, &*self.budget);
        let (divisor, max, is_essential) = (*divisor, *max, *is_essential);
        self.change(bytes, |state, others| {
            let fits_share = others == 0 || others + bytes <= share_of(state.memory.process_bytes, divisor).min(max);
            let fits =
                |(now, at_best)| state.held - own + bytes <= now || (is_essential && others == 0 && bytes > at_best);
            fits_share && state.rooms.is_none_or(fits)
        })
    }

    /// `may_grow` gets the account, and the bytes of the budget's other reservations.
    fn change(&mut self, bytes: usize, may_grow: impl FnOnce(&State, usize) -> bool) -> bool {
        let bytes = if bytes <= ALWAYS_GRANTED { 0 } else { bytes };
        if bytes == self.bytes {
            return true;
        }
        let Budget { account, reserved, .. } = &*self.budget;
        let (mut state, mut reserved) = (account.lock(), reserved.lock().unwrap_or_else(PoisonError::into_inner));
        let is_granted = bytes < self.bytes || may_grow(&state, *reserved - self.bytes);
        if is_granted {
            (state.held, *reserved) = (state.held - self.bytes + bytes, *reserved - self.bytes + bytes);
            self.bytes = bytes;
        }
        // After a refusal, this brings the room up to date for the next attempt.
        account.remote.get().into_iter().for_each(Remote::wake);
        is_granted
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn account(now_mib: usize, at_best_mib: usize) -> Arc<Account> {
        let state = State { rooms: Some((now_mib << 20, at_best_mib << 20)), ..State::default() };
        Arc::new(Account { state: Mutex::new(state), remote: OnceLock::new() })
    }

    #[test]
    fn only_a_single_reservation_exceeds_its_share() {
        let budget = Budget::new(&account(100, 100), 1, 4 << 20);
        let (mut first, mut second) = (Reservation::of(&budget), Reservation::of(&budget));
        assert!(first.resize(9 << 20) && second.resize(ALWAYS_GRANTED) && !second.resize(1 << 20));
        assert!(first.resize(3 << 20) && second.resize(1 << 20) && !second.resize(2 << 20));
        drop(first);
        assert!(second.resize(9 << 20));
    }

    #[test]
    fn all_shares_draw_on_one_account_which_the_server_is_told_of() {
        let account = account(6, 8);
        let mut other = Reservation::of(&Budget::new(&account, 1, usize::MAX));
        let mut stream = Reservation::of(&Budget::essential(&account, 1));
        assert!(!other.resize(9 << 20) && other.resize(4 << 20) && !stream.resize(3 << 20) && stream.resize(2 << 20));
        assert_eq!([account.report(), account.report()], [Some(AdminCommand::AdminMemory(6 << 20)), None]);
        assert!(stream.resize(9 << 20), "a stream would wait for this for ever");
        drop((other, stream));
        assert_eq!(account.report(), Some(AdminCommand::AdminMemory(0)));
    }
}
