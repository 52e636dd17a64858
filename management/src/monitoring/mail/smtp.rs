//! Sends one message through the configured SMTP server.

use api::ApiError;
use api::types::config::{MailConfig, MailTls};
use context::NodeContext;
use context::settings::running;
use lettre::message::header::ContentType;
use lettre::transport::smtp::authentication::Credentials;
use lettre::transport::smtp::client::{Certificate, Tls, TlsParameters};
use lettre::transport::smtp::extension::ClientId;
use lettre::{Address, AsyncSmtpTransport, AsyncTransport as _, Message, Tokio1Executor};
use std::error::Error;
use std::time::Duration;

/// Timeout for the whole dialogue with the server.
pub(super) const TIMEOUT: Duration = Duration::from_secs(20);

type Failure = Box<dyn Error + Send + Sync>;

fn tls(config: &MailConfig) -> Result<Tls, Failure> {
    let wrap = match config.tls {
        MailTls::Starttls => Tls::Required,
        MailTls::Implicit => Tls::Wrapper,
        MailTls::None => return Ok(Tls::None),
    };
    let mut parameters = TlsParameters::builder(config.host.clone());
    if !config.ca_certificate.is_empty() {
        let ca = Certificate::from_pem(config.ca_certificate.as_bytes())?;
        parameters = parameters.add_root_certificate(ca);
    }
    Ok(wrap(parameters.build_rustls()?))
}

fn transport(
    config: &MailConfig,
    domain: String,
) -> Result<AsyncSmtpTransport<Tokio1Executor>, Failure> {
    let mut transport = AsyncSmtpTransport::<Tokio1Executor>::builder_dangerous(&config.host)
        .port(config.port)
        .hello_name(ClientId::Domain(domain))
        .tls(tls(config)?);
    if let Some(password) = &config.password
        && !config.username.is_empty()
    {
        let login = Credentials::new(config.username.clone(), password.expose().to_owned());
        transport = transport.credentials(login);
    }
    Ok(transport.build())
}

/// Connects and logs in to the server without sending a message.
pub(crate) async fn connect(config: &MailConfig, timeout: Duration) -> Result<(), ApiError> {
    let test = async {
        let domain = config.from.parse::<Address>()?.domain().to_owned();
        let transport = transport(config, domain)?;
        transport.test_connection().await?;
        Ok(())
    };
    within(config, timeout, test).await
}

async fn within(
    config: &MailConfig,
    timeout: Duration,
    dialogue: impl Future<Output = Result<(), Failure>>,
) -> Result<(), ApiError> {
    let cause = match tokio::time::timeout(timeout, dialogue).await {
        Ok(Ok(())) => return Ok(()),
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("no complete response within {} s", timeout.as_secs()),
    };
    Err(crate::outbound::failure(
        &format!("SMTP server {} port {}", config.host, config.port),
        &cause,
    ))
}

async fn submit(config: &MailConfig, subject: String, body: String) -> Result<(), Failure> {
    let from: Address = config.from.parse()?;
    let domain = from.domain().to_owned();
    let mut message = Message::builder()
        .from(from.into())
        .subject(subject)
        .message_id(Some(format!("<{:032x}@{domain}>", rand::random::<u128>())))
        .header(ContentType::TEXT_PLAIN);
    for to in &config.to {
        message = message.to(to.parse::<Address>()?.into());
    }
    transport(config, domain)?.send(message.body(body)?).await?;
    Ok(())
}

/// Sends a message, with the site's name in its subject.
///
/// # Errors
/// [`ApiError::Upstream`] if the server is unreachable, too slow or refuses the message.
pub async fn send(
    context: &NodeContext,
    config: &MailConfig,
    subject: &str,
    body: &str,
) -> Result<(), ApiError> {
    let state = context.store.state();
    let cluster = state.cluster_id().map(ToString::to_string).unwrap_or_default();
    let name = running(&state).config.system.name.clone();
    let subject = format!("[{}] {subject}", if name.is_empty() { &cluster } else { &name });
    let body = format!("{body}\n-- \nTandem cluster {cluster}, node {}\n", context.config.name);
    drop(state);
    within(config, TIMEOUT, submit(config, subject.replace(char::is_control, " "), body)).await
}
