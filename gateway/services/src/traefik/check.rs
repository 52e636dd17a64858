//! Validates settings with Traefik, which has no command for that: it is started on loopback, and its errors are read.

use super::{DYNAMIC, MAIN, Site, dynamic_settings, static_settings, without_templates};
use crate::CheckError;
use config::ProxyConfig;
use context::clock;
use serde_json::{Value, json};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::process::Command;

const TIMEOUT: Duration = Duration::from_secs(15);
/// An entry point and router that respond once Traefik has built all routers.
const PROBE: &str = "_probe";
const ERROR_CHARS_MAX: usize = 300;

/// Removes what would make Traefik contact other hosts.
fn isolate(value: &mut Value) {
    if let Value::Object(object) = value {
        object.retain(|key, _| {
            !["certresolver", "healthcheck"].contains(&&*key.to_ascii_lowercase())
        });
        object.values_mut().for_each(isolate);
    }
}

/// Writes a variant of the settings that binds no configured port, contacts no other host, and responds at `probe`.
fn write_files(mut proxy: ProxyConfig, dir: &Path, probe: SocketAddr) -> io::Result<()> {
    // The real proxy may be running on the configured ports. With port 0, the kernel chooses free ones.
    for entry_point in proxy.entrypoints.values_mut() {
        entry_point.port = 0;
    }
    proxy.metrics_address = format!("{}:0", Ipv4Addr::LOCALHOST);
    proxy.access_log_enabled = false;
    // These settings still have their health checks, for the unused copies below. The empty `Site` leaves out the
    // certificates from ACME.
    let original = dynamic_settings(&proxy, &Site::default());

    // A failover service requires health checks, which `isolate` removes. A weighted service stands in for it.
    for service in proxy.http_services.values_mut() {
        if service.service_type == "failover" {
            let members = ["service", "fallback"]
                .map(|key| json!({ "name": service.config.get(key), "weight": 1 }));
            service.service_type = "weighted".to_owned();
            service.config = [("services".to_owned(), json!(members))].into_iter().collect();
        }
    }

    let mut main = static_settings(&proxy, Ipv4Addr::LOCALHOST, &dir.join(DYNAMIC), dir);
    let mut dynamic = dynamic_settings(&proxy, &Site::default());
    // `first_error` parses this format.
    main["log"] = json!({ "level": "ERROR", "format": "json" });
    main["entryPoints"][PROBE]["address"] = json!(probe);
    dynamic["http"]["routers"][PROBE] =
        json!({ "entryPoints": [PROBE], "rule": "Path(`/`)", "service": "noop@internal" });
    isolate(&mut main);
    isolate(&mut dynamic);

    // The health checks must be validated too, so each original service is added under a name that no router uses: no
    // configured name starts with an underscore. Traefik parses an unused service, and so notices an unknown key in its
    // health check, but does not start it.
    for protocol in ["http", "tcp"] {
        for (name, service) in original[protocol]["services"].as_object().into_iter().flatten() {
            dynamic[protocol]["services"][format!("_{name}")] = service.clone();
        }
    }
    std::fs::write(dir.join(MAIN), main.to_string())?;
    std::fs::write(dir.join(DYNAMIC), without_templates(&dynamic))
}

/// Returns whether the probe's router is up. Its service, `noop@internal`, responds with the status 418.
async fn responds(probe: SocketAddr) -> io::Result<bool> {
    let mut stream = TcpStream::connect(probe).await?;
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n").await?;
    let mut status = [0; 12];
    stream.read_exact(&mut status).await?;
    Ok(status.ends_with(b"418"))
}

/// Returns the first error in Traefik's log, with the object that it concerns.
fn first_error(log: &str) -> Option<String> {
    let mut lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let line = lines.find(|line| line["level"] == "error" || line["level"] == "fatal")?;
    let parts =
        ["routerName", "message", "error"].map(|key| line[key].as_str().unwrap_or_default());
    let text = parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(": ");
    // Cut off the rest, because Traefik quotes an invalid user with the password's hash.
    let text = text.split_inclusive("error parsing ").next().unwrap_or_default();
    Some(text.replace("@file", "").chars().take(ERROR_CHARS_MAX).collect())
}

