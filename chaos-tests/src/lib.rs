//! System tests: network namespace labs, fault injection, benchmarks and simulations of single protocols.

pub mod aaa;
pub mod access;
pub mod bench;
pub mod chaos;
pub mod console;
pub mod counters;
pub mod demo;
pub mod hardware;
pub mod install;
pub mod interrupted;
pub mod lab;
pub mod n_plus_one;
pub mod policy;
pub mod powercut;
pub mod radius;
pub mod scenario;
pub mod sim;
pub mod site;
pub mod soak;
pub mod storm;
pub mod uml;
pub mod upgrade;
pub mod vm;
pub mod vrrp_sim;
