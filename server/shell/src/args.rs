//! The command-line options of the commands in this package.

pub mod cli;
pub mod digest;
pub mod may_stop;
pub mod members;
pub mod status;
pub mod word;

pub use cli::Shell;
pub use digest::Digest;
pub use may_stop::MayStop;
pub use members::Members;
pub use status::{Status, Top};
pub use word::Word;
