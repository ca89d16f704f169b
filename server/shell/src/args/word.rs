//! The command line of `quorate word`.

use std::path::PathBuf;

use clap::Args;
use quorate_config::args::Tls;

/// The examples that `--help` prints.
pub const WORD_EXAMPLES: &str = "Examples:
  quorate word srvr                                               like `echo srvr | nc localhost 2181`
  quorate word ruok --server zk1:2281 --ca ca.pem --cert me.pem   over TLS

The TLS settings in JVMFLAGS and CLIENT_JVMFLAGS apply as they do for `quorate cli`.

Exit codes: 0 the server responded, even if it only refused the word; 1 no response; 2 usage.";

/// The options of `quorate word`.
#[derive(Debug, Args)]
pub struct Word {
    /// The four-letter word, such as srvr or mntr
    #[arg(value_name = "WORD", value_parser = four_letters)]
    pub word: String,
    /// The client port to send it to [default: QUORATE_CONNECT or QUORATE_PROFILE, then localhost:2181, then a `quorate dev` running in
    /// this directory]
    #[arg(long, value_name = "HOST:PORT")]
    pub server: Option<String>,
    /// A properties file with zookeeper.client.secure and ssl.* settings
    #[arg(long, value_name = "FILE")]
    pub client_configuration: Option<PathBuf>,
    #[allow(missing_docs)]
    #[command(flatten)]
    pub tls: Tls,
}

fn four_letters(text: &str) -> Result<String, &'static str> {
    let is_word = text.len() == 4 && text.bytes().all(|b| b.is_ascii_lowercase());
    if is_word { Ok(text.to_owned()) } else { Err("expected four lowercase letters, such as srvr") }
}
