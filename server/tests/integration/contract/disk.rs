//! The effect and result of each disk operation, which must be the same on the simulated and the real disk.

use bytes::Bytes;
use quickcheck::{Arbitrary, Gen, QuickCheck};
use quorate_core::error::DiskError;
use quorate_core::event::{Dir, DiskOp, DiskReply, FileName, Lane};

use crate::contract::both;
use crate::contract::disks::{Disk, DiskResult, Real, Simulated, normalise};

const DIRS: [Dir; 4] = [Dir::Data, Dir::Log, Dir::Side, Dir::Base];

fn name(name: &str) -> FileName {
    FileName::new(Dir::Log, name)
}

fn write(file: &str, at: u64, bytes: &'static [u8]) -> DiskOp {
    DiskOp::WriteAt(name(file), at, Bytes::from_static(bytes))
}

fn run_one(disk: &mut dyn Disk, op: DiskOp) -> DiskResult {
    normalise(disk.run(Lane::Log, &[op]).remove(0))
}

fn run_ok(disk: &mut dyn Disk, ops: &[DiskOp]) {
    for (op, answer) in ops.iter().zip(disk.run(Lane::Log, ops)) {
        assert_eq!(answer, Ok(DiskReply::Done), "{op:?}");
    }
}

fn read(disk: &mut dyn Disk, file: &str, at: u64, length: u64) -> Vec<u8> {
    match run_one(disk, DiskOp::ReadRange(name(file), at, length)) {
        Ok(DiskReply::Data(bytes)) => bytes.to_vec(),
        other => panic!("{file}: {other:?}"),
    }
}

fn list(disk: &mut dyn Disk, dir: Dir) -> Vec<(String, u64)> {
    match run_one(disk, DiskOp::List(dir)) {
        Ok(DiskReply::Files(files)) => files,
        other => panic!("{dir:?}: {other:?}"),
    }
}

fn create_dirs(disk: &mut dyn Disk) {
    for dir in DIRS {
        assert!(list(disk, dir).is_empty());
    }
}

both!(Simulated, Real:
    listing_creates_a_missing_directory,
    bytes_are_read_where_they_were_written,
    holes_and_extensions_read_as_zeros,
    extend_never_shrinks_and_truncate_never_grows,
    empty_write_changes_nothing,
    create_truncates_an_existing_file,
    rename_replaces_the_target,
    name_is_reusable_after_unlink_or_rename,
    directories_are_independent,
    missing_file_returns_not_found,
    invalid_file_names_are_rejected,
    full_disk_is_distinguished_from_io_errors,
    other_lane_sees_completed_operations,
);

fn listing_creates_a_missing_directory(disk: &mut dyn Disk) {
    for op in [DiskOp::Create(name("log.1")), DiskOp::FsyncDir(Dir::Log)] {
        assert_eq!(run_one(disk, op.clone()), Err(DiskError::NotFound), "{op:?}");
    }
    create_dirs(disk);
    run_ok(disk, &[DiskOp::Create(name("log.1")), DiskOp::FsyncDir(Dir::Log)]);
    assert_eq!(list(disk, Dir::Log), [("log.1".to_owned(), 0)]);
}

fn bytes_are_read_where_they_were_written(disk: &mut dyn Disk) {
    create_dirs(disk);
    run_ok(disk, &[DiskOp::Create(name("log.1")), write("log.1", 0, b"hello"), write("log.1", 5, b" world")]);
    run_ok(disk, &[DiskOp::Fsync(name("log.1")), write("log.1", 6, b"W")]);
    assert_eq!(read(disk, "log.1", 0, 11), b"hello World");
    assert_eq!(read(disk, "log.1", 4, 3), b"o W");
    // A read is short only at the end of the file.
    assert_eq!(read(disk, "log.1", 6, 100), b"World");
    assert_eq!(read(disk, "log.1", 6, u64::MAX), b"World");
    for at in [11, 12, 1 << 40] {
        assert_eq!(read(disk, "log.1", at, 5), b"");
    }
    assert_eq!(read(disk, "log.1", 3, 0), b"");
}

fn holes_and_extensions_read_as_zeros(disk: &mut dyn Disk) {
    create_dirs(disk);
    run_ok(disk, &[DiskOp::Create(name("log.1")), write("log.1", 3, b"x"), DiskOp::Extend(name("log.1"), 6)]);
    assert_eq!(read(disk, "log.1", 0, 99), b"\0\0\0x\0\0");
    // Truncated bytes do not reappear.
    run_ok(disk, &[DiskOp::Truncate(name("log.1"), 2), DiskOp::Extend(name("log.1"), 5)]);
    assert_eq!(read(disk, "log.1", 0, 99), b"\0\0\0\0\0");
}

