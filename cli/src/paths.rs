//! Argument parser for configuration paths. It accepts any text, and offers the paths without user-chosen keys for
//! shell completion.

use api::types::config;
use clap::builder::{PossibleValue, StringValueParser, TypedValueParser};
use std::ffi::OsStr;

#[derive(Clone)]
pub(crate) struct PathParser;

impl TypedValueParser for PathParser {
    type Value = String;

    fn parse_ref(
        &self,
        command: &clap::Command,
        argument: Option<&clap::Arg>,
        value: &OsStr,
    ) -> Result<String, clap::Error> {
        StringValueParser::new().parse_ref(command, argument, value)
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        Some(Box::new(config::paths().iter().map(|path| PossibleValue::new(path.as_str()))))
    }
}
