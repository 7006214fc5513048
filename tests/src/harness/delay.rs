use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::channel;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

/// A slow way to an address: bytes that go in come out this much later, in each direction.
pub struct Delay {
    address: SocketAddr,
    /// The listener has a reference to this, and so has each thread that delivers bytes.
    carriers: Weak<()>,
}

impl Delay {
    /// Opens the way, which stays for as long as the test's process lives.
    pub fn to(target: &str, each_way: Duration) -> Delay {
        Delay::at("127.0.0.1", target, each_way)
    }

    /// Opens the way at another address of this machine.
    pub fn at(host: &str, target: &str, each_way: Duration) -> Delay {
        let listener = TcpListener::bind((host, 0)).expect("a free port");
        let address = listener.local_addr().expect("its address");
        let (target, listening) = (target.to_owned(), Arc::new(()));
        let carriers = Arc::downgrade(&listening);
        thread::spawn(move || {
            for near in listener.incoming().flatten() {
                // If the target cannot be reached, the connection ends at once: to delay that would show nothing more.
                let Ok(far) = TcpStream::connect(&target) else { continue };
                let ends = [&near, &far].map(|stream| stream.set_nodelay(true).and_then(|()| stream.try_clone()));
                if let [Ok(near_again), Ok(far_again)] = ends {
                    carry(near, far, each_way, listening.clone());
                    carry(far_again, near_again, each_way, listening.clone());
                }
            }
        });
        Delay { address, carriers }
    }

    pub fn address(&self) -> String {
        self.address.to_string()
    }

    /// Whether all connections have ended, and nothing is on its way any more.
    pub fn is_idle(&self) -> bool {
        self.carriers.strong_count() <= 1
    }
}

fn carry(mut from: TcpStream, mut to: TcpStream, delay: Duration, carrier: Arc<()>) {
    let (sent, due) = channel::<(Instant, Vec<u8>)>();
    thread::spawn(move || {
        let mut buffer = vec![0; 64 * 1024];
        // The end of the stream and an error both end the way.
        while let Ok(got @ 1..) = from.read(&mut buffer) {
            if sent.send((Instant::now() + delay, buffer[..got].to_vec())).is_err() {
                return;
            }
        }
    });
    thread::spawn(move || {
        for (when, bytes) in due {
            thread::sleep(when.saturating_duration_since(Instant::now()));
            if to.write_all(&bytes).is_err() {
                break;
            }
        }
        let _gone_already = to.shutdown(std::net::Shutdown::Both);
        drop(carrier);
    });
}
