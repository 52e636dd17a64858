//! Tests of a single node with a simulated data plane.

mod aaa;
mod access;
mod aifw;
mod athena;
mod audit;
mod config;
mod customers;
mod events;
mod firewall;
mod flow_export;
mod growth;
mod guide;
mod history;
mod hostile;
mod interfaces;
mod l2tp;
mod limit_pages;
mod local_users;
mod metrics;
mod network;
mod operator_login;
mod policy;
mod radius;
mod services;
mod snmp;
mod versions;
