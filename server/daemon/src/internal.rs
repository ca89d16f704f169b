//! What Quorate's own packages need, and what is not offered to users.

use std::sync::Arc;

use crate::http::QueryClient;
use crate::memory::internal::Account;

/// Returns the account of the server that this client queries.
#[must_use]
pub fn account_of(client: &QueryClient) -> Arc<Account> {
    Arc::clone(client.memory())
}
