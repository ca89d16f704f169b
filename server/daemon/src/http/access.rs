//! Authentication and authorisation of all HTTP requests (docs/http.md#access-control).
//!
//! HTTP reveals no znode to a caller whom the client ports would reject, and a certificate that they would reject gives
//! no identity.

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};

use quorate_config::ServerConfig;
use quorate_core::config::Auth;
use quorate_core::front::identity;
use quorate_core::tree::acl;
use quorate_core::wire::records::Id;
use quorate_tls::{Certificate, ClientAuth};
use rustls::pki_types::CertificateDer;

use super::logins::{Login, Throttle, Tokens, is_token};
use super::query::{QueryClient, QueryError};
use super::request::Request;
use super::{lock, origin};
use crate::audit;
use crate::status::four_letter::NOT_SERVING;

/// What a route requires of its caller. From `Metrics` on, each level includes the levels before it, other than
/// `Console`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Requirement {
    /// The request must not come from a web page of another site. There is no other requirement.
    Probe,
    /// The caller needs a client certificate if `admin.needClientAuth` is set.
    Metrics,
    /// The request must not come from a page that has reached this server by DNS rebinding.
    Status,
    /// The request must use a host name that is allowed for the console. The console's handlers check the ACL of each
    /// znode.
    Console,
    /// The caller must meet the requirements of the client ports, because the response contains znode paths.
    Paths,
    /// The caller must meet the requirements of the client ports, because the command changes the server. From this
    /// level on, each use is audited.
    Change,
    /// The caller must be an administrator, because the command reveals whole trees or the past, whatever the ACLs say,
    /// or acts on the server. No ACL makes an administrator: any client can set that of a new ensemble's root.
    Administrator,
    /// The caller must be the super user.
    Super,
}

/// Why a request is refused.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Denial {
    /// The HTTP status code of the response.
    pub status: u16,
    /// The error message for the caller.
    pub why: String,
}

impl Denial {
    pub(super) fn new(status: u16, why: impl Into<String>) -> Self {
        Self { status, why: why.into() }
    }
}

impl From<QueryError> for Denial {
    fn from(why: QueryError) -> Self {
        match why {
            // ZooKeeper reports this with status 200.
            QueryError::NotServing => Self::new(200, NOT_SERVING.trim_end()),
            QueryError::Silent => Self::new(503, "cannot check permissions: the server's event loop is not responding"),
        }
    }
}

