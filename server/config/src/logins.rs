//! Loads the SASL configuration for clients and between servers from JAAS files and credential files (docs/logins.md).

use std::collections::BTreeMap;
use std::path::Path;

use quorate_core::config::QuorumSaslConfig;
use quorate_core::sasl::{Account, Answer, CredentialStore, Realm, Service, Side, Step};
use quorate_support::input::{self, Limit};

use crate::build::ConfigBuilder;
use crate::jaas::{self, Module, Section};
pub use crate::kerberos::Kerberos;
use crate::kerberos::{MODULE as KERBEROS_MODULE, Tickets};
use crate::principals::Principals;
use crate::problem::Problem;
pub use crate::settings::logins::LoginSettings;
use crate::{krb5, users};

/// The SASL credentials that a server accepts and presents.
#[derive(Clone, Debug, Default)]
pub struct Logins {
    /// The users that authenticate with a password.
    pub keeper: CredentialStore,
    /// The Kerberos identity for authenticating clients. If set, it replaces passwords.
    pub kerberos: Option<Kerberos>,
    /// The Kerberos identity for authenticating other servers. If set, it replaces passwords.
    pub servers: Option<Kerberos>,
    /// The Kerberos identity that this server presents to other servers instead of a password.
    pub own: Option<Tickets>,
    /// The service principal of the other servers, such as `zkquorum/_HOST`. `_HOST` is replaced with each server's
    /// host.
    pub service: String,
    /// The mapping from authenticated names to SASL ids.
    pub principals: Principals,
}

impl Logins {
    /// Puts the Kerberos replay cache in `data_dir`, unless the environment configures it. The library's default,
    /// `/var/tmp`, is not writable on a read-only root file system.
    pub(super) fn keep_replay_cache_in(&mut self, data_dir: &Path) {
        if ["KRB5RCACHENAME", "KRB5RCACHETYPE", "KRB5RCACHEDIR"].iter().all(|name| std::env::var_os(name).is_none()) {
            for kerberos in [&mut self.kerberos, &mut self.servers].into_iter().flatten() {
                kerberos.replay_cache = Some(data_dir.join(REPLAY_CACHE));
            }
        }
    }

    /// Processes a password-based SASL step. Returns `None` if the step uses Kerberos and must go to the Kerberos
    /// workers.
    #[must_use]
    pub fn answer(&self, step: &Step) -> Option<Answer> {
        let by_ticket = match step.side {
            Side::Client => self.kerberos.is_some(),
            Side::Acceptor => self.servers.is_some(),
            Side::Initiator => self.own.is_some(),
        };
        match self.keeper.answer(step) {
            _ if by_ticket => None,
            Answer::Proved { name, token } if step.side == Side::Client => {
                Some(Answer::Proved { name: self.principals.id(&name), token })
            }
            answer => Some(answer),
        }
    }
}

const JAAS: &str = "java.security.auth.login.config";
const USERS: &str = "quorate.sasl.users";
const QUORUM_USERS: &str = "quorate.quorum.sasl.users";
const SERVICE: &str = "quorum.auth.kerberos.servicePrincipal";
const DIGEST_MODULE: &str = "DigestLoginModule";
/// Login modules that only carry options. ZooKeeper reads `user_NAME` from any module, and Kafka's guides use Kafka's
/// own classes.
const PASSWORD_MODULES: [&str; 3] = [DIGEST_MODULE, "PlainLoginModule", "ScramLoginModule"];
/// The file name of the Kerberos replay cache in `dataDir`.
const REPLAY_CACHE: &str = "krb5.rcache2";

type Users = Vec<(String, String)>;

