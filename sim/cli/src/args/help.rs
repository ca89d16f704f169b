//! The texts that follow the options in the help of each `quorate sim` command.

pub(super) const EXAMPLES: &str = "Examples:
  quorate sim run --seed 7                    run one simulation, generated from the seed
  quorate sim fuzz --seeds 0..2000 --jobs 4   run many seeds; each failing seed writes a scenario file
  quorate sim replay quorate-seed-7.json      repeat a run from its scenario file
  quorate sim replay scenarios --junit r.xml  replay a directory of scenario files as a test suite
  quorate sim fuzz mine.json --runs 200       run one scenario under 200 seeds
  quorate sim fuzz --seeds 0..50 --json       print one line of JSON per seed
  quorate sim bench --check                   measure the simulator's speed; exit with 1 if a threshold is missed

Exit codes:
  0    no failure
  1    safety violation
  2    usage error, invalid scenario file, or output could not be written
  3    liveness failure
  4    panic during a run
  5    the campaign had too little activity to be meaningful
  6    two runs of the same seed differed
  7    no failure, but a run did not match its scenario file's expectations
  130  interrupted by a signal before any failure";

pub(super) const FREEZE_HELP: &str = "Examples:
  quorate sim freeze 7 -o seed-7.json
  quorate sim freeze scenarios/election/paused-leader.json -o paused-leader-frozen.json

The output file generates nothing at random. It lists every fault and operation that occurred, with its time, target
and size, and gives a value for every setting. The frozen scenario is run immediately to verify that it has the same
run digest as the original. If it does not, the exit code is 6.";

pub(super) const MINIMISE_HELP: &str = "Examples:
  quorate sim minimise 1000008 --mutant B01 -o B01.json
  quorate sim minimise quorate-seed-7.json --budget 120s --jobs 2

The run is first frozen (see `quorate sim freeze`). The minimiser then removes faults, operations, clients and servers,
resets delays and sizes to their defaults, and shortens waits, as long as the same invariant is violated. With a
planted bug, the scenario must also pass without the bug, and `expect.mutants` records the invariant that the bug
violates. The result does not depend on --jobs unless the time limit is reached. Ctrl-C stops the search and writes
the smallest scenario so far.

A run that only misses an expectation of its file keeps its servers, settings and times, and loses the faults and
operations that the first missed expectation does not need.

Exit codes: 0 scenario written; 2 usage error, or the run does not fail; 6 the scenario does not reproduce the result;
130 interrupted.";

pub(super) const FUZZ_HELP: &str = "Examples:
  quorate sim fuzz --seeds 0..2000 --jobs 4
  quorate sim fuzz                                     run new seeds for one minute
  quorate sim fuzz --for 120s --jobs 2                 prints the first seed; pass it to --base to repeat
  quorate sim fuzz --base $(git rev-parse HEAD) --runs 500   the same seeds whenever this commit is tested
  quorate sim fuzz mine.json --runs 200                run one scenario under 200 seeds
  quorate sim fuzz --junit r.xml --markdown r.md --html-report r.html   write reports for CI
  quorate sim fuzz --seeds 0..200 --twice              run each seed twice and compare the run digests
  quorate sim fuzz --seeds 0..200 --connections both   compare each seed with and without message decoding
  quorate sim fuzz --seeds 0..200 --digests a.txt      write the run digests, to compare two builds with diff
  quorate sim fuzz --for 120s --jobs 2 --minimise      also minimise the failures
  quorate sim fuzz --seeds 0..400 --reach reached.txt  write state coverage
  quorate sim fuzz --seeds 0..100000 --shard 3/16 --report 3.json
  quorate sim merge *.json                             merge the 16 reports into one

With FILE, the steps stay the same and each seed varies the timing, the disks and the clients' choices. A run that does
not meet the file's expectations has the verdict `unexpected`, and the campaign exits with 7. Expectations that describe
the file's own seed are not checked: trace_hash, before_tick, the min_ counts and an expected failure.

Ctrl-C or SIGTERM stops a campaign and prints the results so far. A second signal exits immediately.

Activity thresholds: unless FILE, --no-floors or --mutant is given, a campaign of 200 runs or more exits with 5 if
  - fewer than 95 % of the runs reach 100 commits,
  - the mean per run is below one leader change or below three effective faults,
  - more than 1 % of the runs are inconclusive (faults beyond the fault model), or
  - more than 4 % of the runs need extra recovery after disk faults.

