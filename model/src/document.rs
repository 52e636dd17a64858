//! Document collections: management-plane records that the cluster replicates as opaque values.

use std::fmt;

/// A named set of documents.
///
/// The numbers are stored in the Raft log and are never reused. The limits are frozen too, because `apply` rejects or
/// evicts by them: changing one needs a new replicated level.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Collection {
    /// Configuration: running, candidate and any commit awaiting confirmation.
    Config,
    /// Earlier running configurations.
    ConfigArchive,
    /// API keys, keyed by digest.
    ApiKey,
    /// Roles with their permissions.
    Role,
    /// Refresh token families.
    RefreshToken,
    /// Webhooks.
    Webhook,
    /// Delivery position of each webhook.
    WebhookCursor,
    /// Failed webhook deliveries.
    WebhookDeadLetter,
    /// Audit records of all kinds, written before the cluster supported a collection for each kind.
    Audit,
    /// System settings, one document each.
    Setting,
    /// RADIUS users.
    RadiusUser,
    /// RADIUS accounting records, one for each session.
    RadiusAccounting,
    /// Authentication results.
    RadiusPostAuth,
    /// Batches of generated users.
    RadiusBatch,
    /// Scheduled jobs.
    Schedule,
    /// Short-lived one-time tickets.
    Ticket,
    /// Audit records of changes to the configuration, users and cluster.
    AuditChange,
    /// Audit records of changes to sessions and customers.
    AuditSubscriber,
    /// Audit records of CGNAT lookups.
    AuditLookup,
    /// Audit records of logins.
    AuditLogin,
    /// Audit records of refused writes.
    AuditRefused,
    /// Intrusion alerts.
    IdsAlert,
    /// The time for which shared limits were full, one document for each day and data node.
    Congestion,
}

/// Overflow policy of a collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WhenFull {
    /// Reject the new document.
    Refuse,
    /// Store the new document and evict the least recently written ones.
    DropOldest,
    /// Store the new document and evict the oldest ones of the source that uses the most space, so that one source
    /// cannot displace the others. Documents have the same source if their first [`Collection::SOURCE_BYTES`] are
    /// equal.
    DropFromLargest {
        /// Age after which later writes remove a document, whether or not the collection is full.
        retention_days: u16,
    },
}

/// The size limits of a collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CollectionLimits {
    /// Maximum number of documents.
    pub documents_max: usize,
    /// Maximum size of one value, in bytes.
    pub value_octets_max: usize,
    /// Maximum total size of all values, in bytes.
    pub total_octets_max: u64,
    /// Overflow policy.
    pub when_full: WhenFull,
}

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;

impl Collection {
    /// Length of the prefix of a value that identifies its source, for [`WhenFull::DropFromLargest`].
    pub const SOURCE_BYTES: usize = 32;

    /// All collections, ordered by number.
    pub const ALL: [Self; 23] = [
        Self::Config,
        Self::ConfigArchive,
        Self::ApiKey,
        Self::Role,
        Self::RefreshToken,
        Self::Webhook,
        Self::WebhookCursor,
        Self::WebhookDeadLetter,
        Self::Audit,
        Self::Setting,
        Self::RadiusUser,
        Self::RadiusAccounting,
        Self::RadiusPostAuth,
        Self::RadiusBatch,
        Self::Schedule,
        Self::Ticket,
        Self::AuditChange,
        Self::AuditSubscriber,
        Self::AuditLookup,
        Self::AuditLogin,
        Self::AuditRefused,
        Self::IdsAlert,
        Self::Congestion,
    ];

    /// Returns the number used in the Raft log and in snapshots.
    #[must_use]
    pub const fn number(self) -> u32 {
        match self {
            Self::Config => 1,
            Self::ConfigArchive => 2,
            Self::ApiKey => 3,
            Self::Role => 4,
            Self::RefreshToken => 5,
            Self::Webhook => 6,
            Self::WebhookCursor => 7,
            Self::WebhookDeadLetter => 8,
            Self::Audit => 9,
            Self::Setting => 10,
            Self::RadiusUser => 11,
            Self::RadiusAccounting => 12,
            Self::RadiusPostAuth => 13,
            Self::RadiusBatch => 14,
            Self::Schedule => 15,
            Self::Ticket => 16,
            Self::AuditChange => 260,
            Self::AuditSubscriber => 261,
            Self::AuditLookup => 262,
            Self::AuditLogin => 263,
            Self::AuditRefused => 264,
            Self::IdsAlert => 265,
            Self::Congestion => 266,
        }
    }

    /// Returns the collection with the given number.
    #[must_use]
    pub fn from_number(number: u32) -> Option<Self> {
        Self::ALL.into_iter().find(|collection| collection.number() == number)
    }

