//! The routes of the console: its pages, its API, and the admin commands that it runs.

use std::sync::Arc;

use quorate_daemon::http::{ConsoleHandler, Denial, Exchange, Response};
use serde_json::json;

use crate::caller::Caller;
use crate::permit::Permit;
use crate::request::{Request, RequestBody};
use crate::response::{ApiError, ApiResponse, ApiResult};
use crate::{Shared, admin, assets, children, deleted, diagram, find, live, login, metrics_window, status};
use crate::{cluster_status, recipes, restore, sessions, top, transfer, versions, watches, write, znode};

/// How a route of the API is handled.
enum Handler {
    Plain(fn(&Shared, &Caller, &Request) -> ApiResult),
    LogIn,
    LogOut,
    Live,
}

use Handler::Plain;

/// Name, method and handler of each route below `/console/api/`.
static API: &[(&str, &str, Handler)] = &[
    ("about", "GET", Plain(|shared, who, _| login::about(shared, who))),
    ("acl", "PUT", Plain(write::set_acl)),
    ("below", "GET", Plain(znode::below)),
    ("children", "GET", Plain(children::children)),
    ("deleted", "GET", Plain(deleted::list)),
    (
        "ensemble",
        "GET",
        Plain(|shared, _, _| Ok(ApiResponse::json(&shared.current_status()?.json(shared.config.peer.sid)))),
    ),
    ("export", "GET", Plain(transfer::export)),
    ("find", "GET", Plain(find::find)),
    ("hour", "GET", Plain(|shared, _, request| metrics_window::hour(shared, request))),
    ("import", "POST", Plain(transfer::import)),
    ("lead", "POST", Plain(admin::lead)),
    ("live", "GET", Handler::Live),
    ("login", "POST", Handler::LogIn),
    ("login", "DELETE", Handler::LogOut),
    ("node", "GET", Plain(znode::node)),
    ("node", "POST", Plain(write::create)),
    ("node", "DELETE", Plain(write::delete)),
    ("picture", "GET", Plain(diagram::download)),
    ("picture", "POST", Plain(diagram::create)),
    ("recipes", "GET", Plain(recipes::recipes)),
    ("sessions", "GET", Plain(sessions::sessions)),
    ("sessions", "DELETE", Plain(admin::close)),
    ("snapshot", "POST", Plain(admin::snapshot)),
    ("undelete", "GET", Plain(deleted::preview)),
    ("undelete", "POST", Plain(deleted::restore)),
    ("value", "GET", Plain(znode::value)),
    ("value", "PUT", Plain(write::set)),
    ("versions", "GET", Plain(versions::versions)),
    ("watches", "GET", Plain(watches::of_ensemble)),
];

/// Returns the method and the name of each route below `/console/api/`.
pub fn api_routes() -> impl Iterator<Item = (&'static str, &'static str)> {
    API.iter().map(|(name, method, _)| (*method, *name))
}

pub(super) struct Routes(pub(super) Arc<Shared>);

impl ConsoleHandler for Routes {
    fn page(&self, path: &str, exchange: Exchange<'_>) -> Response {
        self.answer(path, exchange).unwrap_or_else(|fault| ApiResponse::from(fault).into())
    }

    fn command(&self, name: &str, Exchange { request, caller, upload, .. }: Exchange<'_>) -> Response {
        let shared = &*self.0;
        let answer = match name {
            "clients" => sessions::clients(shared, &caller),
            "condition" => status::condition(shared),
            "last_hour" => metrics_window::last_hour(shared, &request),
            "may_stop" => cluster_status::may_stop(shared, &request),
            "top" => top::top(shared, &caller, &request),
            "watch_list" => watches::of_server(shared, &caller, &request),
            "restore" if request.has_parameters() => {
                let why = "restore takes no parameters: it replaces the whole tree; nothing was changed. `quorate cli \
                    restore --dry-run FILE` lists what would change";
                Err(ApiError::new(400, why).with_details(json!({ "command": name })))
            }
            "restore" => {
                let length = upload.length().unwrap_or(u64::MAX);
                let mut answer = restore::handle(shared, &request, Ok(caller), &mut RequestBody(upload), length);
                // Scripts read this response to the end of the connection.
                answer.headers.push_str("Connection: close\r\n");
                Ok(answer)
            }
            _ => Err(ApiError::new(404, format!("the console does not run the command {name}"))),
        };
        answer.unwrap_or_else(ApiResponse::from).into()
    }

    fn refuse(&self, denial: Denial) -> Response {
        ApiResponse::from(ApiError::from(denial)).into()
    }
}

impl Routes {
    fn answer(
        &self,
        path: &str,
        Exchange { mut request, mut caller, upload, access }: Exchange<'_>,
    ) -> ApiResult<Response> {
        let shared = &*self.0;
        let Some(name) = path.strip_prefix("/api/") else {
            let file = assets::serve(path)?;
            return Ok(if request.is_get() { file } else { not_allowed(&["GET"]) }.into());
        };
        // An iframe cannot send the login token, so the random id in the URL authorises the request.
        if let Some(id) = name.strip_prefix("picture/").filter(|_| request.is_get()) {
            return diagram::page(shared, id).map(Response::from);
        }
        let method = if request.is_get() { "GET" } else { &request.method };
        let routes = API.iter().filter(|(route, ..)| *route == name);
        let Some((.., handler)) = routes.clone().find(|(_, takes, _)| *takes == method) else {
            let methods: Vec<&str> = routes.map(|(_, takes, _)| *takes).collect();
            if methods.is_empty() {
                return Err(ApiError::new(
                    404,
                    format!("unknown API route {method} {name}; docs/console.md lists the routes"),
                ));
            }
            return Ok(not_allowed(&methods).into());
        };
        let permit = Permit::take(&self.0)?;
        // An expired token must not prevent a new login.
        if !matches!(handler, Handler::LogIn) {
            access.authenticate(&request, &mut caller)?;
        }
        if !request.is_get() {
            request.body = RequestBody(upload).read(shared.config.peer.limits.frame_max, &shared.bodies)?;
        }
        let answer = match handler {
            Plain(handle) => handle(shared, &caller, &request),
            Handler::LogIn => login::log_in(access, caller, &request),
            Handler::LogOut => Ok(login::log_out(access, &request)),
            Handler::Live => return live::follow(permit, caller, &request),
        };
        answer.map(Response::from)
    }
}

fn not_allowed(methods: &[&str]) -> ApiResponse {
    let methods = methods.join(", ").replace("GET", "GET, HEAD");
    ApiResponse {
        headers: format!("Allow: {methods}\r\n"),
        ..ApiError::new(405, format!("method not allowed: expected one of {methods}")).into()
    }
}
