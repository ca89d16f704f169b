//! Drives the Rust client. libraries.py describes the commands.

use std::time::Duration;

use zookeeper_client::{Acls, Client, CreateMode, Error, EventType, SessionState, StateWatcher};

async fn report(mut states: StateWatcher) {
    loop {
        match states.changed().await {
            SessionState::SyncConnected => println!("* connected"),
            SessionState::Disconnected => println!("* disconnected"),
            _ => return println!("* expired"),
        }
    }
}

async fn run(client: &Client, words: &[&str]) -> Result<(), Error> {
    match *words {
        ["create", path, value, _] => {
            client.create(path, value.as_bytes(), &CreateMode::Persistent.with_acls(Acls::anyone_all())).await.map(drop)
        }
        ["set", path, value, _] => client.set_data(path, value.as_bytes(), None).await.map(drop),
        ["exists", path, _] => {
            let (_, watcher) = client.check_and_watch_stat(path).await?;
            tokio::spawn(async {
                let event = watcher.changed().await;
                if event.event_type != EventType::Session {
                    println!("! {}", event.path);
                }
            });
            Ok(())
        }
        ["children", path] => client.list_children(path).await.map(drop),
        _ => panic!("unknown command {words:?}"),
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().collect();
    let timeout = Duration::from_millis(arguments[2].parse()?);
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let client = runtime.block_on(Client::connector().with_session_timeout(timeout).connect(&arguments[1]))?;
    println!("* connected");
    runtime.spawn(report(client.state_watcher()));
    for line in std::io::stdin().lines() {
        match runtime.block_on(run(&client, &line?.split(' ').collect::<Vec<_>>())) {
            Ok(()) => println!("= 0"),
            // The library reports I/O errors and read timeouts as custom errors.
            Err(Error::ConnectionLoss | Error::Custom(_)) => println!("= -4"),
            Err(error) => println!("= {error}"),
        }
    }
    Ok(())
}
