//! Reads the desired size of an ensemble from its StatefulSet (docs/kubernetes.md#scaling).

use std::path::Path;
use std::time::Duration;

use quorate_support::input::{self, Limit};
use quorate_tls::{ClientTls, StoreSettings, TlsSettings};
use serde_json::Value;

use super::error::CANNOT_CONNECT;
use super::{AdminClient, AdminError, Method};
use crate::probe::Transport;

/// The directory in which the kubelet keeps a pod's `token`, `ca.crt` and `namespace`.
const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// The time between two requests that succeed. It doubles with each failure after the first, at most this many times.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const MAX_DOUBLINGS: u32 = 3;
/// A longer `Retry-After` is shortened to this, so that one wrong response cannot stop all scaling.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(300);

/// A StatefulSet in the namespace of the pod in which this process runs.
#[derive(Clone, Debug)]
pub struct StatefulSet {
    name: String,
    /// The number of requests in a row that have failed.
    failures: u32,
    retry_after: Option<Duration>,
}

impl StatefulSet {
    /// Returns the StatefulSet with this name. It contacts no server.
    #[must_use]
    pub fn new(name: &str) -> Self {
        Self { name: name.to_owned(), failures: 0, retry_after: None }
    }

    /// Asks the API server for `spec.replicas`. The error names the cause and the way out.
    pub fn replicas(&mut self) -> Result<u32, String> {
        self.retry_after = None;
        let read = self.request();
        self.failures = if read.is_ok() { 0 } else { self.failures.saturating_add(1) };
        read.map_err(|why| format!("cannot read the replicas of the StatefulSet {}: {why}", self.name))
    }

    /// Returns how long to wait before the next request: longer after each failure, and as long as the API server asks.
    #[must_use]
    pub fn pause(&self) -> Duration {
        let backoff = POLL_INTERVAL * (1 << self.failures.saturating_sub(1).min(MAX_DOUBLINGS));
        backoff.max(self.retry_after.unwrap_or_default().min(MAX_RETRY_AFTER))
    }

    fn request(&mut self) -> Result<u32, String> {
        if !is_label(&self.name) {
            return Err("the name may contain only letters, digits and hyphens".to_owned());
        }
        let client = client()?;
        let unanswered = |error: AdminError| {
            // The advice after the semicolon is about admin servers and command lines.
            let why = error.why.trim_start_matches(CANNOT_CONNECT).split(';').next().unwrap_or_default();
            format!(
                "no valid response from the Kubernetes API server at {}: {why}; check that it runs, and that network \
                 policies let this pod reach it",
                error.address
            )
        };
        let mut response =
            client.send(Method::GET, &format!("statefulsets/{}/scale", self.name)).map_err(unanswered)?;
        self.retry_after = response.header("retry-after").and_then(|text| text.parse().ok()).map(Duration::from_secs);
        let body = response.json::<Value>().map_err(unanswered);
        interpret(response.status(), body)
    }
}

/// Returns a client for the pod's namespace. It is made for each request, because the kubelet replaces the token before
/// it expires, and the CA when that is rotated.
fn client() -> Result<AdminClient, String> {
    let variable =
        |name| std::env::var(name).map_err(|_| format!("{name} is not set, so this is not a Kubernetes pod"));
    let (host, port) = (variable("KUBERNETES_SERVICE_HOST")?, variable("KUBERNETES_SERVICE_PORT")?);
    let address = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
    let read = |name| {
        let file = format!("{SERVICE_ACCOUNT}/{name}");
        let text = input::read_text(&file, Limit::VALUE)
            .map_err(|e| format!("cannot read {file}: {e}; the pod needs automountServiceAccountToken: true"))?;
        Ok::<_, String>(text.trim().to_owned())
    };
    let (token, namespace) = (read("token")?, read("namespace")?);
    if !is_label(&namespace) {
        return Err(format!("{SERVICE_ACCOUNT}/namespace does not hold the name of a namespace"));
    }
    let trust = StoreSettings { location: Some(Path::new(SERVICE_ACCOUNT).join("ca.crt")), ..StoreSettings::default() };
    let tls = ClientTls::new(&TlsSettings { trust, ..TlsSettings::default() }, None).map_err(|e| e.what)?;
    let mut client = AdminClient::new(address, &format!("apis/apps/v1/namespaces/{namespace}"), Transport::Client(tls));
    client.authorization = Some(format!("Bearer {token}"));
    Ok(client)
}