/// Runs Traefik until it is ready, logs an error or exits. Returns the error, if any.
async fn try_out(program: &Path, proxy: ProxyConfig, dir: &Path) -> io::Result<Option<String>> {
    let probe = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?;
    write_files(proxy, dir, probe)?;
    let path = dir.join("log");
    let log = std::fs::File::create(&path)?;
    let mut command = Command::new(program);
    command
        .arg("--configFile")
        .arg(dir.join(MAIN))
        .env_clear()
        .stdout(log.try_clone()?)
        .stderr(log);
    let mut child = command.kill_on_drop(true).spawn()?;
    loop {
        let is_ready = responds(probe).await.unwrap_or(false);
        let status = child.try_wait()?;
        let error = first_error(&std::fs::read_to_string(&path)?);
        if is_ready || error.is_some() || status.is_some() {
            return Ok(error.or_else(|| status.map(|status| format!("it ended with {status}"))));
        }
        clock::until(Some(clock::now() + Duration::from_millis(20))).await;
    }
}

/// Returns Traefik's first error about the section `proxy`, which `settings` holds as JSON.
pub(super) async fn run(program: &Path, settings: &str, dir: &Path) -> Result<(), CheckError> {
    let proxy = serde_json::from_str(settings)?;
    match tokio::time::timeout(TIMEOUT, try_out(program, proxy, dir)).await {
        Ok(Ok(None)) => Ok(()),
        Ok(Ok(Some(error))) => Err(CheckError::TraefikRefused(error)),
        Ok(Err(error)) => Err(CheckError::RunTraefik(error)),
        Err(_) => Err(CheckError::TraefikTimeout(TIMEOUT.as_secs())),
    }
}

#[cfg(test)]
mod tests {
    use super::super::PROXY;
    use super::*;

    #[tokio::test]
    async fn traefik_judges_rules_options_and_files() {
        if !PROXY.is_installed() {
            println!("SKIPPED: traefik is not on the PATH, so it checked no settings");
            return;
        }
        let pool =
            json!({ "servers": [{ "url": "http://127.0.0.1:1" }], "healthCheck": { "path": "/" } });
        let good = json!({
            "entrypoints": { "web": { "port": 80, "config": {} }, "dns": { "port": 54, "udp": true } },
            "cert_resolvers": { "ca": { "config": { "acme": { "caServer": "https://127.0.0.1:1", "tlsChallenge": {} } } } },
            "http_services": {
                "a": { "config": pool }, "b": { "config": pool },
                "either": { "service_type": "failover", "config": { "service": "a", "fallback": "b" } },
            },
            "http_middlewares": { "login": { "middleware_type": "basicAuth", "users": "ann:$apr1$x$y\n" } },
            "http_routers": { "r": { "rule": "Host(`a.example`) && Header(`A`, `{{ x }}`)", "service": "either", "middlewares": ["login"], "tls": { "certResolver": "ca" } } },
            "udp_services": { "u": { "config": { "servers": [{ "address": "127.0.0.1:1" }] } } },
            "udp_routers": { "u": { "service": "u" } },
        });
        for (pointer, value, want) in [
            ("/entrypoints/web/port", json!(81), None),
            ("/http_routers/r/rule", json!("Hots(`a`)"), Some("Hots")),
            ("/entrypoints/web/config", json!({ "tansport": { "a": 1 } }), Some("tansport")),
            ("/http_services/a/config/healthCheck", json!({ "paht": "/" }), Some("paht")),
            (
                "/http_services/either/config",
                json!({ "service": "a", "fallback": "b", "healthCheck": { "path": "/" } }),
                Some("path"),
            ),
            ("/http_services/either/config/fallback", json!("c"), Some("does not exist")),
            ("/http_middlewares/login/users", json!("hidden"), Some("error parsing")),
        ] {
            let mut settings = good.clone();
            *settings.pointer_mut(pointer).unwrap() = value;
            let dir = tempfile::tempdir().unwrap();
            let error = run(&PROXY.path(), &settings.to_string(), dir.path()).await.err();
            let is_right = error.as_ref().map(ToString::to_string).map(|error| {
                want.is_some_and(|want| error.contains(want)) && !error.contains("hidden")
            });
            assert_eq!(is_right, want.map(|_| true), "{pointer}: {error:?}");
        }
    }
}
