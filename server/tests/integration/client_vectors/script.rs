//! Recorded client conversations; `core/tests/vectors/client/README.md` and
//! `…/client-ensemble/README.md` give the format.

use std::collections::BTreeMap;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use quorate_config::{Environment, ServerConfig};
use serde::Deserialize;
use serde_json::Value;

use crate::client_vectors::sasl::Login;
use crate::support::TempDir;

/// A file of scripts.
#[derive(Deserialize)]
pub(crate) struct File {
    format: u32,
    profiles: BTreeMap<String, Profile>,
    scripts: Vec<Script>,
}

/// How the server is set up.
#[derive(Deserialize, Clone)]
pub(crate) struct Profile {
    cfg: BTreeMap<String, Value>,
    /// Java system properties.
    system_properties: BTreeMap<String, String>,
    jaas: Option<Jaas>,
}

/// The users in one section of a JAAS file.
#[derive(Deserialize, Clone)]
struct Jaas {
    section: String,
    users: BTreeMap<String, String>,
}

impl Jaas {
    fn text(&self) -> String {
        let users: String =
            self.users.iter().map(|(user, password)| format!("\n  \"user_{user}\"=\"{password}\"")).collect();
        format!("{} {{\n  org.apache.zookeeper.server.auth.DigestLoginModule required{users};\n}};\n", self.section)
    }
}

/// One recorded conversation, which needs a fresh server.
#[derive(Deserialize, Clone)]
pub(crate) struct Script {
    pub(crate) name: String,
    pub(crate) profile: String,
    pub(crate) steps: Vec<Step>,
}

/// One client action and its expected outcome.
#[derive(Deserialize, Clone)]
pub(crate) struct Step {
    pub(crate) conn: String,
    /// The ensemble member to connect to.
    #[serde(default)]
    pub(crate) server: String,
    #[serde(default)]
    pub(crate) kind: Kind,
    pub(crate) name: String,
    #[serde(default)]
    pub(crate) note: String,
    #[serde(default, with = "hex", rename = "request_hex")]
    pub(crate) request: Vec<u8>,
    #[serde(default)]
    pub(crate) subst: Vec<Mask>,
    #[serde(default, with = "hex", rename = "response_hex")]
    pub(crate) response: Vec<u8>,
    #[serde(default)]
    pub(crate) mask: Vec<Mask>,
    #[serde(default)]
    pub(crate) replies: Vec<Frame>,
    #[serde(default)]
    pub(crate) events: Vec<Notification>,
    #[serde(default)]
    pub(crate) closed: bool,
    #[serde(default)]
    pub(crate) shape: Vec<String>,
    #[serde(default)]
    pub(crate) seconds: f64,
    #[serde(default)]
    pub(crate) sasl: Option<Login>,
}

#[derive(Deserialize, Clone, Copy, Default, PartialEq, Eq)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Kind {
    #[default]
    Request,
    Connect,
    #[serde(rename = "4lw")]
    FourLetter,
    Batch,
    Hangup,
    ObserveClose,
    Sleep,
}

/// Expected bytes.
#[derive(Deserialize, Clone)]
pub(crate) struct Frame {
    #[serde(with = "hex", rename = "hex")]
    pub(crate) bytes: Vec<u8>,
    #[serde(default)]
    pub(crate) mask: Vec<Mask>,
}

/// A frame that the server sends unprompted, such as a watch event.
#[derive(Deserialize, Clone)]
pub(crate) struct Notification {
    pub(crate) conn: String,
    pub(crate) pos: Position,
    #[serde(flatten)]
    pub(crate) frame: Frame,
}

#[derive(Deserialize, Clone, Copy, PartialEq, Eq)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Position {
    Before,
    After,
}

/// A byte range with its own comparison rule: offset from the start of the length prefix, length, and kind.
#[derive(Deserialize, Clone)]
pub(crate) struct Mask(pub usize, pub usize, pub String);

/// The scripts of `file`, below `core/tests/vectors`, each with its profile.
pub(crate) fn load(file: &str) -> Vec<(Script, Profile)> {
    let path = vectors().join(file);
    let file: File = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    assert_eq!(file.format, 1);
    file.scripts.into_iter().map(|script| (script.clone(), file.profiles[&script.profile].clone())).collect()
}

/// Returns the directory of the recordings.
pub(crate) fn vectors() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../core/tests/vectors")
}

impl Profile {
    /// Returns the text of a server's `zoo.cfg`. If `members` holds `server.N` lines, also writes the server's `myid`.
    pub(crate) fn configuration(&self, data: &Path, client: SocketAddr, id: usize, members: &str) -> String {
        let value = |v: &Value| v.as_str().map_or_else(|| v.to_string(), str::to_owned);
        let mut text = format!(
            "dataDir={}\nclientPort={}\nclientPortAddress={}\nadmin.enableServer=false\n",
            data.display(),
            client.port(),
            client.ip()
        );
        if let Some(jaas) = &self.jaas {
            let file = data.join("jaas.conf");
            fs::write(&file, jaas.text()).unwrap();
            text += &format!("java.security.auth.login.config={}\n", file.display());
        }
        if !members.is_empty() {
            fs::write(data.join("myid"), id.to_string()).unwrap();
            // Generous limits keep an ensemble with short ticks from losing its quorum on a loaded machine.
            text += &format!("initLimit=50\nsyncLimit=50\n{members}");
            // The vectors hold ZooKeeper's zxids, which move records would shift.
            text += "quorate.failoverHold=0\n";
        }
        // If a key is repeated, the last value wins.
        self.cfg.iter().fold(text, |text, (k, v)| format!("{text}{k}={}\n", value(v)))
    }

    /// Writes the configuration to a file and loads it the way a server does.
    pub(crate) fn load(&self, id: usize, client_port: u16, members: &str) -> ServerConfig {
        let dir = TempDir::new("simulated");
        let client = SocketAddr::from((Ipv4Addr::LOCALHOST, client_port));
        fs::write(dir.join("zoo.cfg"), self.configuration(&dir, client, id, members)).unwrap();
        let environment = Environment { server_jvmflags: self.flags(), ..Environment::default() };
        quorate_config::load(&dir.join("zoo.cfg"), &environment).unwrap()
    }

    /// Returns the system properties as JVM arguments.
    pub(crate) fn flags(&self) -> String {
        let all: Vec<String> = self.system_properties.iter().map(|(k, v)| format!("-D{k}={v}")).collect();
        all.join(" ")
    }
}

mod hex {
    use serde::{Deserialize, Deserializer, de::Error};

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
        let text = String::deserialize(from)?;
        let digits: Option<Vec<u8>> = text.chars().map(|c| c.to_digit(16).and_then(|d| u8::try_from(d).ok())).collect();
        match digits {
            Some(digits) if digits.len() % 2 == 0 => Ok(digits.chunks(2).map(|pair| pair[0] << 4 | pair[1]).collect()),
            _ => Err(D::Error::custom(format!("not hexadecimal: {text}"))),
        }
    }
}
