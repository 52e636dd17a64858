//! Readers for the files that a provider brings from other products. They do no I/O and know no cluster.
//!
//! Start at [`customer_file`] for lists of customers, and at [`config_file`] for the configuration of another gateway.
//! Both build on `syntax`, which splits RouterOS and VyOS files into statements, and on [`table`], which reads CSV and workbooks.
//! [`rehearsal`] reads a capture of RADIUS traffic.

pub mod config_file;
pub mod customer_file;
pub mod libreqos;
pub mod rehearsal;
mod syntax;
pub mod table;
pub mod text;
