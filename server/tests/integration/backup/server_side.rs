//! The admin commands that backups use.

use std::fs::File;
use std::time::{Duration, SystemTime};

use super::{SUPER, standalone};
use crate::http::process::{Server, exchange, get, status};
use crate::support::{TempDir, wait_until};

fn report(server: &Server, command: &str, headers: &str) -> u16 {
    let head = format!("POST /commands/{command} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{headers}\r\n");
    status(&exchange(server.admin(), head.as_bytes()))
}

fn metric(server: &Server, name: &str) -> Option<f64> {
    let page = get(server.metrics(), "/metrics").1;
    page.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
}

#[test]
fn a_failing_backup_starts_the_age_and_never_resets_it() {
    const HOUR: Duration = Duration::from_secs(3600);
    let dir = TempDir::new("backup-reports");
    let (server, login) = (standalone(&dir, 1, ""), format!("Authorization: digest {SUPER}\r\n"));
    let age = || metric(&server, "quorate_backup_age_seconds");
    let hours_and_failing = || Some(((age()? / 3600.0).floor(), metric(&server, "quorate_backup_failing")?));
    let date = |marker: &str, time| File::open(dir.join("data1/quorate").join(marker)).unwrap().set_modified(time);
    assert_eq!((report(&server, "backup_failed", ""), age()), (401, None));

    for (marker, command, failing) in
        [("backup-failed", "backup_failed", 1.0), ("last-backup", "backup_completed", 0.0)]
    {
        assert_eq!((report(&server, command, &login), hours_and_failing()), (200, Some((0.0, failing))));
        date(marker, SystemTime::now() - 4 * HOUR).unwrap();
        assert_eq!((report(&server, "backup_failed", &login), hours_and_failing()), (200, Some((4.0, 1.0))));
    }

    date("last-backup", SystemTime::now() + 24 * HOUR).unwrap();
    wait_until("the age to grow from 0", || age().is_some_and(|age| age > 0.0 && age < 3600.0));
}
