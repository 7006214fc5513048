//! Programs that change a file through a mapping wait for no lease, and everybody sees their bytes.

use super::ahead::mount;
use baton_tests::harness::{Cluster, program, sh};

/// The script's start. `quickly` runs a function on ten new files. A wait for the lease takes over 0.6 s each time, so
/// the fastest run shows it however busy the machine is.
const HEAD: &str = r#"
import mmap, os, sys, time
def quickly(change):
    times = []
    for number in range(10):
        name = f"{change.__name__}-{number}"
        file = os.open(name, os.O_RDWR | os.O_CREAT)
        os.write(file, b"." * 8192)
        times.append(change(name, file, f"{sys.argv[1]}/{name}"))
    assert min(times) < 0.4, (change.__name__, times)
def timed(act):
    began = time.monotonic()
    act()
    return time.monotonic() - began
def content(path):
    with open(path, "rb") as file:
        return file.read()
"#;

/// Runs a script on a new mount. Its argument is the same folder on another mount.
fn run(durable: &str, script: &str) {
    let Some(python) = program("python3") else { return };
    let cluster = Cluster::start();
    let (here, there) = (mount(&cluster.addresses(), durable), cluster.mount());
    let (python, there) = (python.display(), there.path("maps"));
    sh(here.dir(), &format!("mkdir maps; cd maps; {python} - {} <<'END'\n{HEAD}{script}\nEND", there.display()));
}

#[test]
fn a_mapped_page_is_written_back_beside_a_reader() {
    let script = r#"
@quickly
def synced(name, file, there):
    reader = os.open(name, os.O_RDONLY)
    assert os.pread(reader, 3, 0) == b"..."
    mapped = mmap.mmap(file, 8192)
    mapped[0] = ord("a")
    took = timed(mapped.flush)
    assert (os.pread(reader, 3, 0), content(there)[:3]) == (b"a..", b"a..")
    os.pwrite(os.open(there, os.O_WRONLY), b"b", 1)
    assert os.pread(reader, 3, 0) == b"ab."
    return took
"#;
    for durable in ["fsync", "op"] {
        run(durable, script);
    }
}

/// The kernel releases a file after `close` has returned, so the test allows a moment. The pages used to stay for 40 s.
#[test]
fn a_file_that_was_built_through_a_mapping_follows_other_mounts_after_its_close() {
    let script = r#"
with open("index", "w+b") as file:
    file.truncate(8192)
    with mmap.mmap(file.fileno(), 8192) as built:
        built[:3] = b"old"
served = mmap.mmap(os.open("index", os.O_RDONLY), 8192, prot=mmap.PROT_READ)
assert served[:3] == b"old"
os.pwrite(os.open(f"{sys.argv[1]}/index", os.O_WRONLY), b"new", 0)
until = time.monotonic() + 10
while served[:3] != b"new":
    assert time.monotonic() < until, "the mapping has old bytes"
    time.sleep(0.01)
"#;
    for durable in ["fsync", "op"] {
        run(durable, script);
    }
}

#[test]
fn a_new_file_is_truncated_while_a_mapped_page_is_dirty() {
    let script = r#"
@quickly
def trimmed(name, file, there):
    mapped = mmap.mmap(file, 8192)
    mapped[0], mapped[5000] = ord("a"), ord("z")
    took = timed(lambda: os.ftruncate(file, 2))
    os.ftruncate(file, 8192)
    expected = b"a." + bytes(8190)
    assert mapped[:] == expected
    mapped.close()
    assert content(there) == expected
    return took
"#;
    run("fsync", script);
}

#[test]
fn no_write_is_lost_while_another_process_stores_into_the_same_page() {
    let script = r#"
file = os.open("mixed", os.O_RDWR | os.O_CREAT)
os.ftruncate(file, 4096)
mapped, has_ended = mmap.mmap(file, 4096), mmap.mmap(-1, 1)
if os.fork() == 0:
    for stored in range(1_000_000):
        if has_ended[0] or mapped[0] != stored % 256:
            break
        mapped[0] = (stored + 1) % 256
        time.sleep(0.0001)
    os._exit(not has_ended[0])
try:
    for offset in range(1, 301):
        os.pwrite(file, b"w", offset)
        assert mapped[offset] == ord("w"), f"the mapping lacks write {offset}"
        time.sleep(0.0003)
finally:
    has_ended[0] = 1
assert os.wait()[1] == 0, "a store was lost"
mapped.flush()
assert content(f"{sys.argv[1]}/mixed")[1:301] == b"w" * 300
"#;
    for durable in ["fsync", "op"] {
        run(durable, script);
    }
}

