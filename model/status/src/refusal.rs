//! Reasons for a refused login, as the API returns them.
//!
//! Clients match on these strings and nodes of different versions exchange them, so the text must not change. Other
//! reasons, such as an exhausted pool, are free text.

/// The user exists, but the password does not match.
pub const WRONG_PASSWORD: &str = "wrong password";
/// There is no local user with this name.
pub const UNKNOWN_USER: &str = "unknown user";
/// The user exists, but is disabled or past its last valid day.
pub const INACTIVE_OR_EXPIRED: &str = "not active, or expired";
/// An operator has suspended the customer.
pub const SUSPENDED: &str = "suspended";
/// No RADIUS server responded to the Access-Request.
pub const RADIUS_TIMEOUT: &str = "no RADIUS server answers";
/// A RADIUS server sent an Access-Reject. Its Reply-Message, if any, follows after `: `.
pub const RADIUS_REJECT: &str = "refused by RADIUS";
