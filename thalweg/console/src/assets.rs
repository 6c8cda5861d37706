//! The files of the web page, compiled into the binary.

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};

use super::error::{ApiError, Result};

pub(crate) fn serve(path: &str) -> Result<Response> {
    let name = path.strip_prefix("/assets/").unwrap_or("index.html");
    let file = FILES.iter().find(|(known, _)| *known == name);
    let (_, text) = file.ok_or_else(|| ApiError::new(StatusCode::NOT_FOUND, "no such file"))?;
    let media_type = match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    };
    Ok(([(header::CONTENT_TYPE, media_type)], *text).into_response())
}

macro_rules! files {
    ($($name:literal,)+) => { &[$(($name, include_str!(concat!("assets/", $name)))),+] };
}

const FILES: &[(&str, &str)] = files![
    "index.html",
    "icon.svg",
    "style.css",
    "action.js",
    "api.js",
    "app.js",
    "dom.js",
    "format.js",
    "panel.js",
    "plot.js",
    "position.js",
    "remedies.js",
    "rights.js",
    "settings.js",
    "table.js",
    "pages/access.js",
    "pages/acls.js",
    "pages/brokers.js",
    "pages/clients.js",
    "pages/deleted.js",
    "pages/download.js",
    "pages/glance.js",
    "pages/groups.js",
    "pages/links.js",
    "pages/overview.js",
    "pages/produce.js",
    "pages/quotas.js",
    "pages/rebalance.js",
    "pages/record.js",
    "pages/records.js",
    "pages/schemas.js",
    "pages/topics.js",
    "pages/transactions.js",
    "pages/trim.js",
];
