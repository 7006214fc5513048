use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};
use tokio::net::TcpSocket;

/// The bytes that are carried at once: few, so that they arrive as steadily as on a line.
const PIECE: usize = 4096;

/// A slow link to an address. Each connection carries this many bytes a second in each direction, and the rest waits.
pub struct Narrow {
    address: SocketAddr,
    carried: Arc<AtomicUsize>,
}

impl Narrow {
    /// Opens the link, which stays for as long as the test's process lives.
    pub fn to(target: &str, bytes_a_second: u32) -> Narrow {
        let listener = listen().expect("a free port");
        let address = listener.local_addr().expect("its address");
        let narrow = Narrow { address, carried: Arc::default() };
        let (target, carried) = (target.to_owned(), narrow.carried.clone());
        thread::spawn(move || {
            for near in listener.incoming().flatten() {
                let Ok(far) = TcpStream::connect(&target) else { continue };
                let ends = [&near, &far].map(|stream| stream.set_nodelay(true).and_then(|()| stream.try_clone()));
                if let [Ok(near_again), Ok(far_again)] = ends {
                    for (from, to) in [(near, far), (far_again, near_again)] {
                        let carried = carried.clone();
                        thread::spawn(move || carry(from, to, bytes_a_second, &carried));
                    }
                }
            }
        });
        narrow
    }

    /// Returns the bytes that the link has carried in both directions.
    pub fn carried(&self) -> usize {
        self.carried.load(Ordering::Relaxed)
    }

    pub fn address(&self) -> String {
        self.address.to_string()
    }
}

/// Listens with a small buffer, so that the kernel takes few bytes from a sender before they are carried on.
fn listen() -> std::io::Result<TcpListener> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let _entered = runtime.enter();
    let socket = TcpSocket::new_v4()?;
    socket.set_recv_buffer_size(16 * PIECE as u32)?;
    socket.bind(([127, 0, 0, 1], 0).into())?;
    let listener = socket.listen(64)?.into_std()?;
    listener.set_nonblocking(false)?;
    Ok(listener)
}

fn carry(mut from: TcpStream, mut to: TcpStream, bytes_a_second: u32, carried: &AtomicUsize) {
    let (mut piece, mut free_at) = ([0; PIECE], Instant::now());
    // The end of the stream and an error both end the link.
    while let Ok(got @ 1..) = from.read(&mut piece) {
        free_at = free_at.max(Instant::now()) + Duration::from_secs(1) * got as u32 / bytes_a_second;
        thread::sleep(free_at.saturating_duration_since(Instant::now()));
        carried.fetch_add(got, Ordering::Relaxed);
        if to.write_all(&piece[..got]).is_err() {
            break;
        }
    }
    let _gone_already = [from, to].map(|stream| stream.shutdown(std::net::Shutdown::Both));
}
