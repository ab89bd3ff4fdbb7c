//! The HTTP server. A connection carries one request, so one timeout limits all that a client can do with it.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use hyper::body::Incoming;
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue, WWW_AUTHENTICATE};
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::admission::{self, Secret};
use super::api::{Api, BadRequest};
use super::assets;

/// A browser opens up to six connections for all its tabs. Connections beyond the limit wait in the kernel.
const CONNECTIONS_MAX: usize = 128;

/// Limits the head of a request. Browsers send the cookies of all programs on 127.0.0.1.
const BUFFER_BYTES: usize = 64 << 10;

const HEAD_TIMEOUT: Duration = Duration::from_secs(10);
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(30);

/// The pause after a failed `accept`, for example because no file descriptor is free.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The page may load only its own files, and cannot turn a string into markup or code.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'; trusted-types 'none'";

const HEADERS: [(&str, &str); 6] = [
    ("cache-control", "no-store"),
    ("content-security-policy", CONTENT_SECURITY_POLICY),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "no-referrer"),
    ("x-content-type-options", "nosniff"),
];

struct Site {
    secret: Secret,
    api: Api,
}

pub(super) async fn serve(listener: TcpListener, secret: Secret, api: Api) -> ! {
    let site = Arc::new(Site { secret, api });
    let connections = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let permit = Arc::clone(&connections).acquire_owned().await;
        let Ok((stream, _)) = listener.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let site = Arc::clone(&site);
        tokio::spawn(async move {
            site.serve_connection(stream).await;
            drop(permit);
        });
    }
}

impl Site {
    async fn serve_connection(&self, stream: TcpStream) {
        let service =
            service_fn(|request| async move { Ok::<_, Infallible>(self.respond(request).await) });
        let connection = Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(HEAD_TIMEOUT)
            .max_buf_size(BUFFER_BYTES)
            .keep_alive(false)
            .serve_connection(TokioIo::new(stream), service);
        // A broken connection concerns only its client, which retries.
        let _ = timeout(CONNECTION_TIMEOUT, connection).await;
    }

    async fn respond(&self, request: Request<Incoming>) -> Response<String> {
        if !admission::is_for_loopback(request.headers()) {
            let why = "The host must be 127.0.0.1 or localhost.";
            return refusal(StatusCode::FORBIDDEN, why);
        }
        if request.method() != Method::GET {
            let mut response = refusal(StatusCode::METHOD_NOT_ALLOWED, "The page is read-only.");
            let headers = response.headers_mut();
            headers.insert(ALLOW, HeaderValue::from_static("GET"));
            return response;
        }
        let uri = request.uri();
        if let Some((media_type, content)) = assets::find(uri.path()) {
            return response(StatusCode::OK, media_type, content.to_owned());
        }
        if !self.secret.is_in(request.headers()) {
            let why = "Open the link that `fencepost ui` has printed.";
            let mut response = refusal(StatusCode::UNAUTHORIZED, why);
            let headers = response.headers_mut();
            headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
            return response;
        }
        match self.api.get(uri.path(), uri.query().unwrap_or("")).await {
            Ok(json) => response(StatusCode::OK, "application/json", json),
            Err(BadRequest::Path) => refusal(StatusCode::NOT_FOUND, "There is no such page."),
            Err(BadRequest::Field(why)) => refusal(StatusCode::BAD_REQUEST, &why),
        }
    }
}

fn refusal(status: StatusCode, why: &str) -> Response<String> {
    response(status, "text/plain; charset=utf-8", format!("{why}\n"))
}

fn response(status: StatusCode, media_type: &'static str, body: String) -> Response<String> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
    for (name, value) in HEADERS {
        headers.insert(name, HeaderValue::from_static(value));
    }
    response
}