/// Returns whether this can be the name of a namespace or a StatefulSet, and so a part of a URL's path.
fn is_label(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}

fn interpret(status: u16, body: Result<Value, String>) -> Result<u32, String> {
    match (status, body) {
        (401, _) => Err("the API server rejects the service account's token, which has expired or was revoked; check \
                         the kubelet of this node, which renews it, and that the ServiceAccount exists"
            .to_owned()),
        (403, _) => Err("permission denied: the pod's service account needs a Role that allows `get` on \
                         statefulsets/scale"
            .to_owned()),
        (429, _) => Err("the API server is overloaded, and has asked for fewer requests".to_owned()),
        (_, Err(why)) => Err(why),
        (200, Ok(body)) if body["kind"] == "Scale" && body["spec"].is_object() => {
            // The API server omits a field that is zero.
            let replicas = body["spec"].get("replicas").map_or(Some(0), |value| value.as_u64()?.try_into().ok());
            replicas.ok_or_else(|| "spec.replicas is not a valid number of pods".to_owned())
        }
        (404, Ok(body)) if body["details"]["kind"] == "statefulsets" => {
            Err("it does not exist; create it again, or correct its name in --size kubernetes:NAME".to_owned())
        }
        (_, Ok(body)) => {
            let message = body["message"].as_str().unwrap_or("it is not a Scale object");
            Err(format!("unexpected response of the API server (status {status}): {message:.200}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_name_cannot_change_the_path_of_the_request() {
        for name in ["", "../secrets", "zk?watch=true"] {
            assert!(StatefulSet::new(name).replicas().unwrap_err().contains("only letters"), "{name}");
        }
    }

    #[test]
    fn requests_slow_down_after_failures_and_when_asked_to() {
        let mut set = StatefulSet::new("not a name");
        let pauses = [(); 6].map(|()| set.replicas().map_or_else(|_| set.pause().as_secs(), u64::from));
        assert_eq!(pauses, [1, 2, 4, 8, 8, 8]);
        for (asked, obeyed) in [(1, 8), (20, 20), (u64::MAX, 300)] {
            set.retry_after = Some(Duration::from_secs(asked));
            assert_eq!(set.pause().as_secs(), obeyed);
        }
    }

    #[test]
    fn only_a_scale_gives_a_size() {
        let scale = |spec| json!({ "kind": "Scale", "spec": spec, "status": { "replicas": 7 } });
        for (status, body, expected) in [
            (200, scale(json!({ "replicas": 3 })), Ok(3)),
            (200, scale(json!({})), Ok(0)),
            (404, json!({ "kind": "Status", "details": { "kind": "statefulsets" } }), Err("does not exist")),
            (429, json!({}), Err("overloaded")),
            (404, json!({ "message": "no route" }), Err("no route")),
            (200, scale(json!({ "replicas": -1 })), Err("not a valid number")),
            (200, scale(json!({ "replicas": 1_u64 << 32 })), Err("not a valid number")),
            (200, json!([]), Err("not a Scale")),
            (401, json!({}), Err("expired")),
            (403, json!({}), Err("Role")),
            (500, scale(json!({ "replicas": 3 })), Err("status 500")),
        ] {
            match (interpret(status, Ok(body)), expected) {
                (Err(why), Err(part)) => assert!(why.contains(part), "{why}"),
                (found, expected) => assert_eq!(found.ok(), Some(expected.unwrap())),
            }
        }
    }
}
