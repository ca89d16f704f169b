//! `quorate init`, which writes the files of a secured ensemble (docs/deploying.md).

mod authority;

use std::fmt::Display;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write as _};
use std::net::IpAddr;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use quorate_config::dynamic;
use quorate_core::config::{DigestAlgorithm, MAX_SIZE};
use quorate_core::tree::acl::digest_id;
use quorate_support::exit::Exit;
use quorate_support::input::{self, Limit};
use quorate_support::logging::print_error;
use quorate_support::output::print_line;
use quorate_support::text;
use quorate_support::time_text::now_ms;
use rcgen::KeyPair;

use self::authority::{Authority, Holder, new_key, read_key};
use crate::args::{Init, InitCommand};
use crate::profile::{self, CA, CERTIFICATE, KEY, LOGIN, SERVERS};

/// The client whose profile has the super user.
const ADMIN: &str = "admin";
const CLIENT_PORT: u16 = 2281;
const CONFIG: &str = "zoo.cfg";
/// The file that lists the hosts, in the order of their ids.
const HOSTS: &str = "hosts";

type Result<T> = std::result::Result<T, Failure>;

struct Failure(Exit, String);

impl Failure {
    fn invalid(why: impl Into<String>) -> Self {
        Self(Exit::Invalid, why.into())
    }

    fn unexpected(why: impl Display) -> Self {
        Self(Exit::Unexpected, why.to_string())
    }

    fn at(path: &Path, why: impl Display) -> Self {
        Self::unexpected(format!("{}: {why}", path.display()))
    }
}

impl From<rcgen::Error> for Failure {
    fn from(e: rcgen::Error) -> Self {
        Self::unexpected(format!("cannot make a certificate: {e}"))
    }
}

/// Runs `quorate init`.
#[must_use]
pub fn init(options: &Init) -> Exit {
    match run(options) {
        Ok((written, _)) if options.json => {
            let written: Vec<_> = written.iter().map(|path| path.to_string_lossy()).collect();
            print_line(&serde_json::json!({ "written": written }).to_string());
        }
        Ok((written, next)) => {
            written.iter().for_each(|path| print_line(&format!("wrote {}", text::name(&path.to_string_lossy()))));
            print_line(&format!("\n{}", text::escape_controls(&next, &['\n'])));
        }
        Err(Failure(exit, why)) => {
            print_error(&format!("error: {why}"));
            return exit;
        }
    }
    Exit::Clean
}

/// Returns the directories and files that it has written, and what the user does next.
fn run(options: &Init) -> Result<(Vec<PathBuf>, String)> {
    let Some(command) = &options.command else { return found(options) };
    if options.hosts.is_some() || options.config_dir.is_some() || options.data_dir.is_some() {
        return Err(Failure::invalid("HOSTS, --config-dir and --data-dir are only for a new ensemble"));
    }
    let mut site = Site::open(options)?;
    let next = match command {
        InitCommand::Client { name } => {
            site.add_client(name, &[])?;
            format!("The client connects to {} as x509:CN={name}.", site.connect_string())
        }
        InitCommand::Add { hosts } => {
            site.grow(hosts)?;
            format!(
                "Copy the new directories to their hosts and start them. Then restart {} with its new {CONFIG}, and \
                 run `quorate members resize {}`.",
                site.hosts[0],
                site.hosts.len()
            )
        }
        InitCommand::Renew { names } => {
            site.renew(names)?;
            "Copy each file over the old one. Servers need no restart.".to_owned()
        }
    };
    Ok((site.written, next))
}

