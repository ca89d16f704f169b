//! Finds the Apache ZooKeeper that `--against java` measures.

use std::path::Path;
use std::process::Command;
use std::sync::OnceLock;
use std::{env, fs, io, process};

use crate::bench::program::output;

/// The release that Quorate is compared with.
const VERSION: &str = "3.10.0";

/// The environment variable that selects an installed ZooKeeper instead.
const CLASSPATH_VARIABLE: &str = "ZOOKEEPER_CLASSPATH";

/// ZooKeeper, the libraries that it expects its distribution to provide, and a logger.
const ARTIFACTS: [(&str, &str, &str); 6] = [
    ("org.apache.zookeeper", "zookeeper", VERSION),
    ("io.netty", "netty-handler", "4.1.138.Final"),
    ("io.netty", "netty-transport-classes-epoll", "4.1.138.Final"),
    ("io.dropwizard.metrics", "metrics-core", "4.1.12.1"),
    ("org.xerial.snappy", "snappy-java", "1.1.10.5"),
    ("org.slf4j", "slf4j-simple", "2.0.13"),
];

/// Debian's ZooKeeper jar, and the jars that it needs for TLS but that its manifest does not list.
const DEBIAN_JARS: [&str; 4] = [
    "/usr/share/java/zookeeper.jar",
    "/usr/share/java/netty-codec.jar",
    "/usr/share/java/netty-resolver.jar",
    "/usr/share/java/netty-transport-native-unix-common.jar",
];

/// Returns ZooKeeper's class path. The first call finds it and reports its version on standard error.
pub(crate) fn classpath() -> io::Result<&'static str> {
    static FOUND: OnceLock<String> = OnceLock::new();
    if let Some(found) = FOUND.get() {
        return Ok(found);
    }
    let found = find()?;
    eprintln!("comparing with {}", version(&found)?);
    Ok(FOUND.get_or_init(|| found))
}

fn find() -> io::Result<String> {
    if let Some(chosen) = env::var(CLASSPATH_VARIABLE).ok().filter(|value| !value.is_empty()) {
        return Ok(chosen);
    }
    eprintln!("resolving ZooKeeper {VERSION} with Maven");
    resolve().or_else(|error| {
        let problem = format!(
            "cannot get ZooKeeper {VERSION}: {error}\nInstall Maven (apt-get install maven), or set \
             {CLASSPATH_VARIABLE} to the jars of a ZooKeeper distribution, such as '/opt/zookeeper/lib/*'"
        );
        if !Path::new(DEBIAN_JARS[0]).exists() {
            return Err(io::Error::other(problem));
        }
        eprintln!("warning: {problem}. Using Debian's ZooKeeper instead.");
        Ok(DEBIAN_JARS.join(":"))
    })
}

/// Has Maven download the jars into its local repository, unless they are there already.
fn resolve() -> io::Result<String> {
    let dir = env::temp_dir().join(format!("quorate-bench-maven-{}", process::id()));
    fs::create_dir(&dir)?;
    let result = resolve_in(&dir);
    let _ = fs::remove_dir_all(&dir);
    result
}

fn resolve_in(dir: &Path) -> io::Result<String> {
    let dependencies = ARTIFACTS.map(|(group, name, version)| {
        format!(
            "<dependency><groupId>{group}</groupId><artifactId>{name}</artifactId>\
             <version>{version}</version></dependency>"
        )
    });
    let pom = format!(
        "<project><modelVersion>4.0.0</modelVersion><groupId>quorate</groupId><artifactId>bench</artifactId>\
         <version>0</version><dependencies>{}</dependencies></project>",
        dependencies.concat()
    );
    fs::write(dir.join("pom.xml"), pom)?;
    let goal = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:build-classpath";
    output(
        Command::new("mvn").args(["--batch-mode", "--quiet", goal, "-Dmdep.outputFile=classpath"]).current_dir(dir),
    )?;
    Ok(fs::read_to_string(dir.join("classpath"))?.trim().to_owned())
}

/// Asks the jars for their version, which also shows that Java can load them.
fn version(classpath: &str) -> io::Result<String> {
    output(Command::new("java").args(["-cp", classpath, "org.apache.zookeeper.version.VersionInfoMain"])).map_err(|e| {
        io::Error::other(format!(
            "cannot start ZooKeeper: {e}\nIt needs Java (apt-get install default-jre-headless), and \
             {CLASSPATH_VARIABLE}, if set, must name its jars"
        ))
    })
}
