//! The notices that make a computer's kernel forget names, attributes and pages.

use super::Computer;
use crate::check::Act;
use crate::kernel::Notice;
use crate::kernel::directories::keeps_from_forgetting;
use crate::mounts::shell::Shell;
use crate::planted::Planted;
use crate::scene::{Event, Scene};
use baton_core::mount::{Forget, Input};
use baton_core::types::Ino;

impl Computer {
    /// Makes the kernel forget an object that a request under way names, before anything else happens.
    pub(in crate::mounts) fn forget_at_once(&mut self, scene: &Scene, ino: Ino) {
        if scene.plan.planted != Some(Planted::KernelKeeps) {
            self.kernel.forget_attr(ino);
        }
    }

    /// Makes the kernel forget something. While the directory is locked, this is tried again and again.
    pub(in crate::mounts) fn forget(&mut self, scene: &mut Scene, shell: &Shell, what: Forget) -> Option<Input> {
        if keeps_from_forgetting(&what, self.acts_under_way()) {
            scene.after(500, Event::Forget(self.mount, shell.incarnation(), what));
            return None;
        }
        // A request for attributes keeps its object in the kernel, also within a read. Others may be evicted.
        let asks = |act: &Act, object: Ino| match *act {
            Act::Stat { ino } | Act::Mode { ino } | Act::Read { ino, .. } => ino == object,
            _ => false,
        };
        let in_use = matches!(&what, Forget::Attr(ino) if self.acts_under_way().any(|act| asks(act, *ino)));
        let evict = scene.rng.one_in(8);
        let keeps = scene.plan.planted == Some(Planted::KernelKeeps)
            || scene.plan.planted == Some(Planted::MadeNameKept) && self.kernel.has_just_made(&what);
        let knew = keeps || self.kernel.forget(&what, in_use, evict);
        Some(Input::Forgot { what, knew })
    }

    /// Takes a notice about pages.
    pub(in crate::mounts) fn queue_notice(&mut self, scene: &mut Scene, shell: &Shell, what: Forget) {
        self.kernel.pages.queue(what);
        // Sometimes the machine is busy.
        let longest = if scene.rng.one_in(4) { 20_000 } else { 300 };
        let delay = scene.rng.range(10, longest);
        scene.after(delay, Event::ForgetPages(self.mount, shell.incarnation()));
    }

    /// Handles the next notice about pages.
    pub(in crate::mounts) fn forget_pages(&mut self, scene: &mut Scene, shell: &mut Shell) -> Option<Input> {
        let machine = shell.machine_mut()?;
        let keeps = match scene.plan.planted {
            Some(Planted::MappedPagesKept) => self.kernel.pages.is_next_notice_about_a_mapped_file(),
            planted => planted == Some(Planted::PagesKept),
        };
        match self.kernel.pages.handle_notice(|ino, part| machine.begin_to_forget(ino, part), keeps) {
            Notice::Nothing => None,
            Notice::Waits(file) => {
                scene.after(500, Event::ForgetPages(self.mount, shell.incarnation()));
                let at = self.processes.iter().position(|process| process.has_dirty_page_of(file))?;
                scene.count("page written back for a notice");
                self.write_back(scene, at)
            }
            Notice::Handled(what) => Some(Input::Forgot { what, knew: true }),
        }
    }

    pub(super) fn acts_under_way(&self) -> impl Iterator<Item = &Act> {
        self.processes.iter().filter_map(|process| process.act_under_way())
    }
}
