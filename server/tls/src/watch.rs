//! Reloads stores and revocation lists whose files change, and warns before they expire.

use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

use quorate_core::ids::Millis;
use tracing::{error, info, warn};

use crate::store::fingerprint;
use crate::{Keys, PortGroup, StoreSettings, TlsSettings, now_ms};

/// The interval between checks of the files. A changed file is reloaded only once it is the same in two checks in a
/// row, because it may be written in several steps.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The interval between checks of the expiry dates.
const EXPIRY_CHECK_INTERVAL: Duration = Duration::from_secs(86_400);
/// The interval between checks of the revocation lists' dates. Many CAs issue lists that last a day.
const CRL_CHECK_INTERVAL: Duration = Duration::from_secs(3600);
/// How long before a certificate expires the warnings start, in ms (30 days).
const WARNING_MS: Millis = 30 * 86_400_000;

/// Warns about expiring certificates now and once a day. If `reload` is set, also reloads stores that change.
/// Revocation lists are always reloaded, because they expire within days. The thread ends when `keys` is dropped.
pub fn watch(keys: &Arc<Keys>, reload: bool) -> std::io::Result<()> {
    warn_about_expiry(keys);
    warn_about_revocation_lists(keys);
    let keys = Arc::downgrade(keys);
    thread::Builder::new().name("certificates".into()).spawn(move || keep_watching(&keys, reload))?;
    Ok(())
}

fn keep_watching(keys: &Weak<Keys>, reload: bool) {
    let fingerprints = |keys: &Keys| -> Vec<_> {
        let TlsSettings { key, trust, client_key, server_trust, .. } = &keys.settings;
        [key, trust, client_key, server_trust].into_iter().flat_map(StoreSettings::files).map(fingerprint).collect()
    };
    let Some(mut read) = keys.upgrade().map(|keys| fingerprints(&keys)) else { return };
    let (mut seen, mut last_expiry_check) = (read.clone(), Instant::now());
    let mut last_crl_check = Instant::now();
    loop {
        thread::sleep(POLL_INTERVAL);
        let Some(keys) = keys.upgrade() else { return };
        if last_expiry_check.elapsed() >= EXPIRY_CHECK_INTERVAL {
            last_expiry_check = Instant::now();
            warn_about_expiry(&keys);
        }
        if reload_revocation_lists(&keys) || last_crl_check.elapsed() >= CRL_CHECK_INTERVAL {
            last_crl_check = Instant::now();
            warn_about_revocation_lists(&keys);
        }
        if !reload {
            continue;
        }
        let now = fingerprints(&keys);
        if now == seen && now != read {
            read.clone_from(&now);
            let (name, prefix) = (keys.family.name(), keys.family.prefix());
            match keys.reload() {
                Ok(()) => {
                    info!("{name}: reloaded the changed stores; they apply to new connections");
                    if let Some(Err(why)) = (keys.family == PortGroup::Servers).then(|| keys.trusts_itself()) {
                        warn!("{name}: servers with this trust store reject this server's certificate: {why}");
                    }
                    warn_about_expiry(&keys);
                    warn_about_revocation_lists(&keys);
                }
                Err(error) => error!(
                    "{prefix}{}: {}; the previous stores stay in use until the file is fixed",
                    error.key, error.what
                ),
            }
        }
        seen = now;
    }
}

/// Reloads the revocation lists if their files have changed. Returns whether it did.
fn reload_revocation_lists(keys: &Keys) -> bool {
    let Some(reloaded) = keys.revocation.as_ref().and_then(|revocation| revocation.poll()) else { return false };
    let name = keys.family.name();
    match &reloaded {
        Ok(()) => info!("{name}: reloaded the revocation lists; they apply to new connections"),
        Err(what) => {
            error!("{name}: {what}; the previous revocation lists stay in use until this is fixed or they expire")
        }
    }
    reloaded.is_ok()
}

fn warn_about_revocation_lists(keys: &Keys) {
    let (name, report) = (keys.family.name(), keys.revocation_report(now_ms()));
    for problem in report.problems {
        error!("{name}: {problem}");
    }
    for warning in report.warnings {
        warn!("{name}: {warning}");
    }
}

fn warn_about_expiry(keys: &Keys) {
    let now = now_ms();
    let name = keys.family.name();
    for certificate in keys.loaded().ending(now + WARNING_MS) {
        let (subject, day) = (&certificate.subject, certificate.last_day());
        if certificate.until < now {
            error!(
                "{name}: the certificate of {subject} expired on {day}; replace it, because peers may reject an \
                 expired certificate"
            );
        } else {
            warn!("{name}: the certificate of {subject} expires on {day}");
        }
    }
}