fn extend_never_shrinks_and_truncate_never_grows(disk: &mut dyn Disk) {
    create_dirs(disk);
    run_ok(disk, &[DiskOp::Create(name("log.1")), write("log.1", 0, b"hello"), DiskOp::Extend(name("log.1"), 3)]);
    assert_eq!(list(disk, Dir::Log), [("log.1".to_owned(), 5)]);
    run_ok(disk, &[DiskOp::Truncate(name("log.1"), 9)]);
    assert_eq!(list(disk, Dir::Log), [("log.1".to_owned(), 5)]);
    run_ok(disk, &[DiskOp::Extend(name("log.1"), 8), DiskOp::Truncate(name("log.1"), 7)]);
    assert_eq!(list(disk, Dir::Log), [("log.1".to_owned(), 7)]);
}

fn empty_write_changes_nothing(disk: &mut dyn Disk) {
    create_dirs(disk);
    run_ok(disk, &[DiskOp::Create(name("log.1")), write("log.1", 100, b"")]);
    assert_eq!(list(disk, Dir::Log), [("log.1".to_owned(), 0)]);
}

fn create_truncates_an_existing_file(disk: &mut dyn Disk) {
    create_dirs(disk);
    run_ok(disk, &[DiskOp::Create(name("log.1")), write("log.1", 0, b"old"), DiskOp::Create(name("log.1"))]);
    assert_eq!(read(disk, "log.1", 0, 9), b"");
    run_ok(disk, &[write("log.1", 1, b"n")]);
    assert_eq!(read(disk, "log.1", 0, 9), b"\0n");
}

fn rename_replaces_the_target(disk: &mut dyn Disk) {
    create_dirs(disk);
    let (a, b) = (name("a"), name("b"));
    run_ok(disk, &[DiskOp::Create(a.clone()), DiskOp::Create(b.clone())]);
    run_ok(disk, &[write("a", 0, b"new"), write("b", 0, b"older")]);
    run_ok(disk, &[DiskOp::Rename(a.clone(), b.clone()), DiskOp::FsyncDir(Dir::Log)]);
    assert_eq!(read(disk, "b", 0, 9), b"new");
    assert_eq!(list(disk, Dir::Log), [("b".to_owned(), 3)]);
    run_ok(disk, &[DiskOp::Rename(b.clone(), b)]);
    assert_eq!(read(disk, "b", 0, 9), b"new");
    let elsewhere = FileName::new(Dir::Data, "c");
    run_ok(disk, &[DiskOp::Rename(name("b"), elsewhere.clone())]);
    assert!(list(disk, Dir::Log).is_empty());
    let moved = run_one(disk, DiskOp::ReadRange(elsewhere, 0, 9));
    assert_eq!(moved, Ok(DiskReply::Data(Bytes::from_static(b"new"))));
}

fn name_is_reusable_after_unlink_or_rename(disk: &mut dyn Disk) {
    create_dirs(disk);
    for release in [DiskOp::Unlink(name("a")), DiskOp::Rename(name("a"), name("b"))] {
        run_ok(disk, &[DiskOp::Create(name("a")), write("a", 0, b"first"), release]);
        assert_eq!(run_one(disk, DiskOp::ReadRange(name("a"), 0, 9)), Err(DiskError::NotFound));
        run_ok(disk, &[DiskOp::Create(name("a"))]);
        assert_eq!(read(disk, "a", 0, 9), b"", "the name must refer to a new file");
        run_ok(disk, &[write("a", 0, b"x"), DiskOp::Unlink(name("a"))]);
    }
    assert_eq!(read(disk, "b", 0, 9), b"first");
}

fn directories_are_independent(disk: &mut dyn Disk) {
    create_dirs(disk);
    for (i, dir) in DIRS.into_iter().enumerate() {
        let file = FileName::new(dir, "same");
        run_ok(disk, &[DiskOp::Create(file.clone()), DiskOp::Extend(file, i as u64)]);
    }
    for (i, dir) in DIRS.into_iter().enumerate() {
        assert_eq!(list(disk, dir), [("same".to_owned(), i as u64)], "{dir:?}");
    }
}

fn missing_file_returns_not_found(disk: &mut dyn Disk) {
    create_dirs(disk);
    let absent = name("log.9");
    run_ok(disk, &[DiskOp::Create(name("log.1"))]);
    for op in [
        write("log.9", 0, b""),
        write("log.9", 0, b"x"),
        DiskOp::Extend(absent.clone(), 1),
        DiskOp::Truncate(absent.clone(), 1),
        DiskOp::Fsync(absent.clone()),
        DiskOp::Rename(absent.clone(), name("log.1")),
        DiskOp::Unlink(absent.clone()),
        DiskOp::ReadRange(absent, 0, 1),
    ] {
        assert_eq!(run_one(disk, op.clone()), Err(DiskError::NotFound), "{op:?}");
    }
    assert_eq!(list(disk, Dir::Log), [("log.1".to_owned(), 0)], "failed operations must not create files");
}