impl ConfigBuilder<'_> {
    /// Reads the JAAS and credential files. Any error in them stops startup; otherwise it would show only when clients
    /// fail to authenticate.
    pub(super) fn logins(&mut self) -> Logins {
        let mut settings = self.settings.logins.clone();
        let located = settings.jaas.take().map(|named| jaas::locate(&named, &mut self.system_properties));
        settings.jaas = located.and_then(|file| file.map_err(|what| self.problem(JAAS, what)).ok());
        let sections = self.jaas(&settings);
        let mut logins = Logins::default();
        self.clients(&settings, &sections, &mut logins);
        if logins.keeper.clients.is_some() || logins.kerberos.is_some() {
            logins.principals = self.principals(&settings);
        }
        if self.settings.logins.quorum {
            self.for_ensemble(|input| input.servers(&settings, &sections, &mut logins));
        } else if settings.learner_requires || settings.server_requires {
            let key = if settings.server_requires { "serverRequireSasl" } else { "learnerRequireSasl" };
            let what = format!("quorum.auth.enableSasl is disabled, so cannot enable quorum.auth.{key}");
            self.problem(&format!("quorum.auth.{key}"), what);
        }
        self.settings.peer.features.auth.sasl_logins = logins.keeper.clients.is_some() || logins.kerberos.is_some();
        logins
    }

    fn principals(&mut self, settings: &LoginSettings) -> Principals {
        let files = krb5::files(settings.krb5_conf.as_deref());
        let realm = settings.realm.clone().map_or_else(|| krb5::default_realm(&files), Ok).unwrap_or_else(|why| {
            // The default realm affects a SASL id only if the host or the realm is removed.
            if settings.remove_host || settings.remove_realm {
                let what = format!(
                    "no default Kerberos realm: {why}. A principal keeps its host and realm in its SASL id unless a \
                     RULE of security.auth_to_local matches it; set {}",
                    krb5::KEY
                );
                self.warn(krb5::KEY, what);
            }
            String::new()
        });
        Principals::in_realm(settings.remove_host, settings.remove_realm, settings.rules.clone(), realm)
    }

    /// Returns the sections of the JAAS file, or an empty map if there is no usable file.
    fn jaas(&mut self, settings: &LoginSettings) -> BTreeMap<String, Section> {
        let Some(file) = jaas_file(settings) else { return BTreeMap::new() };
        let read = match input::read(file, Limit::CREDENTIALS) {
            Ok(bytes) => jaas::parse_with(file, &bytes, &mut self.system_properties),
            Err(e) => {
                self.problem(JAAS, format!("{file} cannot be read: {e}"));
                return BTreeMap::new();
            }
        };
        if read.as_ref().is_ok_and(BTreeMap::is_empty) {
            self.warn(JAAS, format!("{file} has no login module, so it configures no SASL authentication"));
        }
        read.unwrap_or_else(|problem| {
            self.problems.push(problem);
            BTreeMap::new()
        })
    }

    fn clients(&mut self, settings: &LoginSettings, sections: &BTreeMap<String, Section>, logins: &mut Logins) {
        let mut users = Users::new();
        let mut configured = false;
        let file = jaas_file(settings).unwrap_or_default();
        if let Some(section) = sections.get(&settings.section) {
            configured = true;
            self.problems.extend(section.unusable.clone());
            for module in &section.modules {
                users.extend(module.users().map(owned));
                if module.class.ends_with(KERBEROS_MODULE) {
                    match Kerberos::read(module) {
                        Ok(kerberos) => logins.kerberos = Some(kerberos),
                        Err(what) => self.problems.push(Problem::new(what).at(file, module.line)),
                    }
                } else if !is_known(module) {
                    let what = format!(
                        "the Java class {} cannot be loaded; expected {DIGEST_MODULE}, which takes the same user_NAME \
                         options, or {KERBEROS_MODULE}",
                        module.class
                    );
                    let problem = Problem::new(what).at(file, module.line);
                    if module.is_required || !section.modules.iter().any(is_known) {
                        self.problems.push(problem);
                    } else {
                        self.warnings.push(problem.to_string());
                    }
                }
            }
        } else if self.origins.contains_key("sasl.serverconfig") {
            let what = format!("no JAAS file has a section {}; add the section or correct this key", settings.section);
            self.warn("sasl.serverconfig", what);
        }
        if let Some(file) = &settings.users {
            configured = true;
            // A credential file enables the `sasl` scheme, so the operator does not have to name a Java provider class.
            self.settings.peer.features.auth.sasl = true;
            users.extend(self.users(USERS, file));
        }
        if logins.kerberos.is_some() {
            // As in ZooKeeper, a server with a Kerberos principal accepts only Kerberos.
            if !users.is_empty() {
                self.warn(JAAS, "clients authenticate with Kerberos, so the users with passwords have no effect");
            }
            return;
        }
        if !users.is_empty() && self.is_fips_mode_set() {
            self.warn("fips-mode", "clients can log in with DIGEST-MD5, which ZooKeeper refuses in this mode");
        }
        if let Some(password) = settings.super_password.0.clone().filter(|_| configured)
            && let Some(known) = users.iter_mut().rev().find(|(user, _)| user == "super")
        {
            known.1 = password;
        }
        let service = Service::new(Realm::CLIENT);
        logins.keeper.clients =
            configured.then(|| users.iter().fold(service, |all, (user, password)| all.user(user, password)));
    }

    fn servers(&mut self, settings: &LoginSettings, sections: &BTreeMap<String, Section>, logins: &mut Logins) {
        if settings.server_requires && !settings.learner_requires {
            let what = "quorum.auth.learnerRequireSasl is disabled, so cannot enable quorum.auth.serverRequireSasl";
            self.problem("quorum.auth.serverRequireSasl", what);
        }
        let (mut own, mut users) = (None, Users::new());
        if let Some(file) = &settings.quorum_users {
            users = self.users(QUORUM_USERS, file);
            own = users.first().cloned();
        } else {
            if let Some(module) = self.quorum_section(settings, sections, &settings.learner_section) {
                own = module.option("username").zip(module.option("password")).map(owned);
                if module.class.ends_with(KERBEROS_MODULE) {
                    logins.own = self.read(settings, module, Tickets::read);
                } else if own.is_none() {
                    let section = &settings.learner_section;
                    self.module_problem(
                        settings,
                        module,
                        format!("section {section}: expected username=\"…\" and password=\"…\""),
                    );
                }
            }
            if let Some(module) = self.quorum_section(settings, sections, &settings.server_section) {
                if module.class.ends_with(KERBEROS_MODULE) {
                    logins.servers = self.read(settings, module, Kerberos::read);
                }
                users = sections[&settings.server_section].modules.iter().flat_map(Module::users).map(owned).collect();
            }
        }
        let service = Service::new(Realm::QUORUM);
        logins.keeper.servers = Some(users.iter().fold(service, |all, (user, password)| all.user(user, password)));
        logins.keeper.own = own.map(|(user, password)| Account::new(Realm::QUORUM, &user, &password));
        logins.service.clone_from(&settings.service);
        if logins.own.is_some() && !settings.service.contains('/') {
            self.problem(SERVICE, "expected a principal with a host, like zkquorum/_HOST");
        }
        self.settings.peer.quorum_logins = Some(QuorumSaslConfig {
            learner_requires: settings.learner_requires,
            speaks_first: logins.own.is_some(),
            server_requires: settings.server_requires,
        });
        if settings.learner_requires && logins.own.is_none() && self.is_fips_mode_set() {
            let what = "true forbids DIGEST-MD5, which this server uses to authenticate to other servers; set \
                 fips-mode=false, or use Krb5LoginModule in the learner's JAAS section";
            self.problem("fips-mode", what);
        }
    }

    /// Returns whether the operator has asked for FIPS mode. It is also ZooKeeper's default, which few have chosen.
    fn is_fips_mode_set(&self) -> bool {
        self.settings.fips_mode && self.origins.contains_key("fips-mode")
    }

    /// Applies `read` to a JAAS module and records any error at the module's line.
    fn read<T>(
        &mut self,
        settings: &LoginSettings,
        module: &Module,
        read: impl FnOnce(&Module) -> Result<T, String>,
    ) -> Option<T> {
        read(module).map_err(|what| self.module_problem(settings, module, what)).ok()
    }

    fn module_problem(&mut self, settings: &LoginSettings, module: &Module, what: String) {
        self.problems.push(Problem::new(what).at(jaas_file(settings).unwrap_or_default(), module.line));
    }

    /// Returns the first supported module of a required section, or records a problem.
    fn quorum_section<'a>(
        &mut self,
        settings: &LoginSettings,
        sections: &'a BTreeMap<String, Section>,
        name: &str,
    ) -> Option<&'a Module> {
        let Some(section) = sections.get(name) else {
            // An earlier problem, such as a syntax error in the file, is the more useful message.
            if self.problems.is_empty() {
                let what = format!(
                    "no JAAS file ({JAAS}) has a section {name}; add it, or set {QUORUM_USERS} to a file with a \
                     USER=PASSWORD line"
                );
                self.problem("quorum.auth.enableSasl", what);
            }
            return None;
        };
        self.problems.extend(section.unusable.clone());
        let module = section.modules.iter().find(|module| is_known(module));
        if module.is_none() {
            let what = format!("section {name}: expected {DIGEST_MODULE} or {KERBEROS_MODULE} here");
            self.problems.push(Problem::new(what).at(jaas_file(settings).unwrap_or_default(), section.line));
        }
        module
    }

    /// Reads the credential file that `key` names.
    fn users(&mut self, key: &str, file: &str) -> Users {
        match input::read(file, Limit::CREDENTIALS).map(|bytes| users::parse(file, &bytes)) {
            Ok(Ok(read)) if read.users.is_empty() => {
                self.problem(key, format!("{file} contains no users; expected USER=PASSWORD lines"));
            }
            Ok(Ok(read)) => {
                self.warnings.extend(read.warnings);
                return read.users;
            }
            Ok(Err(problem)) => self.problems.push(problem),
            Err(e) => self.problem(key, format!("{file} cannot be read: {e}")),
        }
        Users::new()
    }
}

fn is_known(module: &Module) -> bool {
    PASSWORD_MODULES.iter().chain([&KERBEROS_MODULE]).any(|known| module.class.ends_with(known))
}

fn owned((a, b): (&str, &str)) -> (String, String) {
    (a.to_owned(), b.to_owned())
}

/// Returns the path of the JAAS file, if one is configured.
fn jaas_file(settings: &LoginSettings) -> Option<&str> {
    settings.jaas.as_deref().filter(|path| !path.is_empty())
}
