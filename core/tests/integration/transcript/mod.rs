//! The transcript harness runs a script of commands and prints every resulting message, disk operation and event.
//!
//! A script is `core/tests/zab/<name>.txt`. A line that begins with `#` is a comment and is copied to the transcript.
//! Every other line is a command. Its consequences run to completion in FIFO order while the clock is stopped. A script
//! can delay three things: the bytes in one direction of a connection, a disk lane, and time.
//!
//! Servers have the default settings, with seamless failover and fast detection. A script about the timeouts that apply
//! without fast detection turns it off with `config detection=0`. One that depends on the absence of move records or of
//! the additional PINGs, as in ZooKeeper's protocol, turns both off with `config failover=0`.
//!
//! Servers are identified by number. The script itself plays any member that is never started (`raw`): it spells out
//! what that member sends, and the transcript shows what the member receives. This can reproduce any behaviour of a
//! ZooKeeper server, and any malformed input.
//!
//! | command | effect |
//! | --- | --- |
//! | `config tick=2000 init=10 ...` | Sets options for the servers that `ensemble` creates (see `script::configure`). |
//! | `ensemble 1 2 3 [observer 4]` | Defines the members without starting them. `alone 1` defines a standalone server. |
//! | `seed 1 [snapshot R...] [log R...] [accepted E] [current E]` | Fills the server's data directory. A range R is written `0x100000001..3`. |
//! | `start 1 2` `kill 1` `crash 1` | Starts servers, kills a process, or cuts the power, which loses all data that is not durable. |
//! | `standalone 1` | Starts a member without its ensemble. Its next `start` is as a member again. |
//! | `copy 1 2` `copy 1 side/a side/b` | Copies the disk of a stopped server to another, or one of its files. |
//! | `time 200` | Advances the clock by this many ms and runs the timers that expire. |
//! | `cut 1 2` `heal 1 2` | Partitions two servers (connections break and are refused), or ends the partition. |
//! | `break 1 2 [port]` | Breaks the connections, but allows new ones. |
//! | `hold 1 -> 2 [port]` `release 1 -> 2 [port]` | Delays or releases the bytes in one direction. `<->` means both directions. |
//! | `hold disk 1 log` `step disk 1 log [until OP]` `release disk 1 log` | Delays or releases the operations of the lane `log` or `bulk`. `step` runs one, or all up to the first whose line begins with OP. |
//! | `sweep 1 log` | For each operation of a held lane, prints what recovery finds if the power fails just after it. |
//! | `fail disk 1 log fsync` | Fails the lane's next operation whose line begins with the given text. |
//! | `damage 1 ZXID` `tear 1 ZXID` | Flips a bit in a log record, or truncates the log in the middle of it. The server must be down. |
//! | `write 1 data/currentEpoch 3` `remove 1 log/log.1` | Replaces or removes a file without the server's knowledge. |
//! | `raw 9 -> 1 quorum KIND ...` | Sends a packet (see `party::packet` for the arguments), and connects first if necessary. |
//! | `raw 9 -> 1 election hello [sid=N]` or `STATE leader=N zxid=Z epoch=E round=R` | Sends an election handshake or a notification. |
//! | `raw 9 -> 1 PORT bytes HEX` | Sends arbitrary bytes. |
//! | `elect 9 for 1 [epoch=E]` | Makes every other member report to server 1 that server 9 is the leader. |
//! | `raw 9 listen PORT` `raw 9 -x 1 PORT` | Accepts connections, or closes the newest one. |
//! | `client a connect 1 [timeout=N]` `client a reconnect 2` | Opens a new session, or resumes it on another server. |
//! | `client b resume 2 a [wrong]` | Opens a second connection with the session of `a`. `wrong` uses an incorrect password. |
//! | `client a create /x` `set` `get` `delete` `sync` `ping` `close` `broken` `drop` | Sends a request. A create may be `ephemeral`, `container` or `ttl`. `size=N` gives it, or a set, that many bytes. `multi /x /y` is one create for each path, and the mode applies to all but the first. `broken` is a truncated create. `drop` closes the connection. |
//! | `admin 1 snapshot` `admin 1 sync` `admin 1 keep` `admin 2 follow 1 [committed=Z]` | Runs an admin command. The last two are what `quorate members resolve --keep 1` sends. |
//! | `show C...` `hide C...` | Shows or hides categories of lines (see `printer::CATEGORIES`). `quiet COMMAND` hides the output of one command. |
//! | `state [1...]` `disk [1...]` `tree 1` `node 1 PATH` `identity [1...]` `syncs [1...]` | Prints a server's state, its durable files, its znodes, the data of one znode, its ensemble's identity, or the progress of `admin N sync`. |
//!
//! A line `1 -> 2 ...` is printed when the message is sent, and a line `1 disk ...` when the operation completes. Later
//! lines can therefore rely on a disk operation that is printed above them.

mod disk;
mod faulty_disk;
mod files;
mod party;
mod printer;
mod script;
mod world;

/// The marker that Quorate servers append to `LearnerInfo` and LEADERINFO.
pub const MARKER: i32 = 0x5152_5431;

/// Runs a script and returns the transcript.
pub fn run(text: &str) -> String {
    run_chunked(text, usize::MAX).0
}

/// Runs a script, delivering bytes in chunks of at most `chunk_size`. Returns the transcript and the output of the
/// `state`, `disk` and `tree` commands.
pub fn run_chunked(text: &str, chunk_size: usize) -> (String, Vec<String>) {
    let mut world = world::World::new();
    world.chunk = chunk_size;
    let mut script = script::Script::default();
    for (n, line) in text.lines().enumerate() {
        let line = line.trim_end();
        world.text.push_str(line);
        world.text.push('\n');
        let command = line.trim_start();
        if let Some(rest) = command.strip_prefix("sweep ") {
            let prior: Vec<&str> = text.lines().take(n).filter(|l| !l.starts_with('#')).collect();
            sweep(&prior, rest).iter().for_each(|line| world.print(line));
        } else if !command.is_empty() && !command.starts_with('#') {
            script.command(&mut world, command);
        }
    }
    (world.text, world.reports)
}

/// Reports what recovery finds after a power loss that follows each operation of a lane. It reruns the `prior` commands
/// for each.
fn sweep(prior: &[&str], rest: &str) -> Vec<String> {
    let (name, lane) = rest.split_once(' ').expect("sweep SERVER LANE");
    let mut lines = Vec::new();
    for n in 0.. {
        let (mut world, mut script) = (world::World::new(), script::Script::default());
        world.quiet = true;
        prior.iter().filter(|l| !l.trim().is_empty()).for_each(|l| script.command(&mut world, l.trim()));
        let mut last = Some("nothing".to_string());
        for _ in 0..n {
            last = world.disk_done(name, world::lane_of(lane));
            world.run();
        }
        let Some(last) = last else { return lines };
        world.stop(name, true);
        world.shown.0 = ["state"].into();
        world.quiet = false;
        script.command(&mut world, &format!("start {name}"));
        let found = world.text.lines().map(str::trim).find(|l| l.contains("recovered") || l.contains("halts"));
        lines.push(format!("after {last}: {}", found.unwrap_or("nothing")));
    }
    lines
}