A panic during a run is reported like any other failure, with a seed and a scenario file, and the campaign continues.
A stack overflow or running out of memory aborts the process. To find the seed, continue from the last progress line
with --jobs 1 --json: it is the seed after the last one printed.

State coverage (--reach): a state combines an event on a server with the server's role, its phase in the epoch, the
state of its log (behind, equal to, ahead of or diverged from the committed history) and the active faults. Each line
of the file has the number of runs that reached a state, the lowest such seed, and the state. A state that is not
listed was never reached.

--json prints one object per seed as its run ends, and then the summary, which is the only line with the key `kind`.
--report writes only the summary. Its fields are:
  kind, schema   `campaign` and 1
  settings       {version, mutant, connections, twice, floors, whole, scenario}
  shard          {index, of}
  ended          why the campaign ended: complete, time, first or stopped
  seeds          [{from, to}]: the seeds that ran, excluding `to`
  seconds, exit  the duration and the exit code
  runs, pass, violations, liveness_failures, excused (inconclusive), panics, nondeterministic, unexpected
                 the number of runs, in total and by verdict
  worked         runs that reached 100 commits or failed
  widened        passing runs that missed a liveness deadline after disk faults and met it with more servers healed
  outside_fault_model
                 passing runs whose faults exceeded the fault model, after which only U2, U6 and U7 were checked
  commits, leader_changes, faults_effective, messages, virtual_ms, reads, writes
                 each {sum, min, mean} over the runs
  operations     {OPERATION: {ERROR: count}}: client requests that the model checked, by error code (0 is success);
                 also counts the operations in multi and multiRead, create flags, connects and watch events
  faults         {KIND: {drawn, effective, runs}}: runs in which the fault was enabled, times it had an effect
                 (for a schedule: times it started), and runs in which it had an effect
  invariants     {ID: {runs, violations}}: runs in which an event occurred that could violate it, and runs that did
  service        {outages, longest_outage_ms, longest_outage_seed, acknowledged_writes, lost_writes,
                 lost_outside_fault_model, sessions_expired, lost_unknown_runs, partly_checked_runs}; `outages` counts
                 those shorter than 0.1, 0.25, 0.5, 1, 2.5, 5 and 10 s, each in the first class that fits, and then the
                 longer ones
  failures       [{seed, verdict, invariant, at_ms, text, file, story}]
  shortfalls     [text]: the activity thresholds that were missed
  missing        [text]: the shards or seeds missing from a merged campaign";

pub(super) const TRACE_HELP: &str = "Examples:
  quorate sim run --seed 7 --html seven.html       write a diagram to open in a browser; it works offline
  quorate sim run --seed 7 --trace | grep ' s3 '   show the events of one server

The result begins with passed, partly checked or failed (--json: `result`).
It tells the story of the run: leaders, faults, outages, writes and expired sessions (--json: `story`).

Each line of --trace is one state transition in plain text, with control characters escaped:
     602.680 s4   leading         1/1     1.39     1.39      1.38    1.38  log is durable up to 1.39
  The columns are: virtual time in ms; node; role; acceptedEpoch/currentEpoch; the last logged, durable, committed and
  applied zxid, each as epoch.counter; and the event.
  The roles are down, recovering, looking, following, leading? (no quorum yet), leading and observing.
  `##` marks an event of the simulator, such as a fault, and `!!` marks the violation.
  Client lines leave the server columns empty. --messages adds sent, received and lost messages.

--html keeps the most recent 200,000 events. A note at the top of the diagram says what was omitted.";

pub(super) const REPLAY_HELP: &str = "Examples:
  quorate sim replay mine.json --html mine.html          tell the story of one run, and write its diagram
  quorate sim replay scenarios --jobs 2 --junit r.xml    replay every *.json file below a directory

Directories: each file that passes gets one line, and the exit code is the most severe of all files. JSON Schemas and
campaign reports are skipped; any other file that is not a valid scenario is an error. --json prints one object per
file, and then {kind: replay, files, passed, partly_checked, failed, invalid, skipped, exit}, where `passed` includes
the partly checked files.