/// Writes the directory of a new ensemble.
fn found(options: &Init) -> Result<(Vec<PathBuf>, String)> {
    let (root, hosts) = (&options.dir, parse_hosts(options.hosts.as_deref().unwrap_or_default())?);
    let config_dir = options.config_dir.as_deref().unwrap_or("/etc/quorate");
    let data_dir = options.data_dir.as_deref().unwrap_or("/var/lib/quorate");
    let login = format!("super:{:032x}", u128::from_be_bytes(random()?));
    let digest = digest_id(login.as_bytes(), DigestAlgorithm::default());
    let config = include_str!("init/zoo.cfg").replace("{digest}", &digest).replace("{data}", data_dir);
    let config = config.replace("{config}", config_dir.trim_end_matches('/'));
    create(root, &[(HOSTS, &format!("{}\n", hosts.join(",")))])?;
    let fill = || {
        Authority::create(root, Holder::Server)?;
        Authority::create(root, Holder::Client)?;
        let mut site = Site::open(options)?;
        (0..hosts.len()).try_for_each(|index| site.add_server(index, &config))?;
        site.add_client(ADMIN, &[(LOGIN, &format!("{login}\n"))])?;
        let profile = site.dir(Holder::Client, ADMIN);
        let next = format!(
            "Copy the files of each server to {config_dir} on its host, for the user that runs it, and start it.\n\
             For other commands: export {}={}",
            profile::VARIABLE,
            std::path::absolute(&profile).unwrap_or(profile).display()
        );
        Ok((site.written, next))
    };
    // These keys are not in use yet, and an incomplete directory would stop the next attempt.
    fill().inspect_err(|_| _ = fs::remove_dir_all(root))
}

/// The directory of an ensemble.
struct Site<'a> {
    options: &'a Init,
    hosts: Vec<String>,
    servers: Authority,
    clients: Authority,
    written: Vec<PathBuf>,
}

impl<'a> Site<'a> {
    fn open(options: &'a Init) -> Result<Self> {
        let (root, list) = (&options.dir, options.dir.join(HOSTS));
        if !list.try_exists().map_err(|e| Failure::at(&list, e))? {
            let why = "is not a directory that `quorate init HOSTS` has written; name one with --dir";
            return Err(Failure::invalid(format!("{} {why}", root.display())));
        }
        let hosts = parse_hosts(&read(&list)?).map_err(|Failure(_, why)| Failure::at(&list, why))?;
        let (servers, clients) = (Authority::open(root, Holder::Server)?, Authority::open(root, Holder::Client)?);
        Ok(Self { options, hosts, servers, clients, written: Vec::new() })
    }

    fn dir(&self, holder: Holder, name: &str) -> PathBuf {
        self.options.dir.join(holder.plural()).join(name)
    }

    /// Returns the servers and clients that have a directory here.
    fn holders(&self) -> Result<Vec<(Holder, String)>> {
        let mut all = Vec::new();
        for holder in [Holder::Server, Holder::Client] {
            let dir = self.dir(holder, "");
            let names = fs::read_dir(&dir).map_err(|e| Failure::at(&dir, e))?.flatten();
            let mut names: Vec<_> = names.filter_map(|entry| entry.file_name().into_string().ok()).collect();
            names.sort();
            all.extend(names.into_iter().filter(|name| dir.join(name).is_dir()).map(|name| (holder, name)));
        }
        Ok(all)
    }

    fn issue(&self, holder: Holder, name: &str, key: &KeyPair) -> Result<String> {
        if holder == Holder::Server { &self.servers } else { &self.clients }.issue(name, key, self.options.days)
    }

    /// Joins the hosts with commas, each followed by `suffix`.
    fn list(&self, suffix: &str) -> String {
        let entry =
            |host: &String| if host.contains(':') { format!("[{host}]{suffix}") } else { host.clone() + suffix };
        self.hosts.iter().map(entry).collect::<Vec<_>>().join(",")
    }

    fn connect_string(&self) -> String {
        self.list(&format!(":{CLIENT_PORT}"))
    }

    /// Writes the directory of a server or client: a new key, its certificate, the servers' CA, and `files`.
    fn add(&mut self, holder: Holder, name: &str, files: &[(&str, &str)]) -> Result<()> {
        let (dir, key) = (self.dir(holder, name), new_key()?);
        let (certificate, key) = (self.issue(holder, name, &key)?, key.serialize_pem());
        create(&dir, &[&[(KEY, &*key), (CERTIFICATE, &certificate), (CA, &self.servers.certificate)], files].concat())?;
        self.written.push(dir);
        Ok(())
    }

