//! Client-side SASL authentication, which runs on every connection before any other request (docs/protocol/client.md
//! 9.3).

use std::hash::{BuildHasher as _, RandomState};
use std::path::Path;
use std::time::Duration;

use quorate_config::args::Sasl;
use quorate_config::client::Properties;
use quorate_config::jaas::{self, Module};
use quorate_config::kerberos::{Tickets, check_feature};
use quorate_config::users;
use quorate_core::error::ErrorCode;
use quorate_core::ids::LinkId;
use quorate_core::jute::Reader;
use quorate_core::sasl::{Account, Answer, CredentialStore, Nonce, NonceGenerator, Realm, Side, Step, Token};
use quorate_core::wire::client::{ReplyHeader, Request, Response};
use quorate_core::wire::records::op;
use quorate_support::input::{self, Limit};
use quorate_support::logging;

use crate::frames::Frames;

/// The timeout for each SASL response. It is long because a server may delay responses to slow down password guessing.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
const JAAS: &str = "java.security.auth.login.config";

/// The SASL mechanism and credentials with which this client authenticates.
#[derive(Clone, Debug)]
pub enum Login {
    /// DIGEST-MD5, with a user name and password.
    Password(Account),
    /// GSSAPI, with Kerberos credentials.
    Tickets {
        /// The client's Kerberos credentials.
        own: Tickets,
        /// The service name, such as `zookeeper`, or the servers' full principal.
        service: String,
    },
}

impl Login {
    /// Reads the credentials from the command-line options, or otherwise from the Java client's properties and JAAS
    /// file. Returns `None` if SASL is not configured.
    pub fn of(options: &Sasl, client_configuration: Option<&str>) -> Result<Option<Self>, String> {
        let properties = Properties::of(client_configuration.map(Path::new))?;
        let service = || {
            let names = ["zookeeper.server.principal", "zookeeper.sasl.client.username"];
            names.iter().find_map(|name| properties.get(name)).unwrap_or("zookeeper").to_owned()
        };
        if options.kerberos {
            check_feature()?;
            return Ok(Some(Self::Tickets { own: Tickets::default(), service: service() }));
        }
        if let Some(file) = &options.sasl_users {
            let bytes = input::read(file, Limit::CREDENTIALS).map_err(|e| format!("{file}: {e}"))?;
            let read = users::parse(file, &bytes).map_err(|problem| problem.to_string())?;
            read.warnings.iter().for_each(|warning| logging::print_error(&format!("warning: {warning}")));
            let (user, password) =
                read.users.first().ok_or_else(|| format!("{file}: expected a line USER=PASSWORD"))?;
            return Ok(Some(Self::Password(Account::new(Realm::CLIENT, user, password))));
        }
        let is_off = properties.get("zookeeper.sasl.client").is_some_and(|value| value.eq_ignore_ascii_case("false"));
        let Some(file) = options.jaas.as_deref().or_else(|| properties.get(JAAS).filter(|_| !is_off)) else {
            return Ok(None);
        };
        let mut system_properties = properties.system_properties();
        let file = &jaas::locate(file, &mut system_properties)?;
        let bytes = input::read(file, Limit::CREDENTIALS).map_err(|e| format!("cannot read {file}: {e}"))?;
        let sections = jaas::parse_with(file, &bytes, &mut system_properties).map_err(|problem| problem.to_string())?;
        let name = properties.get("zookeeper.sasl.clientconfig").unwrap_or("Client");
        if let Some(problem) = sections.get(name).and_then(|section| section.unusable.as_ref()) {
            return Err(problem.to_string());
        }
        let Some(module) = sections.get(name).and_then(|section| section.modules.first()) else {
            // A JAAS file may hold only server sections. Like the Java client, continue without SASL, unless --jaas
            // named the file.
            let missing = format!("{file}: there is no section {name}; expected {name} {{ … }};");
            return if options.jaas.is_some() { Err(missing) } else { Ok(None) };
        };
        Self::read(module, service()).map(Some).map_err(|what| format!("{file}:{}: {what}", module.line))
    }

    fn read(module: &Module, service: String) -> Result<Self, String> {
        if module.class.ends_with("Krb5LoginModule") {
            return Ok(Self::Tickets { own: Tickets::read(module)?, service });
        }
        let (user, password) = module
            .option("username")
            .zip(module.option("password"))
            .ok_or("expected username=\"…\" and password=\"…\", or Krb5LoginModule")?;
        Ok(Self::Password(Account::new(Realm::CLIENT, user, password)))
    }