Scenario files: the exit code is that of the run: 1 for a safety violation, 3 for a liveness failure and 4 for a panic,
even if the file expects that failure (the output then says `as expected`). A run without a failure exits with 0 if it
matches the file's expectations (`breaks` in a choice list). Otherwise it exits with 7, for example if an expected
violation is missing, the run digest differs or there are too few commits. Each difference is reported with its file,
line, column and field. Listed faults that had no effect are reported as notes (--json: `idle_faults`). If another
build wrote the file, a different digest or a fault that no longer triggers is only a note (--json: `note`), unless
--strict is given.

Recordings (`quorate serve --record FILE`) hold the inputs of a real server's state machine. Replay feeds the same
configuration, clock readings and inputs to the state machine, and each step must produce the same actions.
Exit codes: 0 same actions; 6 diverged (the output names the step); 4 panic, which the recorded server may also have
had; 2 the file is unusable or corrupt (the steps before the corruption are replayed). A truncated recording is
replayed up to its end.

FILE.1 and FILE.2 start from a saved state of the running server. Only the binary that recorded them can replay them;
other builds can read them with --trace. Any build can replay FILE itself, and notes if it is not the recording build.
Replay continues into the next file unless that was overwritten, and starts in the previous file if the saved state is
missing. If this build acts differently from another build that made the recording, the remaining inputs are still
shown; for formats 2 and 3 that is a note and exits with 0, unless --strict is given.";

pub(super) const MERGE_HELP: &str = "Each file is a report from `fuzz --report` or the output of `fuzz --json`. Reports with different versions or options,
or with overlapping seeds, are rejected with exit code 2. Missing shards and seeds are listed after the summary table,
also with exit code 2. Otherwise the exit code is that of the whole campaign, including its activity thresholds.";

pub(super) const EXHAUST_HELP: &str =
    "The search starts from an established leader with one session. At each step it tries every possible next event: a
message between the leader and a learner arrives, an fsync completes, a client writes, a server loses power (keeping
all or none of its unsynced data), a server restarts, or a connection breaks. Each state is visited once and gets the
same checks as other simulated runs. Election messages arrive immediately, so their order is not explored. The clock
does not advance while anything is in flight, except as allowed by --lapses.

The search runs with 0 crashes, then 1, and so on up to --crashes, and each round gets a share of --budget. A round
that runs out of time reports the explored fraction of the choice tree, assuming that sibling subtrees have equal size.
Each state needs about 20 bytes of memory, and each thread's server cache less than 1 GB. The number of states does not
depend on the number of threads.

A violation is shortened and saved as a choice list. `quorate sim replay` reproduces it, step by step with --trace.

Examples:
  quorate sim exhaust --crashes 1 --writes 1   run a small search to completion
  quorate sim exhaust --jobs 2                 two writes and two crashes; needs half an hour and 4 GB
  quorate sim exhaust --budget 10m --jobs 4    the same search, limited to ten minutes
  quorate sim exhaust --reconfig vvv:vv- --writes 0 --crashes 1   remove the leader; any server may lose power
  quorate sim exhaust --mutant B13             detect a planted bug (requires --features mutants)

Exit codes: 0 no violation; 1 safety violation; 2 usage error; 3 a server never joins the ensemble; 4 server panic;
130 interrupted by a signal.";

pub(super) const MUTANTS_EXAMPLES: &str =
    "A planted bug is detected (killed) by the first seed that fails with the bug and does not fail without it.
This command requires a build that includes the planted bugs:
  cargo build --release -p quorate --features mutants

Each id is followed by the bug's origin. Letters give the evidence: c commit, d diff, j bug report, p pull request,
s source code, u unverified. Bugs that seeds rarely detect are skipped unless --ids names them, and the output names
the scenario file that detects each.

Examples:
  quorate sim mutants                                  test all bugs, each for up to 10 minutes of CPU time
  quorate sim mutants --ids K01,B13 --budget 90s       test two bugs
  quorate sim mutants --seeds 5000000..9000000         use other seeds
  quorate sim mutants --table sim/MUTANTS.md           also write the results as a table
  quorate sim mutants --resume rows.json --table M.md  save progress; after an interruption, run it again to continue

Exit codes: 0 all bugs detected; 1 a bug went undetected; 2 usage error, or a build without planted bugs;
130 interrupted before all bugs were tested (the table is not written).";
