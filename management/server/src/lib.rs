//! The REST API server: HTTP layer, one function for each operation, and the dialects of other products.

mod dialects;
pub mod http;
pub mod operations;
