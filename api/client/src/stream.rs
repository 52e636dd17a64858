//! Responses that are read while they arrive.

use super::{Call, Client, ClientError, RESPONSE_BYTES_MAX, display_url, receive, transport};
use api::JSON_LINES;
use api::types::ErrorBody;
use reqwest::{Response, header};
use serde::de::DeserializeOwned;
use std::time::Duration;

/// Longer than any streamed response lasts.
const STREAM_TIMEOUT: Duration = Duration::from_secs(2 * 3600);
/// Silence after which the node counts as dead. A stream of lines sends an empty one every few seconds.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// A successful response whose body has not been read yet.
#[derive(Debug)]
pub struct ResponseStream {
    url: String,
    response: Response,
    /// The received part of the next lines.
    buffer: Vec<u8>,
}

impl Client {
    /// Sends a request to each node until one accepts it.
    pub(super) async fn open_stream(&self, call: &Call<'_>) -> Result<ResponseStream, ClientError> {
        let mut tried = Vec::new();
        let mut refused = None;
        for base in self.urls.iter() {
            let url = display_url(base);
            let request = self.request(base, call).header(header::ACCEPT, JSON_LINES);
            let sent = request.timeout(STREAM_TIMEOUT).send();
            let error = match tokio::time::timeout(IDLE_TIMEOUT, sent).await {
                Ok(Ok(response)) if response.status().is_success() => {
                    return Ok(ResponseStream { url, response, buffer: Vec::new() });
                }
                Ok(Ok(response)) => receive(url, response).await.err(),
                Ok(Err(error)) => Some(transport(&url, &error)),
                Err(_) => Some(ClientError::Timeout { url }),
            };
            // Try the next node only if this node certainly did nothing.
            match error {
                Some(ClientError::Unreachable { tried: one }) => tried.extend(one),
                Some(error) if !error.allows_next_node() => return Err(error),
                error => refused = error,
            }
        }
        // A node's refusal says more about the cluster than a failure to connect.
        Err(refused.unwrap_or(ClientError::Unreachable { tried }))
    }
}

impl ResponseStream {
    /// Returns the next part of the body, or `None` at its end.
    ///
    /// # Errors
    /// [`ClientError::Broken`] if the connection is lost.
    pub async fn next_chunk(&mut self) -> Result<Option<bytes::Bytes>, ClientError> {
        self.response.chunk().await.map_err(|error| transport(&self.url, &error))
    }

    /// Parses the next line that is not empty, or returns `None` at the end of the body.
    ///
    /// # Errors
    /// [`ClientError`] if the connection is lost, the node falls silent or the line is invalid.
    pub async fn next_line<T: DeserializeOwned>(&mut self) -> Result<Option<T>, ClientError> {
        loop {
            while let Some(end) = self.buffer.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.buffer.drain(..=end).collect();
                // An empty line only shows that the node is alive.
                if end > 0 {
                    return serde_json::from_slice(&line).map_err(|e| self.foreign(e.to_string()));
                }
            }
            if self.buffer.len() > RESPONSE_BYTES_MAX {
                return Err(self.foreign("a line is too long".to_owned()));
            }
            match tokio::time::timeout(IDLE_TIMEOUT, self.next_chunk()).await {
                Ok(Ok(Some(chunk))) => self.buffer.extend_from_slice(&chunk),
                Ok(Ok(None)) => return Ok(None),
                Ok(Err(error)) => return Err(error),
                Err(_) => return Err(ClientError::Timeout { url: self.url.clone() }),
            }
        }
    }

    fn foreign(&self, cause: String) -> ClientError {
        ClientError::Foreign {
            url: self.url.clone(),
            status: self.response.status().as_u16(),
            cause,
        }
    }

    pub(super) fn ended_early(&self) -> ClientError {
        ClientError::Broken { url: self.url.clone(), cause: "the response ended early".to_owned() }
    }

    /// Converts an error that was reported within the stream.
    pub(super) fn failed(&self, status: u16, body: Box<ErrorBody>) -> ClientError {
        let raw = serde_json::json!(body).to_string();
        ClientError::Api { url: self.url.clone(), status, body, raw, retry_after_s: None }
    }
}
