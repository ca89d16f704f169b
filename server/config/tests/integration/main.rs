//! Tests of configuration files.
#![allow(clippy::unwrap_used)]

mod config;
mod logins;
mod member_files;
mod member_lines;
mod mistakes;
mod options;
mod table;