fn invalid_file_names_are_rejected(disk: &mut dyn Disk) {
    create_dirs(disk);
    run_ok(disk, &[DiskOp::Create(name("a"))]);
    for bad in ["", ".", "..", "../up", "a/b", "/a"] {
        for op in [
            DiskOp::Create(name(bad)),
            write(bad, 0, b"x"),
            DiskOp::ReadRange(name(bad), 0, 1),
            DiskOp::Rename(name("a"), name(bad)),
            DiskOp::Rename(name(bad), name("a")),
            DiskOp::Rename(name("absent"), name(bad)),
            DiskOp::Unlink(name(bad)),
        ] {
            assert!(matches!(run_one(disk, op.clone()), Err(DiskError::Io(_))), "{op:?}");
        }
    }
}

fn full_disk_is_distinguished_from_io_errors(disk: &mut dyn Disk) {
    create_dirs(disk);
    // The first write makes the new directories this server's, which it refuses once they hold another's log.
    run_ok(disk, &[DiskOp::Create(name("a"))]);
    if disk.fill(&name("log.1")) {
        assert_eq!(run_one(disk, write("log.1", 0, b"x")), Err(DiskError::Full));
        assert_eq!(run_one(disk, write("log.1", 0, b"")), Ok(DiskReply::Done));
    }
}

fn other_lane_sees_completed_operations(disk: &mut dyn Disk) {
    create_dirs(disk);
    let other = |disk: &mut dyn Disk, op: DiskOp| normalise(disk.run(Lane::Bulk, &[op]).remove(0));
    let data = |bytes: &'static [u8]| Ok(DiskReply::Data(Bytes::from_static(bytes)));
    let read_op = DiskOp::ReadRange(name("a"), 0, 9);
    for (file, text) in [("a", &b"old"[..]), ("b", b"new")] {
        run_ok(disk, &[DiskOp::Create(name(file)), write(file, 0, text)]);
    }
    assert_eq!(other(disk, read_op.clone()), data(b"old"));
    run_ok(disk, &[DiskOp::Rename(name("b"), name("a"))]);
    assert_eq!(other(disk, read_op.clone()), data(b"new"));
    assert_eq!(other(disk, DiskOp::Truncate(name("a"), 1)), Ok(DiskReply::Done));
    assert_eq!(run_one(disk, read_op.clone()), data(b"n"));
    assert_eq!(other(disk, DiskOp::Unlink(name("a"))), Ok(DiskReply::Done));
    assert_eq!(run_one(disk, read_op.clone()), Err(DiskError::NotFound));
    assert_eq!(other(disk, DiskOp::Create(name("a"))), Ok(DiskReply::Done));
    assert_eq!(run_one(disk, read_op), data(b""), "a cached handle of the deleted file must not be reused");
}

/// A random operation on one of a few files, with offsets near the end of the file.
#[derive(Clone, Debug)]
struct RandomOp(Lane, DiskOp);

impl Arbitrary for RandomOp {
    fn arbitrary(g: &mut Gen) -> Self {
        let pick = |g: &mut Gen, n: u64| u64::arbitrary(g) % n;
        let file = |g: &mut Gen| {
            let dir = *g.choose(&DIRS[..2]).unwrap();
            FileName::new(dir, g.choose(&["log.1", "log.2", "tmp"]).unwrap())
        };
        let op = match pick(g, 20) {
            0..3 => DiskOp::Create(file(g)),
            3..8 => {
                let bytes = vec![u8::arbitrary(g); pick(g, 40) as usize];
                DiskOp::WriteAt(file(g), pick(g, 80), bytes.into())
            }
            8 | 9 => DiskOp::Extend(file(g), pick(g, 120)),
            10 | 11 => DiskOp::Truncate(file(g), pick(g, 120)),
            12 => DiskOp::Fsync(file(g)),
            13 | 14 => DiskOp::Rename(file(g), file(g)),
            15 => DiskOp::Unlink(file(g)),
            16 => DiskOp::FsyncDir(*g.choose(&DIRS).unwrap()),
            17 => DiskOp::List(*g.choose(&DIRS[..2]).unwrap()),
            _ => DiskOp::ReadRange(file(g), pick(g, 100), pick(g, 100)),
        };
        Self(*g.choose(&[Lane::Log, Lane::Bulk]).unwrap(), op)
    }
}

fn agree(ops: Vec<RandomOp>) -> bool {
    let (mut simulated, mut real) = (Simulated::default(), Real::default());
    // Finally, list every directory and read every file.
    let final_reads = DIRS.into_iter().flat_map(|dir| {
        let files = ["log.1", "log.2", "tmp"].map(|n| DiskOp::ReadRange(FileName::new(dir, n), 0, u64::MAX));
        [DiskOp::List(dir)].into_iter().chain(files).map(|op| RandomOp(Lane::Log, op))
    });
    for (i, RandomOp(lane, op)) in ops.into_iter().chain(final_reads).enumerate() {
        let [a, b] = [&mut simulated as &mut dyn Disk, &mut real]
            .map(|d| normalise(d.run(lane, std::slice::from_ref(&op)).remove(0)));
        assert_eq!(a, b, "operation {i}, {op:?}: simulated, then real");
    }
    true
}

#[test]
fn both_disks_agree_on_random_operations() {
    QuickCheck::new().rng(Gen::new(120)).tests(150).quickcheck(agree as fn(Vec<RandomOp>) -> bool);
}