    /// Returns the stable name used in events, counters and messages.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Config => "config",
            Self::ConfigArchive => "config_archive",
            Self::ApiKey => "api_key",
            Self::Role => "role",
            Self::RefreshToken => "refresh_token",
            Self::Webhook => "webhook",
            Self::WebhookCursor => "webhook_cursor",
            Self::WebhookDeadLetter => "webhook_dead_letter",
            Self::Audit => "audit",
            Self::Setting => "setting",
            Self::RadiusUser => "radius_user",
            Self::RadiusAccounting => "radius_accounting",
            Self::RadiusPostAuth => "radius_post_auth",
            Self::RadiusBatch => "radius_batch",
            Self::Schedule => "schedule",
            Self::Ticket => "ticket",
            Self::AuditChange => "audit_change",
            Self::AuditSubscriber => "audit_subscriber",
            Self::AuditLookup => "audit_lookup",
            Self::AuditLogin => "audit_login",
            Self::AuditRefused => "audit_refused",
            Self::IdsAlert => "ids_alert",
            Self::Congestion => "congestion",
        }
    }

    /// Returns the size limits. Every node holds all documents, so each collection is bounded.
    ///
    /// Collections that administrators write reject documents when full, so that no setting is lost silently. Those
    /// that the system writes, or that any login can fill, evict the oldest. The audit collections for each kind evict
    /// from the largest source, so that nobody can flush out the records of others.
    #[must_use]
    pub const fn limits(self) -> CollectionLimits {
        use WhenFull::{DropFromLargest, DropOldest, Refuse};
        let (documents_max, value_octets_max, total_mib, when_full) = match self {
            Self::Config => (4_096, 4 * MIB, 64, Refuse),
            Self::ConfigArchive => (50, 4 * MIB, 64, DropOldest),
            Self::ApiKey => (4_096, 8 * KIB, 16, Refuse),
            Self::Role => (256, 64 * KIB, 8, Refuse),
            Self::RefreshToken => (16_384, 4 * KIB, 32, DropOldest),
            Self::Webhook => (1_024, 16 * KIB, 16, Refuse),
            Self::WebhookCursor => (1_024, KIB, 1, Refuse),
            Self::WebhookDeadLetter => (1_000, 64 * KIB, 32, DropOldest),
            Self::Audit => (10_000, 16 * KIB, 64, DropOldest),
            Self::Setting => (4_096, 256 * KIB, 32, Refuse),
            Self::RadiusUser => (262_144, 8 * KIB, 256, Refuse),
            Self::RadiusAccounting => (200_000, 4 * KIB, 256, DropOldest),
            Self::RadiusPostAuth => (10_000, 4 * KIB, 16, DropOldest),
            Self::RadiusBatch => (1_000, MIB, 64, Refuse),
            Self::Schedule => (1_024, 16 * KIB, 8, Refuse),
            Self::Ticket => (4_096, 4 * KIB, 8, DropOldest),
            Self::AuditChange => (10_000, 16 * KIB, 64, DropFromLargest { retention_days: 1096 }),
            Self::AuditSubscriber => {
                (20_000, 16 * KIB, 16, DropFromLargest { retention_days: 366 })
            }
            Self::AuditLookup => (10_000, 16 * KIB, 8, DropFromLargest { retention_days: 731 }),
            Self::AuditLogin => (5_000, 16 * KIB, 4, DropFromLargest { retention_days: 366 }),
            Self::AuditRefused => (2_000, 16 * KIB, 4, DropFromLargest { retention_days: 90 }),
            Self::IdsAlert => (10_000, 8 * KIB, 16, DropOldest),
            Self::Congestion => (128, MIB, 32, DropOldest),
        };
        let total_octets_max = total_mib << 20;
        CollectionLimits { documents_max, value_octets_max, total_octets_max, when_full }
    }
}

impl fmt::Display for Collection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.label())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_names_are_frozen_and_distinct() {
        let names = "config config_archive api_key role refresh_token webhook webhook_cursor \
                     webhook_dead_letter audit setting radius_user radius_accounting \
                     radius_post_auth radius_batch schedule ticket audit_change audit_subscriber \
                     audit_lookup audit_login audit_refused ids_alert congestion";
        for (number, name) in (1..=16).chain(260..).zip(names.split_ascii_whitespace()) {
            let collection = Collection::from_number(number).expect(name);
            assert_eq!((collection.number(), collection.label()), (number, name));
        }
        assert_eq!(names.split_ascii_whitespace().count(), Collection::ALL.len());
        assert_eq!(Collection::from_number(0), None);
        assert_eq!(Collection::from_number(17), None);
    }

    #[test]
    fn every_collection_can_hold_its_largest_value() {
        for collection in Collection::ALL {
            let limits = collection.limits();
            assert!(limits.documents_max > 0, "{collection}");
            assert!(limits.value_octets_max as u64 <= limits.total_octets_max, "{collection}");
        }
    }
}
