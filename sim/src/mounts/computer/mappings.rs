//! Programs that write through mappings.

use super::Computer;
use crate::check::Act;
use crate::kernel::PageRead;
use crate::mounts::shell::Shell;
use crate::programs::{Held, Store, write_back};
use crate::scene::{Event, Scene};
use baton_core::mount::Input;
use baton_core::types::Cred;

impl Computer {
    /// Has a process overwrite a page through a mapping, or fetch the page first. Another process then maps the file.
    pub(super) fn store(
        &mut self,
        scene: &mut Scene,
        shell: &Shell,
        at: usize,
        page: PageRead,
        held: Held,
    ) -> Option<Input> {
        let (PageRead { ino, offset, len, .. }, id) = (page, scene.rng.next());
        if !self.kernel.pages.is_locked(page) && self.kernel.pages.shown(page).is_none() {
            let call = self.kernel.pages.fill(page);
            self.processes[at].reads = Some(PageRead { fills: true, ..page });
            return Some(self.begin(scene, at, Act::Read { ino, offset, len }, Some(held), Cred::ROOT, call));
        }
        if let Some(len) = self.kernel.pages.store(page, id) {
            scene.count("page changed through a mapping");
            self.begin_act(scene, at, Act::Store { ino, offset, len, id }, Some(held));
            self.processes[at].stores = Some(Store::Dirty);
            if scene.rng.one_in(2) {
                let reader = scene.rng.below(self.processes.len());
                self.processes[reader].plan_to_map(ino);
                let elsewhere = match scene.rng.one_in(4) {
                    true => Act::Truncate { ino, size: offset + len / 2 },
                    false => Act::Write { ino, at: Some(offset), len: 9, id: !id },
                };
                scene.evidence.news = Some((self.mount, elsewhere));
            }
        }
        let longest = if scene.rng.one_in(4) { 300_000 } else { 1_000 };
        let pause = scene.rng.range(100, longest);
        scene.after(pause, Event::Process(self.mount, shell.incarnation(), at));
        None
    }

    /// Has a process call `msync`, if it has a dirty page.
    pub(super) fn sync_mapping(&mut self, scene: &mut Scene, shell: &Shell, at: usize) -> Option<Input> {
        if self.processes[at].stores == Some(Store::Dirty) && shell.frozen_until() > scene.now {
            scene.at(shell.frozen_until(), Event::Process(self.mount, shell.incarnation(), at));
            return None;
        }
        self.write_back(scene, at)
    }

    pub(super) fn write_back(&mut self, scene: &mut Scene, at: usize) -> Option<Input> {
        let process = &mut self.processes[at];
        *process.stores.as_mut().filter(|store| **store == Store::Dirty)? = Store::WritingBack;
        let call = write_back(process.act_under_way()?)?;
        Some(self.call(scene, at, Cred::ROOT, call))
    }
}
