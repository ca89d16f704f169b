//! Drives the crate `zookeeper`, which takes every frame but an event for the reply to its oldest request. It knows
//! only `create`.

use std::time::Duration;

use zookeeper::{Acl, CreateMode, ZkError, ZooKeeper};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().collect();
    let client = ZooKeeper::connect(&arguments[1], Duration::from_millis(arguments[2].parse()?), |_| {})?;
    client.exists("/", false)?;
    println!("* connected");
    for line in std::io::stdin().lines() {
        let line = line?;
        let ["create", path, value, _] = line.split(' ').collect::<Vec<_>>()[..] else {
            return Err(format!("unknown command {line:?}").into());
        };
        match client.create(path, value.into(), Acl::open_unsafe().clone(), CreateMode::Persistent) {
            Ok(created) => println!("= 0 {created}"),
            Err(ZkError::ConnectionLoss) => println!("= -4"),
            Err(error) => println!("= {error:?}"),
        }
    }
    Ok(())
}
