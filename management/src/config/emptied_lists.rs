//! Refuses a change that empties a list, where the empty list admits more hosts or leaves subscribers without DNS.

use api::types::config::{Network, path};
use api::types::{Configuration, FieldError};
use context::settings;
use raft_store::State;

/// Names the lists that a commit from `before` to `after` must not empty. `config` has the new settings.
pub(super) fn errors(config: &Configuration, before: &State, after: &State) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let old = &settings::running(before).config.api;
    let new = &config.api;
    if is_limit(&old.allowed) && new.allowed.is_empty() {
        let why =
            "would be empty, which admits all private networks: list the networks that may connect";
        errors.push(FieldError::new("api.allowed", why));
    }
    if is_limit(&old.purenas.allowed) && new.purenas.allowed.is_empty() && new.purenas.key.is_some()
    {
        let why = "would be empty, which admits any host that api.allowed admits: list the networks that may connect";
        errors.push(FieldError::new("api.purenas.allowed", why));
    }

    for pool in after.pools().filter(|pool| pool.dns.is_empty()) {
        let had_dns = before.pool(&pool.name).is_some_and(|old| !old.dns.is_empty());
        if had_dns && before.sessions_of(pool.group).any(|session| session.pool == pool.name) {
            let why = "would be empty, so the pool's subscribers would get no DNS server: name at least one";
            errors.push(FieldError::new(path(&["pools", &pool.name, "dns"]), why));
        }
    }
    errors
}

/// Returns whether a list of allowed networks keeps some hosts out.
fn is_limit(allowed: &[Network]) -> bool {
    let allows_any =
        allowed.iter().filter_map(Network::exact).any(|network| network.prefix_len() == 0);
    !allowed.is_empty() && !allows_any
}
