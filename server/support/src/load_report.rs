//! The response to the admin command `top`, which `quorate top` reads (docs/status.md).

use serde::{Deserialize, Serialize};

/// The recent load from one server's clients. All rates are per second.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct LoadReport {
    /// The id of the reporting server, or 0 if it is standalone.
    pub server: i64,
    /// The length of the period that the rates describe, in ms.
    pub window_ms: i64,
    /// The number of client connections.
    pub connections: usize,
    /// The busiest connections.
    pub clients: Vec<ClientLoad>,
    /// The busiest paths. Their rates are estimates.
    pub paths: Vec<PathLoad>,
    /// The operations in use. Their rates are estimates.
    pub operations: Vec<OperationLoad>,
    /// The configured rate limits.
    pub rate_limits: Vec<RateLimitLoad>,
}

/// The load from one client connection.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientLoad {
    /// The id of the server that the client is connected to.
    pub server: i64,
    /// The client's address and port.
    pub address: String,
    /// The session id in hexadecimal, or `None` before the handshake completes.
    pub session: Option<String>,
    /// The authenticated user names, separated by commas.
    pub user: String,
    /// Reads and writes per second, without pings.
    pub requests: f64,
    /// Writes per second.
    pub writes: f64,
    /// Bytes per second from the client.
    pub bytes_received: f64,
    /// Bytes per second to the client.
    pub bytes_sent: f64,
    /// The client's share of the estimated work for all clients of its server, in percent.
    pub work_percent: f64,
    /// The estimated work per second, in units that are comparable between servers.
    pub work: f64,
    /// Requests per second that exceeded a rate limit.
    pub limited: f64,
    /// What the client's next request is waiting for, if it is delayed.
    pub waiting: Option<String>,
}

/// The load on one path.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PathLoad {
    /// The path as clients sent it. A long path is truncated.
    pub path: String,
    /// Reads and writes per second.
    pub requests: f64,
    /// Writes per second.
    pub writes: f64,
    /// Bytes per second in requests and responses.
    pub bytes: f64,
}

/// The load from one kind of request.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct OperationLoad {
    /// The operation's name, such as `getData`.
    pub operation: String,
    /// Requests per second.
    pub requests: f64,
    /// Bytes per second in requests and responses.
    pub bytes: f64,
}

/// The effect of one rate limit since the server started.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RateLimitLoad {
    /// The limit as it is configured.
    pub limit: String,
    /// The number of requests that exceeded it.
    pub exceeded: u64,
    /// The total time by which it delayed requests, in ms.
    pub delay_ms: u64,
}
