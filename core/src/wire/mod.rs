//! Stateless encoders and decoders for ZooKeeper's client protocol, quorum protocol and file formats.

#[doc(hidden)]
pub mod adler;
pub mod client;
#[doc(hidden)]
pub mod inbuf;
#[doc(hidden)]
pub mod notification;
#[doc(hidden)]
pub mod opcode;
#[doc(hidden)]
pub mod packet;
#[doc(hidden)]
pub mod password;
#[doc(hidden)]
pub mod quorum_auth;
pub mod records;
#[doc(hidden)]
pub mod snapshot;
#[doc(hidden)]
pub mod txn;
#[doc(hidden)]
pub mod txnlog;