/// The sender of a request.
#[derive(Clone, Debug)]
pub struct Caller {
    /// The caller's IP address.
    pub remote: IpAddr,
    /// The caller's TCP port.
    pub remote_port: u16,
    /// The address at which the caller has reached this server.
    pub local: SocketAddr,
    tls: bool,
    /// The subject of the caller's certificate, if both this port and the client ports accept it.
    pub certificate: Option<String>,
    /// Why the client ports reject a certificate that this port has verified.
    rejection: Option<String>,
    /// The digest credentials that the caller has presented.
    pub login: Option<Login>,
    /// The identities that the same credentials give on a client port.
    pub ids: Arc<[Id<'static>]>,
}

impl Caller {
    /// Creates a caller with the identities that its connection provides: its IP address and its certificate.
    pub(super) fn new(
        remote: SocketAddr,
        local: SocketAddr,
        chain: Option<&[CertificateDer<'static>]>,
        config: &ServerConfig,
    ) -> Self {
        let subject = chain.filter(|chain| !chain.is_empty()).map(|chain| {
            // This port has its own trust store and revocation lists. They decide alone only if no client port asks for
            // a certificate.
            match config.tls.clients.as_ref().filter(|keys| keys.client_auth() != ClientAuth::None) {
                Some(keys) => keys.client_subject(chain, remote),
                None => Certificate::read(&chain[0]).map(|certificate| certificate.subject),
            }
        });
        let (certificate, rejection) = subject.transpose().map_or_else(|why| (None, Some(why)), |found| (found, None));
        let auth = &config.peer.features.auth;
        let certified = certificate.iter().flat_map(|subject| identity::of_transport("x509", subject, auth));
        let ids = [identity::of_address(remote.ip())].into_iter().chain(certified).collect();
        let (remote, remote_port, tls) = (remote.ip().to_canonical(), remote.port(), chain.is_some());
        Self { remote, remote_port, local, tls, certificate, rejection, login: None, ids }
    }

    /// Whether this port has verified a certificate, even if that gives no identity.
    const fn passed_handshake(&self) -> bool {
        self.certificate.is_some() || self.rejection.is_some()
    }

    /// Adds to a refusal why the caller's certificate did not count, if that is so.
    fn explain(&self, mut denial: Denial) -> Denial {
        if let Some(why) = self.rejection.as_ref().filter(|_| matches!(denial.status, 401 | 403)) {
            denial.why = format!("{}. The certificate gives no identity, because ssl.* rejects it: {why}", denial.why);
        }
        denial
    }

    fn add(&mut self, login: Login, auth: &Auth) {
        self.ids = self.ids.iter().cloned().chain(identity::of_digest(login.auth.as_bytes(), auth)).collect();
        self.login = Some(login);
    }

    /// The caller's name for the log.
    pub fn name(&self) -> &str {
        let name = self.login.as_ref().map(|login| &*login.name).or(self.certificate.as_deref()).unwrap_or("anybody");
        audit::logged_name(name)
    }

    /// Returns whether the caller has authenticated as the super user.
    pub fn is_super(&self) -> bool {
        acl::is_super(&self.ids)
    }

    /// Returns whether the caller is the super user, or has an identity that the configuration names.
    pub fn is_administrator(&self, config: &ServerConfig) -> bool {
        config.http.administrators.include(&self.ids)
    }

    /// Refuses a caller who is not an administrator.
    pub fn check_administrator(&self, config: &ServerConfig) -> Result<(), Denial> {
        self.require_administrator(config).map_err(|denial| self.explain(denial))
    }

    fn require_administrator(&self, config: &ServerConfig) -> Result<(), Denial> {
        if self.is_administrator(config) {
            return Ok(());
        }
        Err(self.lacks(
            "an administrator: the super user (DigestAuthenticationProvider.superDigest), or an identity that the \
             server's key quorate.administrator names",
        ))
    }

    /// Returns the refusal of a caller who is not `needed`. It names the caller's identities, without a password hash.
    fn lacks(&self, needed: &str) -> Denial {
        let login = self.login.iter().map(|login| format!("digest:{}", audit::logged_name(&login.name)));
        let certificate = self.certificate.iter().map(|subject| format!("x509:{subject}"));
        let seen: Vec<String> = login.chain(certificate).chain([format!("ip:{}", self.remote)]).collect();
        let why = format!("the caller is {}, but this needs {needed}", seen.join(" and "));
        match self.login.is_some() || self.certificate.is_some() {
            true => Denial::new(403, format!("Not authorized: {why}")),
            false => Denial::new(
                401,
                format!(
                    "Auth info is missing for the command: {why}. Log in, or send Authorization: digest USER:PASSWORD"
                ),
            ),
        }
    }

    /// Refuses a caller whom no client port of this server would serve.
    pub fn check_as_client(&self, config: &ServerConfig) -> Result<(), Denial> {
        self.check_client_requirements(config).map_err(|denial| self.explain(denial))
    }

    fn check_client_requirements(&self, config: &ServerConfig) -> Result<(), Denial> {
        self.check_encrypted(config)?;
        let wants_certificate = config.tls.clients.as_ref().is_some_and(|keys| keys.client_auth() == ClientAuth::Need);
        if config.clients_need_tls() && wants_certificate && self.certificate.is_none() {
            let why = "this server requires a client certificate, for HTTP too: set admin.needClientAuth=true and \
                 present a certificate";
            return Err(Denial::new(403, why));
        }
        let auth = &config.peer.features.auth;
        if identity::meets_enforced(&self.ids, auth) {
            return Ok(());
        }
        let required = format!("this server requires authentication by {}", auth.enforced.join(" or "));
        let is_enforced = |scheme: &str| auth.enforced.iter().any(|enforced| enforced == scheme);
        Err(if is_enforced("digest") {
            Denial::new(401, format!("{required}: log in, or send the header Authorization: digest USER:PASSWORD"))
        } else if is_enforced("x509") {
            Denial::new(403, format!("{required}: set admin.needClientAuth=true and present a certificate"))
        } else {
            Denial::new(403, format!("{required}, which is not available over HTTP: use quorate cli"))
        })
    }

    fn check_encrypted(&self, config: &ServerConfig) -> Result<(), Denial> {
        if config.clients_need_tls() && !self.tls {
            let why = "this server requires TLS for clients, and for this request too: set admin.forceHttps=true and use \
                 https://";
            return Err(Denial::new(403, why));
        }
        Ok(())
    }
}

/// The credentials in the headers of a request.
#[derive(PartialEq, Eq, Debug)]
enum Credentials<'a> {
    Digest(&'a str),
    Token(&'a str),
}

/// Returns the credentials in a request's headers. A header that is meant for a reverse proxy, such as `Basic`, counts
/// as none. So do ZooKeeper's `ip` and `x509`, whose identities come from the connection anyway.
fn credentials(request: &Request) -> Option<Credentials<'_>> {
    // The console sends its token in its own header, so that a proxy can use `Authorization`.
    if let Some(token) = request.header("quorate-token") {
        return Some(Credentials::Token(token));
    }
    let header = request.header("authorization")?;
    let (scheme, data) = header.split_once(' ').map_or((header, ""), |(scheme, data)| (scheme, data.trim_start()));
    match &*scheme.to_ascii_lowercase() {
        // HTTP Digest authentication (RFC 7616) has the same name.
        "digest" if !data.is_empty() && !data.contains("username=\"") => Some(Credentials::Digest(data)),
        "bearer" if is_token(data) => Some(Credentials::Token(data)),
        _ => None,
    }
}

/// The authentication state that all routes share.
pub struct Access {
    config: Arc<ServerConfig>,
    tokens: Mutex<Tokens>,
    /// Held while a password is checked, so that parallel guesses are counted too.
    throttle: Mutex<Throttle>,
    query_client: Mutex<QueryClient>,
}

impl Access {
    pub(super) fn new(config: Arc<ServerConfig>, query_client: QueryClient) -> Self {
        Self { config, tokens: Mutex::default(), throttle: Mutex::default(), query_client: Mutex::new(query_client) }
    }

