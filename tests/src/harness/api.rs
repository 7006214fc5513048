//! A mount without a kernel: calls that go straight to the cluster, very many at once.

use super::secret::operator;
use baton_core::meta::ops::{Create, Mkdir};
use baton_core::meta::{Answer, Op};
use baton_core::mount::{Call, Done, Patience};
use baton_core::types::{Errno, Ino, Name};
use baton_fs_mount::fuse::Who;
use baton_fs_mount::{Client, ClientOptions, GrpcLink, GrpcOptions, Moves};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

const ROOT: Who = Who { uid: 0, gid: 0, pid: 0, request: 0 };
const PATIENCE: Duration = Duration::from_secs(60);

type Outcome = Result<Done, Errno>;

pub struct Api {
    client: Arc<Client>,
    link: Arc<GrpcLink>,
    tell: Sender<Outcome>,
    told: Receiver<Outcome>,
    in_flight: usize,
    max: usize,
}

impl Api {
    /// Connects a client that has at most `max` calls under way.
    pub fn connect(addresses: &str, max: usize) -> Result<Api, String> {
        let client = Client::new(ClientOptions { client: "api".into(), patience: Patience::default() });
        let addresses = addresses.split(',').map(str::to_owned).collect();
        let options = GrpcOptions { addresses, credentials: operator(), cache_bytes: 1 << 20, moves: Moves::Later };
        let link = GrpcLink::start(&client, options).map_err(|error| error.to_string())?;
        if !client.wait_ready(Duration::from_secs(15)) {
            return Err("no node can be reached".into());
        }
        let (tell, told) = channel();
        Ok(Api { client, link, tell, told, in_flight: 0, max: max.max(1) })
    }

    /// Begins a call as soon as fewer than `max` calls are under way.
    pub fn begin(&mut self, call: Call) -> Result<(), String> {
        while self.in_flight >= self.max {
            self.wait_one()?;
        }
        let tell = self.tell.clone();
        self.in_flight += 1;
        self.client.begin(
            ROOT,
            call,
            Box::new(move |outcome, _kept| {
                let _gone = tell.send(outcome);
            }),
        );
        Ok(())
    }

    fn wait_one(&mut self) -> Result<(), String> {
        self.in_flight -= 1;
        match self.told.recv_timeout(PATIENCE) {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(errno)) => Err(format!("a call failed: {errno}")),
            Err(_) => Err("nothing was answered for a minute".into()),
        }
    }

    /// Waits for all calls that are under way.
    pub fn finish(&mut self) -> Result<(), String> {
        while self.in_flight > 0 {
            self.wait_one()?;
        }
        Ok(())
    }

    pub fn make_dir(&self, text: &str) -> Result<Ino, String> {
        let mkdir = Op::Mkdir(Mkdir { dir: Ino::ROOT, name: name(text)?, mode: 0o755 });
        match self.client.call(ROOT, Call::Do(mkdir)) {
            Ok(Done::Answer(Answer::Attr(attr))) => Ok(attr.ino),
            other => Err(format!("no directory: {other:?}")),
        }
    }

    /// Begins to make an empty file.
    pub fn begin_file(&mut self, dir: Ino, text: &str) -> Result<(), String> {
        let (name, mode) = (name(text)?, 0o644);
        let (exclusive, truncate, read, write) = (true, false, false, true);
        self.begin(Call::Do(Op::Create(Create { dir, name, mode, exclusive, truncate, read, write })))
    }
}

impl Drop for Api {
    fn drop(&mut self) {
        self.client.say_goodbye();
        self.link.close();
    }
}

fn name(text: &str) -> Result<Name, String> {
    Name::new(text.as_bytes()).map_err(|bad| bad.to_string())
}
