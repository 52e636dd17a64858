//! Email notification.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A message that the SMTP server has accepted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MailSent {
    /// The node that sent it.
    pub node: String,
    /// The recipients.
    pub to: Vec<String>,
}
