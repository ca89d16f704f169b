//! `quorate repair`: assembles one whole history from damaged directories, and writes it into them
//! (docs/recovery.md#assemble-a-history-from-damaged-directories).

mod assemble;
mod diagnosis;
mod index;
mod install;
mod proof;
mod source;

use std::path::PathBuf;

use quorate_core::ids::Zxid;
use quorate_support::{text, time_text};
use serde::Serialize;

use crate::args::Repair;
use crate::out::Out;
use crate::{place, sources};
use assemble::History;
use diagnosis::Diagnosis;
use index::Index;
use install::Installation;
use proof::Proof;
use source::{Kind, Source};

/// The number of ranges of missing zxids that a message names. The JSON output has all of them.
const RANGES_SHOWN: usize = 10;

/// Why the directories do not prove one whole history.
#[derive(Debug)]
struct Refusal {
    what: String,
    advice: &'static str,
    /// The first and the last zxid of each range that no directory can supply.
    missing: Vec<(Zxid, Zxid)>,
}

impl Refusal {
    fn missing(missing: Vec<(Zxid, Zxid)>) -> Self {
        let range = |(from, to): &(Zxid, Zxid)| if from == to { to.to_string() } else { format!("{from} to {to}") };
        let ranges: Vec<String> = missing.iter().take(RANGES_SHOWN).map(range).collect();
        let more = if missing.len() > RANGES_SHOWN { " and more" } else { "" };
        let what = format!("no directory has a readable copy of {}{more}, or of a later snapshot", ranges.join(", "));
        Self { missing, ..Self::incomplete(what) }
    }

    const fn incomplete(what: String) -> Self {
        let advice = "Add the directory of another server, or a backup copy of one. To accept the loss instead, run \
                      `quorate members resolve`";
        Self { what, advice, missing: Vec::new() }
    }

    fn unproven(name: &str, source: &str) -> Self {
        let what = format!("nothing shows that {source} continues the history of {name}");
        let advice = "Give a copy whose logs reach back to that directory's, or give the directory with --from if it is \
                      only a copy. To replace its history instead, use `quorate restore`";
        Self { what, advice, missing: Vec::new() }
    }

    const fn conflict(what: String) -> Self {
        let advice = "Give only the directories of one history, or choose a history with `quorate members resolve`";
        Self { what, advice, missing: Vec::new() }
    }
}

#[derive(Debug)]
enum Failure {
    /// The command could not run. No history was changed.
    Invalid(String),
    Refused(Refusal),
    /// A directory could not be written, or is still damaged.
    Unfinished(String),
}

