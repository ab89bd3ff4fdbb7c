//! The files of the page, embedded in the binary. They say nothing about the cluster, and need no secret.

const HTML: &str = "text/html; charset=utf-8";
const CSS: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const SVG: &str = "image/svg+xml";

/// Returns the media type and the content of the file at `path`.
pub(super) fn find(path: &str) -> Option<(&'static str, &'static str)> {
    Some(match path {
        "/" => (HTML, include_str!("page/index.html")),
        "/icon.svg" => (SVG, include_str!("page/icon.svg")),
        "/style.css" => (CSS, include_str!("page/style.css")),
        "/address.js" => (SCRIPT, include_str!("page/address.js")),
        "/banner.js" => (SCRIPT, include_str!("page/banner.js")),
        "/callers.js" => (SCRIPT, include_str!("page/callers.js")),
        "/cluster.js" => (SCRIPT, include_str!("page/cluster.js")),
        "/dom.js" => (SCRIPT, include_str!("page/dom.js")),
        "/events.js" => (SCRIPT, include_str!("page/events.js")),
        "/format.js" => (SCRIPT, include_str!("page/format.js")),
        "/keyboard.js" => (SCRIPT, include_str!("page/keyboard.js")),
        "/lock.js" => (SCRIPT, include_str!("page/lock.js")),
        "/locks.js" => (SCRIPT, include_str!("page/locks.js")),
        "/main.js" => (SCRIPT, include_str!("page/main.js")),
        "/parts.js" => (SCRIPT, include_str!("page/parts.js")),
        "/source.js" => (SCRIPT, include_str!("page/source.js")),
        _ => return None,
    })
}