/// The nodes know nothing of the stores yet. Each `close` would write them back, so the shell starts before the file is open.
#[test]
fn seeks_copies_and_archives_find_the_stores_and_skip_the_holes() {
    let script = r#"
import subprocess
MIB = 1 << 20
for command in "cp sparse out", "tar -cSf archive sparse; test -s archive && tar -xf archive -C out":
    shell = subprocess.Popen(["sh", "-c", f"rm -rf out; mkdir out; read go; {command}"], stdin=subprocess.PIPE)
    file = os.open("sparse", os.O_RDWR | os.O_CREAT | os.O_EXCL)
    os.ftruncate(file, 64 * MIB)
    os.close(os.open("sparse", os.O_RDONLY))
    mapped = mmap.mmap(file, 0)
    mapped.madvise(mmap.MADV_RANDOM)
    assert os.stat("sparse").st_blocks == 0
    mapped[MIB] = mapped[10 * MIB] = mapped[-1] = 1
    found = [0]
    while found[-1] < len(mapped):
        found.append(os.lseek(file, found[-1], os.SEEK_DATA if len(found) % 2 else os.SEEK_HOLE))
    assert found == [0, MIB, MIB + 4096, 10 * MIB, 10 * MIB + 4096, 64 * MIB - 4096, 64 * MIB], found
    shell.communicate(b"go\n")
    assert shell.returncode == 0
    copy = content("out/sparse")
    assert (copy[MIB], copy[10 * MIB], copy[-1]) == (1, 1, 1), command
    assert os.stat("out/sparse").st_blocks * 512 < MIB, command
    os.unlink("sparse")
"#;
    for durable in ["fsync", "op"] {
        run(durable, script);
    }
}

/// A file that is open for writing is read directly, and the kernel fills the pinned pages when the reply comes. The other
/// process closes nothing meanwhile: that would change the file's time, for which Linux drops the pages by itself.
#[test]
fn a_direct_read_into_a_mapping_is_whole_while_another_process_opens_the_file() {
    let script = r#"
SIZE, STEP = 4 << 20, 1 << 18
source = os.open("source", os.O_RDWR | os.O_CREAT)
os.write(source, b"x" * SIZE)
os.fsync(source)
for name in map(str, range(10)):
    target = os.open(name, os.O_RDWR | os.O_CREAT)
    os.ftruncate(target, SIZE)
    mapped, (wait, end) = mmap.mmap(target, SIZE), os.pipe()
    os.fstat(target)
    if os.fork() == 0:
        os.close(end)
        for flags in [os.O_RDONLY, os.O_RDWR] * 400:
            os.open(name, flags)
        os.read(wait, 1)
        os._exit(0)
    for at in range(0, SIZE, STEP):
        assert os.preadv(source, [memoryview(mapped)[at : at + STEP]], at) == STEP
    os.close(end)
    assert os.wait()[1] == 0
    mapped.flush()
    assert content(f"{sys.argv[1]}/{name}").count(b"x") == SIZE, f"copy {name} has lost bytes"
"#;
    for durable in ["fsync", "op"] {
        run(durable, script);
    }
}

#[test]
fn a_dirty_page_does_not_undo_the_truncation_of_another_mount() {
    let script = r#"
for size in 0, 5, 4096, 200_000:
    file = os.open(f"cut-{size}", os.O_RDWR | os.O_CREAT)
    os.ftruncate(file, 1 << 20)
    with mmap.mmap(file, 0) as mapped:
        mapped[:] = b"x" * len(mapped)
        os.truncate(f"{sys.argv[1]}/cut-{size}", size)
    os.close(file)
    assert content(f"{sys.argv[1]}/cut-{size}") == b"x" * size, size
"#;
    for durable in ["fsync", "op"] {
        run(durable, script);
    }
}

/// `sendfile` shows the kernel's pages. The kernel does not drop them for a time that it has set itself.
#[test]
fn an_open_beside_a_writer_drops_the_pages_that_another_mount_has_changed() {
    let script = r#"
def sent(name):
    source, (out, into) = os.open(name, os.O_RDONLY), os.pipe()
    os.sendfile(into, source, 0, 3)
    os.close(source)
    return os.read(out, 3)
file = os.open("file", os.O_RDWR | os.O_CREAT)
os.write(file, b"..." * 4096)
with mmap.mmap(file, 0) as mapped:
    mapped[:3] = b"old"
    mapped.flush()
assert sent("file") == sent("file") == b"old"
os.pwrite(os.open(f"{sys.argv[1]}/file", os.O_WRONLY), b"new", 0)
os.utime(file)
assert sent("file") == b"new"
"#;
    for durable in ["fsync", "op"] {
        run(durable, script);
    }
}
