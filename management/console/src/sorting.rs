//! Sorting and paging of the lists that are too long for one page, which the API does.

use crate::text::url_encode;
use serde::Deserialize;

/// Rows per page.
pub(crate) const ROWS: usize = 100;

/// The query parameters that select the order and the page.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Sorting {
    /// The API's name of an order; empty for the default.
    pub(crate) order: String,
    pub(crate) reverse: bool,
    pub(crate) offset: usize,
}

impl Sorting {
    /// Returns the query parameters for the page at `offset`, each preceded by `&`. The console and the API share them.
    pub(crate) fn query(&self, offset: usize) -> String {
        match &*self.order {
            "" => String::new(),
            order => {
                format!("&order={}&reverse={}&offset={offset}", url_encode(order), self.reverse)
            }
        }
    }

    /// Returns the query parameters of a column's heading, which reverses the order if the column already has it.
    pub(crate) fn by(&self, order: &str) -> String {
        format!("&order={order}&reverse={}", self.order == order && !self.reverse)
    }

    /// Returns a column's `aria-sort`. Quantities and times start with the highest.
    pub(crate) fn direction(&self, order: &str) -> &'static str {
        let is_highest_first = ["rate", "download", "upload", "since"].contains(&order);
        match (self.order == order, self.reverse == is_highest_first) {
            (false, _) => "none",
            (true, true) => "ascending",
            (true, false) => "descending",
        }
    }

    pub(crate) fn previous(&self) -> Option<String> {
        if self.offset == 0 {
            return None;
        }
        Some(self.query(self.offset.saturating_sub(ROWS)))
    }

    pub(crate) fn next(&self) -> String {
        self.query(self.offset.saturating_add(ROWS))
    }
}