    fn add_server(&mut self, index: usize, template: &str) -> Result<()> {
        let (host, clients) = (self.hosts[index].clone(), self.clients.certificate.clone());
        let config = with_key(template, "quorate.join", &self.list(""));
        let config = with_key(&config, "quorate.join.id", &(index + 1).to_string());
        let config = with_key(&config, "quorate.console.hosts", &host);
        self.add(Holder::Server, &host, &[(CONFIG, &config), ("clients-ca.crt", &clients)])
    }

    fn add_client(&mut self, name: &str, files: &[(&str, &str)]) -> Result<()> {
        let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
        if !is_plain || name.len() > 64 || !name.starts_with(|first: char| first.is_ascii_alphanumeric()) {
            let expected = "expected a letter or digit, and then up to 63 of those or . _ -";
            return Err(Failure::invalid(format!("invalid name {name:?}: {expected}")));
        }
        let servers = format!("{}\n", self.connect_string());
        self.add(Holder::Client, name, &[&[(SERVERS, &*servers)], files].concat())
    }

    fn replace(&mut self, file: PathBuf, content: &str) -> Result<()> {
        dynamic::replace(&file, content.as_bytes()).map_err(Failure::unexpected)?;
        self.written.push(file);
        Ok(())
    }

    /// Adds servers with the settings of the first one, which the user may have edited.
    fn grow(&mut self, hosts: &str) -> Result<()> {
        let (known, holders) = (self.hosts.len(), self.holders()?);
        let template = read(&self.dir(Holder::Server, &self.hosts[0]).join(CONFIG))?;
        // Its id would be given out again.
        if let Some((_, name)) =
            holders.iter().find(|(holder, name)| *holder == Holder::Server && !self.hosts.contains(name))
        {
            let why = format!("is not in the file `{HOSTS}`; if an `init add` has failed, remove that directory first");
            return Err(Failure::invalid(format!("{} {why}", self.dir(Holder::Server, name).display())));
        }
        self.hosts = parse_hosts(&format!("{},{hosts}", self.hosts.join(",")))?;
        self.hosts[known..].iter().try_for_each(|host| check_absent(&self.dir(Holder::Server, host)))?;
        let mut changes = Vec::new();
        for (holder, name) in holders {
            let file = self.dir(holder, &name).join(if holder == Holder::Server { CONFIG } else { SERVERS });
            let content = match holder {
                Holder::Server => with_key(&read(&file)?, "quorate.join", &self.list("")),
                Holder::Client => format!("{}\n", self.connect_string()),
            };
            changes.push((file, content));
        }
        (known..self.hosts.len()).try_for_each(|index| self.add_server(index, &template))?;
        changes.push((self.options.dir.join(HOSTS), format!("{}\n", self.hosts.join(","))));
        changes.into_iter().try_for_each(|(file, content)| self.replace(file, &content))
    }

    fn renew(&mut self, names: &[String]) -> Result<()> {
        let mut holders = self.holders()?;
        let is_named = |(holder, name): &(Holder, String), given: &String| {
            name == given || *holder == Holder::Server && parse_host(given).as_ref() == Some(name)
        };
        if let Some(unknown) = names.iter().find(|given| !holders.iter().any(|known| is_named(known, given))) {
            let known = holders.iter().map(|(_, name)| &**name).collect::<Vec<_>>().join(", ");
            return Err(Failure::invalid(format!("there is no server or client {unknown:?}; expected one of {known}")));
        }
        holders.retain(|known| names.is_empty() || names.iter().any(|given| is_named(known, given)));
        let renewed = holders.iter().map(|(holder, name)| {
            let dir = self.dir(*holder, name);
            // The old certificate stays valid for the same key, and revoking it needs the file.
            let (old, kept) = (dir.join(CERTIFICATE), dir.join(format!("replaced-{}.crt", now_ms())));
            if old.exists() {
                fs::copy(old, &kept).map_err(|e| Failure::at(&kept, e))?;
            }
            Ok((dir.join(CERTIFICATE), self.issue(*holder, name, &read_key(&dir.join(KEY))?)?))
        });
        renewed.collect::<Result<Vec<_>>>()?.into_iter().try_for_each(|(file, content)| self.replace(file, &content))
    }
}