    /// Decides whether the caller may use a route. From `Requirement::Paths` on, it also authenticates the caller.
    pub(super) fn authorize(&self, need: Requirement, request: &Request, caller: &mut Caller) -> Result<(), Denial> {
        self.check(need, request, caller).map_err(|denial| caller.explain(denial))
    }

    fn check(&self, need: Requirement, request: &Request, caller: &mut Caller) -> Result<(), Denial> {
        let config = &*self.config;
        origin::check_origin(&config.http.console, request)?;
        if need >= Requirement::Metrics && config.http.need_certificate && !caller.passed_handshake() {
            let why = "a client certificate is required (admin.needClientAuth=true): use https:// and present one. Only \
                 health probes are served without it";
            return Err(Denial::new(403, why));
        }
        match need {
            Requirement::Probe | Requirement::Metrics => return Ok(()),
            Requirement::Status if origin::check_command_host(config, request).is_ok() => return Ok(()),
            Requirement::Console => return origin::check_console_host(&config.http.console, request, caller.remote),
            _ => {}
        }
        if need >= Requirement::Change && origin::is_cross_site(request) {
            return Err(origin::cross_site_denial());
        }
        // Backup scripts may use any host name, so the host check is skipped for a known password or a certificate. A
        // page that uses DNS rebinding has neither.
        let has_known_password = self.authenticate(request, caller)?;
        if !(has_known_password || caller.passed_handshake()) || request.header("origin").is_some() {
            origin::check_command_host(config, request)?;
        }
        if need == Requirement::Status {
            return Ok(());
        } else if !caller.is_administrator(config) {
            caller.check_client_requirements(config)?;
        } else if !caller.remote.is_loopback() {
            // An administrator needs no enforced scheme: HTTP has no SASL, and such servers need backups too.
            caller.check_encrypted(config)?;
        }
        match need {
            Requirement::Super if !caller.is_super() => Err(caller.lacks("the super user")),
            Requirement::Administrator => caller.require_administrator(config),
            _ => Ok(()),
        }
    }