impl From<String> for Failure {
    fn from(what: String) -> Self {
        Self::Invalid(what)
    }
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

/// The result of the command in JSON.
#[derive(Debug, Default, Serialize)]
struct Report {
    /// `intact`, `repairable`, `repaired`, `refused` or `unfinished`.
    verdict: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    what: Option<String>,
    missing: Vec<Range>,
    #[serde(skip_serializing_if = "Option::is_none")]
    history: Option<Summary>,
    directories: Vec<Directory>,
}

#[derive(Debug, Serialize)]
struct Range {
    from: String,
    to: String,
}

#[derive(Debug, Serialize)]
struct Summary {
    snapshot_zxid: String,
    last_zxid: String,
    epoch: i64,
    transactions: u64,
    digests: u64,
}

#[derive(Debug, Serialize)]
struct Directory {
    source: String,
    /// The damage that the directory had when the command began.
    damage: Option<String>,
    repaired: bool,
    kept: Vec<String>,
    #[serde(skip)]
    kind: Kind,
    #[serde(skip)]
    may_change: bool,
}

pub(super) fn run(options: &Repair) -> crate::Result<bool> {
    let (mut out, mut report) = (Out::new(), Report::default());
    let sources = Source::open_all(&options.sources, &options.from)?;
    let done = repair(&sources, options.dry_run, usize::MAX, &mut report, &mut out);
    if !options.dry_run && matches!(done, Ok(()) | Err(Failure::Unfinished(_))) {
        for source in sources.iter().filter(|source| source.may_change) {
            install::remove_temporary_files(source, done.is_ok());
        }
    }
    (report.verdict, report.what) = match done {
        Ok(()) if report.history.is_none() => ("intact", None),
        Ok(()) => (if options.dry_run { "repairable" } else { "repaired" }, None),
        Err(Failure::Invalid(what)) => return Err(what),
        Err(Failure::Unfinished(what)) => {
            ("unfinished", Some(format!("{what}. Remove the cause, and run this command again")))
        }
        Err(Failure::Refused(Refusal { what, advice, missing })) => {
            let range = |(from, to): (Zxid, Zxid)| Range { from: from.to_string(), to: to.to_string() };
            report.missing = missing.into_iter().map(range).collect();
            ("refused", Some(format!("{what}. Nothing was changed. {advice}")))
        }
    };
    if options.json {
        out.object(&report);
    } else {
        print(&report, &mut out);
    }
    if let Some(what) = &report.what {
        out.note(&format!("error: {what}"));
    }
    Ok(report.what.is_none())
}

/// Leaves the directories as a repair does that is killed after this many changes. Returns whether any change remains.
#[must_use]
pub fn interrupt_repair(given: &[PathBuf], changes: usize) -> bool {
    let run = |sources: Vec<Source>| repair(&sources, false, changes, &mut Report::default(), &mut Out::new());
    matches!(Source::open_all(given, &[]).map(run), Ok(Err(Failure::Unfinished(_))))
}

fn repair(
    sources: &[Source],
    is_dry_run: bool,
    max_changes: usize,
    report: &mut Report,
    out: &mut Out,
) -> Result<(), Failure> {
    let diagnoses = sources.iter().map(|source| Diagnosis::of(source, out)).collect::<crate::Result<Vec<_>>>()?;
    for (source, diagnosis) in sources.iter().zip(&diagnoses) {
        let (name, damage) = (source.name.clone(), diagnosis.damage.clone());
        report.directories.push(Directory {
            source: name,
            damage,
            repaired: false,
            kept: Vec::new(),
            kind: source.kind,
            may_change: source.may_change,
        });
    }
    refuse_unnoticed_loss(sources, &diagnoses)?;
    let damaged = choose_damaged(sources, &diagnoses)?;
    if damaged.is_empty() {
        return Ok(());
    }
    let dirs = (0..sources.len()).map(|at| Index::read(at, &sources[at], &diagnoses[at], out));
    let dirs = dirs.collect::<crate::Result<Vec<_>>>()?;
    let history = History::assemble(&dirs)?;
    let proof = proof::prove(&history, out)?;
    report.history = Some(Summary {
        snapshot_zxid: history.base.to_string(),
        last_zxid: history.end.to_string(),
        epoch: history.epoch,
        transactions: history.records.len() as u64,
        digests: proof.digests,
    });
    if is_dry_run {
        return Ok(());
    }
    install_all(&history, &proof, &damaged, max_changes, report, out).map_err(Failure::Unfinished)
}

/// Refuses if the first source is a standalone server that seems intact only because it has no watermark.
fn refuse_unnoticed_loss(sources: &[Source], diagnoses: &[Diagnosis]) -> Result<(), Failure> {
    let ends = sources.iter().zip(diagnoses).map(|(source, diagnosis)| (diagnosis.recovered.last_logged, source));
    let Some(((end, server), (longest, copy))) = ends.clone().next().zip(ends.max_by_key(|(end, _)| *end)) else {
        return Ok(());
    };
    let seems_intact = server.kind == Kind::Standalone && diagnoses[0].damage.is_none();
    if !seems_intact || longest == end || server.mark()?.is_some() {
        return Ok(());
    }
    let what = format!("{} shows no damage, but ends at {end}, and {} goes on to {longest}", server.name, copy.name);
    let advice =
        "If the copy has the right history, move the server's version-2 aside, and put the copy's in its place";
    Err(Refusal { what, advice, missing: Vec::new() }.into())
}

/// Returns the indices of the sources that are to be repaired.
fn choose_damaged(sources: &[Source], diagnoses: &[Diagnosis]) -> crate::Result<Vec<usize>> {
    let damaged = (0..sources.len()).filter(|at| diagnoses[*at].damage.is_some());
    let (damaged, read_only): (Vec<usize>, Vec<usize>) = damaged.partition(|at| sources[*at].may_change);
    if let Some(at) = read_only.iter().find(|at| damaged.is_empty() && sources[**at].kind == Kind::Loose) {
        return Err(format!(
            "only {} is damaged, but it is not a server's dataDir and is never changed; give the zoo.cfg or the dataDir \
             to repair",
            sources[*at].name
        ));
    }
    for source in damaged.iter().map(|at| &sources[*at]).filter(|source| source.config.is_none()) {
        if sources::logs_in(&source.dirs.log)?.is_empty() {
            return Err(format!(
                "{} has no transaction logs, so its server may have a dataLogDir; give its zoo.cfg instead",
                source.name
            ));
        }
    }
    Ok(damaged)
}

fn install_all(
    history: &History<'_>,
    proof: &Proof,
    damaged: &[usize],
    mut max_changes: usize,
    report: &mut Report,
    out: &mut Out,
) -> crate::Result<()> {
    let now = time_text::now_ms();
    // Every new file is written before any old one changes, because the records come from the old ones.
    let prepare = |at: &usize| {
        let dir = &history.dirs[*at];
        Installation::prepare(dir, history, proof, &format!("{now}-{:x}-repaired", dir.last().0), out)
    };
    let installations = damaged.iter().map(prepare).collect::<crate::Result<Vec<_>>>()?;
    for (at, installation) in damaged.iter().zip(&installations) {
        report.directories[*at].kept = installation.kept.iter().map(|dir| place::shown(dir)).collect();
        for step in &installation.steps {
            max_changes = max_changes.checked_sub(1).ok_or("the repair was interrupted")?;
            installation.perform(step)?;
        }
        let source = history.dirs[*at].source;
        let Diagnosis { damage, recovered, .. } = Diagnosis::of(source, out)?;
        let last = recovered.last_logged;
        if let Some(what) = damage.or((last != history.end).then(|| format!("its log ends at {last}"))) {
            return Err(format!("{} is still damaged: {what}", source.name));
        }
        report.directories[*at].repaired = true;
    }
    Ok(())
}

fn print(report: &Report, out: &mut Out) {
    for Directory { source, damage, kind, may_change, .. } in &report.directories {
        let use_of_it = match (kind, may_change) {
            (Kind::Loose, _) => " (not a dataDir, so only read)",
            (_, false) => " (only read)",
            (_, true) => "",
        };
        let health = damage.as_ref().map_or("not damaged".to_owned(), |what| format!("damaged: {what}"));
        out.line(&format!("{source}{use_of_it}: {health}"));
    }
    if let Some(Summary { snapshot_zxid, last_zxid, transactions, digests, .. }) = &report.history {
        out.line(&format!(
            "assembled the history up to {last_zxid}: the snapshot at {snapshot_zxid} and {}, with {} verified",
            text::count(*transactions, "transaction"),
            text::count(*digests, "tree digest")
        ));
    }
    let repaired = || report.directories.iter().filter(|dir| dir.repaired);
    for Directory { source, kept, .. } in repaired() {
        out.line(&format!("{source}: repaired; the old files are in {}", kept.join(" and ")));
    }
    match report.verdict {
        "intact" => out.line("nothing to repair"),
        "repairable" => out.line("nothing was changed; run the command without --dry-run to repair"),
        "repaired" if repaired().any(|dir| dir.kind == Kind::Member) => out.line(
            "start all voters: until a leader has synced it, a repaired member is Doubtful, and counts only if every \
             voter takes part. If a voter is gone for good, run `quorate members resolve`",
        ),
        _ => {}
    }
}
