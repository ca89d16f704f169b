//! The console's static files, which are embedded in the binary.

use crate::response::{ApiError, ApiResponse, ApiResult};

const HTML: &str = "text/html; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const SVG: &str = "image/svg+xml";
const STYLE: &str = "text/css; charset=utf-8";

macro_rules! files {
    ($($name:literal: $kind:expr,)*) => { &[$(($name, $kind, include_bytes!(concat!("page/", $name)).as_slice()),)*] };
}

static FILES: &[(&str, &str, &[u8])] = files! {
    "index.html": HTML,
    "style.css": STYLE,
    "icon.svg": SVG,
    "api.js": SCRIPT,
    "change.js": SCRIPT,
    "deleted.js": SCRIPT,
    "diagram.js": SCRIPT,
    "dom.js": SCRIPT,
    "edit.js": SCRIPT,
    "ensemble.js": SCRIPT,
    "find.js": SCRIPT,
    "list.js": SCRIPT,
    "main.js": SCRIPT,
    "metrics.js": SCRIPT,
    "node.js": SCRIPT,
    "operate.js": SCRIPT,
    "preact.js": SCRIPT,
    "recipes.js": SCRIPT,
    "sessions.js": SCRIPT,
    "state.js": SCRIPT,
    "store.js": SCRIPT,
    "transfer.js": SCRIPT,
    "tree.js": SCRIPT,
    "value.js": SCRIPT,
};

/// Serves the static file at `path`. The path `/` serves `index.html`.
pub(super) fn serve(path: &str) -> ApiResult {
    if path.is_empty() {
        return Ok(ApiResponse {
            status: 308,
            // A relative location also works below the prefix of a reverse proxy.
            headers: "Location: console/\r\n".to_owned(),
            ..ApiResponse::new(HTML, &b""[..])
        });
    }
    let name = if path == "/" { "index.html" } else { &path[1..] };
    let file = FILES.iter().find(|(file, ..)| *file == name);
    let (_, kind, bytes) = file.ok_or_else(|| ApiError::new(404, format!("the console has no page {path}")))?;
    Ok(ApiResponse::new(kind, *bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn assets_are_small_and_served() {
        let bytes: usize = FILES.iter().map(|(.., bytes)| bytes.len()).sum();
        assert!(bytes < 300_000, "{bytes} bytes");
        assert_eq!((serve("/").map(|a| a.status), serve("/nothing").map_err(|f| f.status).err()), (Ok(200), Some(404)));
    }
}