    /// Adds the credentials in the headers to the caller. Returns whether they are a password that the server knows.
    pub fn authenticate(&self, request: &Request, caller: &mut Caller) -> Result<bool, Denial> {
        match credentials(request) {
            None => Ok(false),
            Some(Credentials::Digest(pair)) => self.check_password(Login::new(pair), caller),
            Some(Credentials::Token(token)) => {
                let login = lock(&self.tokens).find(token);
                let login = login.ok_or_else(|| Denial::new(401, "the login has expired: log in again"))?;
                let auth = &self.config.peer.features.auth;
                let is_known =
                    self.config.http.administrators.include(&identity::of_digest(login.auth.as_bytes(), auth));
                caller.add(login, auth);
                Ok(is_known)
            }
        }
    }

    /// Adds digest credentials to the caller, and returns whether they are known. ZooKeeper has no list of users and
    /// accepts any password, so credentials count as known if they are an administrator's or appear in an ACL.
    fn check_password(&self, login: Login, caller: &mut Caller) -> Result<bool, Denial> {
        let auth = &self.config.peer.features.auth;
        if !auth.digest {
            return Err(Denial::new(401, "Not authenticated: digest authentication is disabled on this server"));
        }
        let ids = identity::of_digest(login.auth.as_bytes(), auth);
        let hash = ids.last().map(|id| id.id().rsplit(':').next().unwrap_or_default().to_owned()).unwrap_or_default();
        let mut throttle = lock(&self.throttle);
        throttle.check(caller.remote)?;
        let is_known = self.config.http.administrators.include(&ids)
            || lock(&self.query_client).ask(move |source| ids.iter().any(|id| source.peer.tree().names(id)))?;
        if !is_known {
            throttle.failed(caller.remote, &hash);
        }
        caller.add(login, auth);
        Ok(is_known)
    }

    /// Returns a token for later requests, and whether the server knows the password.
    pub fn log_in(&self, login: Login, mut caller: Caller) -> Result<(String, bool), Denial> {
        let is_known = self.check_password(login.clone(), &mut caller)?;
        let token = lock(&self.tokens).issue(login);
        Ok((
            token.map_err(|e| {
                Denial::new(503, format!("cannot generate a login token: no random numbers are available: {e}"))
            })?,
            is_known,
        ))
    }

    /// Revokes the token of this request.
    pub fn log_out(&self, request: &Request) {
        if let Some(Credentials::Token(token)) = credentials(request) {
            lock(&self.tokens).revoke(token);
        }
    }

    /// Logs who has used an admin command, or was refused.
    pub(super) fn audit(&self, caller: &Caller, command: &str, done: bool) {
        audit::admin(self.config.peer.audit, caller.name(), caller.remote, command, done);
    }
}

#[cfg(test)]
mod tests {
    use super::super::request::tests::request;
    use super::*;

    #[test]
    fn headers_for_proxies_are_ignored() {
        let token = "0123456789abcdef0123456789abcdef";
        for (header, want) in [
            ("IP 10.0.0.1", None),
            ("Digest  ops:two words", Some(Credentials::Digest("ops:two words"))),
            (&*format!("bearer {token}"), Some(Credentials::Token(token))),
            ("Bearer a.web.token", None),
            ("Basic YTpi", None),
            ("Digest username=\"a\", realm=\"b\"", None),
            ("digest", None),
        ] {
            assert_eq!(credentials(&request("/", &[("authorization", header)]).unwrap()), want, "{header}");
        }
    }
}