/// Returns the one spelling of a host name or an IP address, or `None` if no server can have it.
fn parse_host(text: &str) -> Option<String> {
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    if let Ok(ip) = bare.parse::<IpAddr>().map(|ip| ip.to_canonical()) {
        return (!ip.is_unspecified() && !ip.is_multicast()).then(|| ip.to_string());
    }
    let is_label = |label: &str| {
        let is_plain = label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
        is_plain && (1..=63).contains(&label.len()) && !label.starts_with('-') && !label.ends_with('-')
    };
    // A resolver would read 10.0.1 as an address.
    let is_number = text.rsplit('.').next()?.bytes().all(|byte| byte.is_ascii_digit());
    (text.len() <= 253 && text.split('.').all(is_label) && !is_number).then(|| text.to_ascii_lowercase())
}

fn parse_hosts(list: &str) -> Result<Vec<String>> {
    let mut hosts = Vec::new();
    for text in list.split(',').map(str::trim) {
        let expected = "expected a DNS name or an IP address of one machine, without a port";
        let host = parse_host(text).ok_or_else(|| Failure::invalid(format!("invalid host {text:?}: {expected}")))?;
        if hosts.contains(&host) {
            return Err(Failure::invalid(format!(
                "the ensemble would have {host} twice; each server needs its own host"
            )));
        }
        if hosts.len() == MAX_SIZE as usize {
            return Err(Failure::invalid(format!("too many hosts; an ensemble has at most {MAX_SIZE} servers")));
        }
        hosts.push(host);
    }
    Ok(hosts)
}

/// Sets a key in the text of a zoo.cfg.
fn with_key(config: &str, key: &str, value: &str) -> String {
    let (line, mut lines) = (format!("{key}={value}"), config.lines().collect::<Vec<_>>());
    match lines.iter().rposition(|old| old.split('=').next().is_some_and(|name| name.trim() == key)) {
        Some(at) => lines[at] = &line,
        None => lines.push(&line),
    }
    lines.join("\n") + "\n"
}

fn random<const N: usize>() -> Result<[u8; N]> {
    let mut bytes = [0; N];
    let filled = quorate_tls::provider().secure_random.fill(&mut bytes);
    filled.map(|()| bytes).map_err(|_| Failure::unexpected("no random numbers are available"))
}

fn read(file: &Path) -> Result<String> {
    input::read_text(file, Limit::CONFIGURATION).map_err(|e| Failure::at(file, e))
}

fn check_absent(dir: &Path) -> Result<()> {
    let why = "exists, and no key is ever overwritten; choose another name, or see `quorate init --help` for changes";
    dir.symlink_metadata().map_or(Ok(()), |_| Err(Failure::invalid(format!("{} {why}", dir.display()))))
}

/// Creates a new directory with these files. Only their owner can read them.
fn create(dir: &Path, files: &[(&str, &str)]) -> Result<()> {
    check_absent(dir)?;
    let mut builder = DirBuilder::new();
    builder.mode(0o700).recursive(true).create(dir.parent().unwrap_or(dir)).map_err(|e| Failure::at(dir, e))?;
    builder.recursive(false).create(dir).map_err(|e| Failure::at(dir, e))?;
    let write = |(name, content): &(&str, &str)| -> io::Result<()> {
        let mut file = File::options().write(true).create_new(true).mode(0o600).open(dir.join(name))?;
        file.write_all(content.as_bytes())?;
        file.sync_all()
    };
    files.iter().try_for_each(write).inspect_err(|_| _ = fs::remove_dir_all(dir)).map_err(|e| Failure::at(dir, e))
}
