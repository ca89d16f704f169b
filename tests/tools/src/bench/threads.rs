//! Reads the CPU time of single threads.

use std::{fs, io};

/// Returns the CPU seconds of a process's current threads whose names contain `name`. Unlike the process's own counter,
/// which has steps of 10 ms, this is exact enough for an idle server.
pub(crate) fn cpu_seconds(pid: u32, name: &str) -> io::Result<f64> {
    let mut nanoseconds = 0.0;
    for thread in fs::read_dir(format!("/proc/{pid}/task"))? {
        let path = thread?.path();
        let read = |file| fs::read_to_string(path.join(file));
        match read("comm").and_then(|comm| Ok((comm, read("schedstat")?))) {
            Ok((comm, times)) if comm.contains(name) => {
                nanoseconds += times.split(' ').next().unwrap_or("").parse::<f64>().map_err(io::Error::other)?;
            }
            Err(e) if path.exists() => return Err(io::Error::other(format!("cannot read {}: {e}", path.display()))),
            _ => {}
        }
    }
    Ok(nanoseconds / 1e9)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    #[test]
    fn only_named_threads_count() {
        assert!(super::cpu_seconds(std::process::id(), "").unwrap() > 0.0);
        assert_eq!(super::cpu_seconds(std::process::id(), "no such thread").unwrap(), 0.0);
    }
}
