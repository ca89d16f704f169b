//! Runs one server on a real socket and a real disk. A client writes a znode, and reads it after a restart.
//!
//! `cargo run -p quorate-net --example serve`

use std::error::Error;
use std::time::Duration;
use std::{env, fs, process};

use quorate_core::ErrorCode;
use quorate_core::client::{CallError, Event};
use quorate_core::wire::client::{CreateMode, Request, Response};
use quorate_net::{ClientDriver, Server};

const SESSION_TIMEOUT: Duration = Duration::from_secs(30);

fn main() -> Result<(), Box<dyn Error>> {
    let data_dir = env::temp_dir().join(format!("quorate-example-{}", process::id()));
    let server = Server::start(&data_dir, 0)?;
    assert!(Server::start(&data_dir, 0).is_err(), "the directory is locked");
    let mut client = ClientDriver::new(vec![server.address()], SESSION_TIMEOUT)?;
    assert_eq!(client.call(&Request::exists("/greeting", true)), Err(CallError::Refused(ErrorCode::NoNode)));
    client.call(&Request::create("/greeting", b"hello", CreateMode::Persistent))?;
    // The watch has fired during that call.
    assert!(std::iter::from_fn(|| client.next_event(Duration::ZERO)).any(|event| matches!(event, Event::Watch { .. })));
    client.call(&Request::CloseSession)?;
    server.stop()?;

    let server = Server::start(&data_dir, 0)?;
    let reply =
        ClientDriver::new(vec![server.address()], SESSION_TIMEOUT)?.call(&Request::get_data("/greeting", false))?;
    assert!(matches!(reply.result()?, Response::Data { data: Some(b"hello"), .. }));
    server.stop()?;
    fs::remove_dir_all(&data_dir)?;
    println!("/greeting has outlasted a restart");
    Ok(())
}
