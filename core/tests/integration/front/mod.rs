//! Tests the client-visible behaviour of a single server, without sockets or a disk.

mod edges;
mod precedence;
mod quirks;
mod request_order;
mod rules;
mod slow_watcher;
mod standalone;
mod throttle;