    fn begin(&self, host: &str) -> Result<SaslExchange, String> {
        match self {
            Self::Password(account) => {
                let store = CredentialStore { own: Some(account.clone()), ..CredentialStore::default() };
                let nonce = NonceGenerator::new(RandomState::new().hash_one(host), 2).next_one();
                Ok(SaslExchange::Password { store, nonce, last_token: None })
            }
            #[cfg(feature = "kerberos")]
            Self::Tickets { own, service } => {
                use quorate_config::gssapi::{Initiator, Service};
                let target =
                    if service.contains('/') { Service::Principal(service) } else { Service::On(service, host) };
                Initiator::new(own, &target).map(SaslExchange::Tickets)
            }
            #[cfg(not(feature = "kerberos"))]
            Self::Tickets { own, service } => Err(format!(
                "cannot authenticate as {own:?} to {service}: this binary was built without Kerberos support"
            )),
        }
    }
}

/// The client's state in a SASL exchange.
enum SaslExchange {
    Password {
        store: CredentialStore,
        nonce: Nonce,
        last_token: Option<Token>,
    },
    #[cfg(feature = "kerberos")]
    Tickets(quorate_config::gssapi::Initiator),
}

impl SaslExchange {
    /// Returns the next token to send in reply to the server's `token`, which is `None` at the start. Returns `None`
    /// once the exchange is complete.
    fn answer(&mut self, token: Option<&[u8]>) -> Result<Option<Vec<u8>>, String> {
        match self {
            Self::Password { store, nonce, last_token } => {
                // The client must send first, but DIGEST-MD5 has no initial response, so the token is empty.
                let Some(token) = token else { return Ok(Some(Vec::new())) };
                let token = Token(token.to_vec().into());
                let before = last_token.replace(token.clone());
                let step = Step { link: LinkId(0), side: Side::Initiator, nonce: *nonce, before, token };
                match store.answer(&step) {
                    Answer::Continue(token) => Ok(Some(token.0.to_vec())),
                    Answer::Proved { .. } => Ok(None),
                    Answer::Refused(why) => Err(why),
                }
            }
            #[cfg(feature = "kerberos")]
            Self::Tickets(login) => login.answer(token.unwrap_or_default()),
        }
    }
}

/// The reason why SASL authentication did not succeed.
pub(super) enum AuthError {
    /// Authentication failed, and a retry would fail too.
    Refused(String),
    /// The connection failed, so the client may retry on another one.
    Lost(String),
}

impl From<String> for AuthError {
    fn from(why: String) -> Self {
        Self::Refused(why)
    }
}

fn refused() -> AuthError {
    AuthError::Refused("the server rejected the credentials; see its log for the reason".to_owned())
}

/// Authenticates a connection that has no other request in flight.
pub(super) fn authenticate(login: &Login, host: &str, frames: &mut Frames) -> Result<(), AuthError> {
    let mut exchange = login.begin(host)?;
    let mut next_token = exchange.answer(None)?;
    let mut xid = 0;
    while let Some(token) = next_token {
        xid += 1;
        let mut bytes = Vec::new();
        Request::Sasl { token: Some(&token) }.encode(xid, &mut bytes);
        let frame = frames.write(&bytes).and_then(|()| frames.next(RESPONSE_TIMEOUT));
        let frame = match frame {
            Ok(Some(frame)) => frame,
            Ok(None) => return Err(AuthError::Lost("timed out waiting for a SASL response".to_owned())),
            Err(e) => {
                return Err(AuthError::Lost(format!("the connection was closed during SASL authentication: {e}")));
            }
        };
        let mut r = Reader::new(&frame);
        let header =
            ReplyHeader::decode(&mut r).map_err(|e| AuthError::Lost(format!("malformed SASL response: {e}")))?;
        if header.err != ErrorCode::Ok {
            return Err(refused());
        }
        let Ok(Response::Token(last_token)) = Response::decode(op::SASL, &frame[ReplyHeader::LEN..]) else {
            return Err(AuthError::Lost("malformed SASL response".to_owned()));
        };
        next_token = match last_token {
            Some(last_token) => exchange.answer(Some(last_token))?,
            None if xid == 1 => return Err("the server is not configured for this SASL mechanism".to_owned().into()),
            // A server ends a Kerberos exchange with a null token. With allowSaslFailedClients it also does so after a
            // failure.
            None if matches!(login, Login::Tickets { .. }) => exchange.answer(Some(&[]))?,
            None => return Err(refused()),
        };
    }
    Ok(())
}
