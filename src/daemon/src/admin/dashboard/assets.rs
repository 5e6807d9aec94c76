//! The dashboard's static files, and the headers of all its responses. The files contain no data, and need no token.

use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::http::header;
use axum::response::{IntoResponse, Response as HttpResponse};
use collective_api::{ErrorCode, Refusal};

use crate::admin::routes::answer;

/// The Content Security Policy, which lets the dashboard load only its own files.
const POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; form-action 'self'; \
    base-uri 'none'; frame-ancestors 'none'";
pub(super) const HTML: &str = "text/html; charset=utf-8";
const JAVASCRIPT: &str = "text/javascript; charset=utf-8";

const MODULES: [(&str, &str); 11] = [
    ("actions.js", include_str!("scripts/actions.js")),
    ("api.js", include_str!("scripts/api.js")),
    ("dialog.js", include_str!("scripts/dialog.js")),
    ("dom.js", include_str!("scripts/dom.js")),
    ("inspector.js", include_str!("scripts/inspector.js")),
    ("jobs.js", include_str!("scripts/jobs.js")),
    ("main.js", include_str!("scripts/main.js")),
    ("names.js", include_str!("scripts/names.js")),
    ("reservations.js", include_str!("scripts/reservations.js")),
    ("selection.js", include_str!("scripts/selection.js")),
    ("session.js", include_str!("scripts/session.js")),
];

/// Returns a response that no cache keeps, and that no other origin can frame or script.
pub(super) fn respond(content_type: &'static str, body: impl IntoResponse) -> HttpResponse {
    let headers = [
        (header::CONTENT_TYPE, content_type),
        (header::CACHE_CONTROL, "no-store"),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::X_FRAME_OPTIONS, "DENY"),
        (header::REFERRER_POLICY, "no-referrer"),
    ];
    (headers, body).into_response()
}

/// `GET /page.css`.
pub(in crate::admin) async fn style() -> HttpResponse {
    respond("text/css; charset=utf-8", concat!(include_str!("page.css"), include_str!("controls.css")))
}

/// `GET /page.js`.
pub(in crate::admin) async fn script() -> HttpResponse {
    respond(JAVASCRIPT, include_str!("page.js"))
}

/// `GET /scripts/NAME`.
pub(in crate::admin) async fn module(name: Result<Path<String>, PathRejection>) -> HttpResponse {
    let name = name.map(|Path(name)| name).unwrap_or_default();
    match MODULES.iter().find(|(known, _)| *known == name) {
        Some((_, text)) => respond(JAVASCRIPT, *text),
        None => answer(Refusal::new(ErrorCode::NotFound, "script not found", "reload the dashboard")),
    }
}
