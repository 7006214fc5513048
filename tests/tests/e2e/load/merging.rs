//! Small writes leave the state and become slices in the background. Programs notice nothing.

use baton_core::meta::ops::{Write, WriteAt, WriteData};
use baton_core::mount::Call;
use baton_core::types::Ino;
use baton_tests::harness::{Api, Cluster, eventually, eventually_ok, sized};
use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::Path;
use std::time::Duration;

/// Returns the length of a write. The files are equally long at both sizes of the test.
fn length() -> usize {
    sized(32 << 10, 8 << 10)
}

/// Returns bytes that differ from piece to piece and from time to time.
fn piece(number: usize, time: usize) -> Vec<u8> {
    (0..length()).map(|at| (at / 7 + number * 31 + time * 101) as u8).collect()
}

fn reads(path: &Path, bytes: &[u8]) {
    let read = std::fs::read(path).unwrap();
    assert_eq!(read.len(), bytes.len(), "{}", path.display());
    let differs = read.iter().zip(bytes).position(|(a, b)| a != b);
    assert_eq!(differs, None, "{}", path.display());
}

#[test]
fn files_written_in_small_pieces_become_slices_though_the_leader_is_killed() {
    let mut cluster = Cluster::start();
    let (a, b) = (cluster.mount_by(&[1]), cluster.mount_by(&[2]));
    let (stream, table, log) = ("stream", "table", "log");
    let mut streamed = File::create(a.path(stream)).unwrap();
    let tabled = File::create(b.path(table)).unwrap();
    let mut logged = File::options().append(true).create(true).open(a.path(log)).unwrap();
    let (mut of_stream, mut of_table, mut of_log) = (Vec::new(), vec![0; 2 << 20], Vec::new());
    let (half, places) = ((4 << 20) / length(), of_table.len() / length());
    for number in 0..2 * half {
        if number == half {
            eventually("something is merged while more is written", Duration::from_secs(30), || {
                (cluster.counted("slices") > 0).then_some(())
            });
            cluster.kill(cluster.leader());
        }
        streamed.write_all(&piece(number, 0)).unwrap();
        of_stream.extend(piece(number, 0));
        let (place, bytes) = (number * 37 % places, piece(number, 1));
        tabled.write_all_at(&bytes, (place * length()) as u64).unwrap();
        of_table[place * length()..(place + 1) * length()].copy_from_slice(&bytes);
        if number % 4 == 0 {
            let line = format!("line {number} of the log, {}\n", "and so on ".repeat(number % 90 * sized(4, 1)));
            logged.write_all(line.as_bytes()).unwrap();
            of_log.extend(line.into_bytes());
        }
    }
    let dead = cluster.ids().into_iter().find(|id| !cluster.is_running(*id)).expect("one was killed");
    cluster.restart(dead);
    for mount in [&a, &b] {
        reads(&mount.path(stream), &of_stream);
        reads(&mount.path(table), &of_table);
        reads(&mount.path(log), &of_log);
    }
    // 8 MiB, 2 MiB and a log of some hundred kilobytes, in slices of up to a megabyte and the rests of the runs.
    eventually_ok(Duration::from_secs(90), || {
        let (extents, slices) = (cluster.counted("extents"), cluster.counted("slices"));
        let few = extents < 100 && slices >= 10;
        few.then_some(()).ok_or_else(|| format!("{extents} extents, {slices} slices"))
    });
    // New mounts have nothing cached.
    for node in 1..=3 {
        let new = cluster.mount_by(&[node]);
        reads(&new.path(stream), &of_stream);
        reads(&new.path(table), &of_table);
        reads(&new.path(log), &of_log);
    }
    logged.write_all(b"the last line\n").unwrap();
    of_log.extend(b"the last line\n");
    reads(&b.path(log), &of_log);
    cluster.assert_sound();
    cluster.deep_check(&[]).expect("nothing wrong");
    for name in [stream, table, log] {
        std::fs::remove_file(b.path(name)).unwrap();
    }
    drop((streamed, tabled, logged));
    eventually("the slices went with the files", Duration::from_secs(30), || {
        (cluster.counted("slices") == 0).then_some(())
    });
    cluster.assert_sound();
}

/// The file has more pieces than one answer about its layout may have. A read that ended there would say that the file does.
#[test]
fn a_file_in_thousands_of_pieces_is_read_whole() {
    const PIECES: usize = 2_100;
    let cluster = Cluster::start();
    let (a, b) = (cluster.mount(), cluster.mount());
    let file = File::options().read(true).write(true).create_new(true).open(a.path("f")).unwrap();
    let mut bytes = vec![0; PIECES * 16];
    let (mut api, ino) = (Api::connect(&cluster.addresses(), 512).unwrap(), Ino(file.metadata().unwrap().ino()));
    // The small form sends most pieces at once, past the mount.
    let past = sized(PIECES - 50, 0);
    for number in 0..PIECES {
        let piece = [b'0' + (number % 75) as u8; 4];
        if number < past {
            let (at, data) = (WriteAt::Offset(number as u64 * 16), WriteData::Inline(piece.to_vec().into()));
            api.begin(Call::Do(Write { ino, at, data, kill_suid: false }.into())).unwrap();
        } else {
            file.write_all_at(&piece, number as u64 * 16).unwrap();
        }
        bytes[number * 16..number * 16 + 4].copy_from_slice(&piece);
    }
    api.finish().unwrap();
    bytes.truncate(PIECES * 16 - 12);
    for at_once in [&file, &File::open(a.path("f")).unwrap(), &File::open(b.path("f")).unwrap()] {
        let mut read = vec![1; bytes.len()];
        let len = at_once.read_at(&mut read, 0).unwrap();
        assert_eq!(len, bytes.len(), "one read gives it all");
        assert!(read == bytes, "other bytes");
    }
    reads(&a.path("f"), &bytes);
    reads(&b.path("f"), &bytes);
    cluster.assert_sound();
}
